"""Compares the expansion of a new cluster with the recorded one. INFRAKIT_UPDATE_REFERENCE=1 records it."""

import difflib
import os


def assert_as_recorded(rendered, golden, not_hardened):
    """A `.diff` file has only the lines that differ from `not_hardened`. Kubernetes' files are whole, because other tests read them."""
    if golden.suffix == ".diff":
        rendered = "".join(difflib.unified_diff(not_hardened.splitlines(True), rendered.splitlines(True), "earlier", "new", n=0))
    if os.environ.get("INFRAKIT_UPDATE_REFERENCE"):
        golden.write_text(rendered)
    assert rendered == golden.read_text()
