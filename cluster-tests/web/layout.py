"""Checks a page's accessibility and width. With INFRAKIT_TEST_SCREENSHOTS=DIR, each view is also saved there."""

import os
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe

VIEWS = [("light", 1360), ("dark", 360)]


def check(tab, name):
    """Checks the current page in the light theme on a desktop, and in the dark theme on a phone."""
    for theme, width in VIEWS:
        tab.page.emulate_media(color_scheme=theme)
        tab.page.set_viewport_size({"width": width, "height": 860})
        if directory := os.environ.get("INFRAKIT_TEST_SCREENSHOTS"):
            tab.page.screenshot(path=Path(directory) / f"{name.replace('/', '_')}-{theme}.png", full_page=True)
        # Without the preload, axe does not fetch the style sheet, which the content security policy would refuse.
        findings = Axe().run(tab.page, options={"resultTypes": ["violations"], "preload": False}).response["violations"]
        serious = [(it["id"], it["nodes"][0]["html"]) for it in findings if it["impact"] in ("serious", "critical")]
        assert serious == [], f"{name}, {theme}"
        assert tab.page.evaluate("document.documentElement.scrollWidth") <= width, f"{name} scrolls sideways at {width} px"
