"""The system's Chromium, which can reach loopback addresses only."""

import shutil
from contextlib import contextmanager

from playwright.sync_api import expect, sync_playwright

expect.set_options(timeout=30_000)


@contextmanager
def chromium():
    rules = "MAP * ~NOTFOUND, " + ", ".join(f"EXCLUDE 127.0.0.{n}" for n in (1, 2, 3))
    with sync_playwright() as playwright:
        arguments = [f"--host-resolver-rules={rules}", "--no-proxy-server"]
        program = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
        yield playwright.chromium.launch(executable_path=program, args=arguments)


class Tab:
    """A page with its own cookies. `errors` collects console errors and uncaught exceptions."""

    def __init__(self, browser, url):
        self.context = browser.new_context(ignore_https_errors=True, viewport={"width": 1360, "height": 860})
        self.page, self.errors = self.context.new_page(), []
        self.page.on("console", lambda it: it.type == "error" and self.errors.append(f"{it.text} at {it.location['url']}"))
        self.page.on("pageerror", lambda it: self.errors.append(f"{it} {it.stack}"))
        self.page.goto(url)
        self.main = self.page.get_by_role("main")
        self.dialog, self.state = self.page.get_by_role("dialog"), self.main.locator(".title .badge")
        expect(self.page.get_by_role("heading", level=1)).to_be_visible()

    def go(self, route):
        self.page.evaluate("""route => location.hash === '#' + route || new Promise(done => {
            addEventListener('hashchange', () => done(), {once: true});
            location.hash = route;
        })""", route)
        expect(self.page.locator("[aria-busy]")).to_have_count(0)

    def shows(self, text):
        expect(self.main).to_contain_text(text)

    def card(self, title):
        return self.main.locator("section", has=self.page.get_by_role("heading", name=title, exact=True))

    def press(self, label):
        self.main.get_by_role("button", name=label, exact=True).click()

    def act(self, label, command):
        """Chooses an action, checks the command that its dialog shows, and confirms."""
        self.press(label)
        expect(self.dialog).to_contain_text(command)
        self.dialog.get_by_role("button", name=label, exact=True).click()
        expect(self.dialog).to_have_count(0)

    def plan(self, text):
        self.go("/plan")
        self.page.get_by_role("textbox", name="Spec file").fill(text)
        self.press("Plan")
