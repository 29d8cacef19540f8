"""The admin pages and their action dialog in a browser."""

from pathlib import Path

from accessibility import Keyboard, audit

from browser import Browser
from process import ScriptError
from servers import say

MARKUP = "<img src=x id=injected>"
LIMIT_S = 120
CENTRE = """
const box = document.querySelector(arguments[0]).getBoundingClientRect();
return { x: box.x + box.width / 2, y: box.y + box.height / 2 };
"""


def require(condition: object, what: str) -> None:
    if not condition:
        raise ScriptError(f"violated: {what}")


class Operator:
    """Uses the pages under one URL."""

    def __init__(self, browser: Browser, origin: str, scheme: str, pictures: Path | None) -> None:
        self.browser, self.origin, self.scheme, self.pictures = browser, origin, scheme, pictures
        self.keyboard = Keyboard(browser)

    def examine(self, view: str) -> None:
        for width in (380, 1280):
            self.browser.look(width, 800, self.scheme == "dark")
            fits = "return document.documentElement.scrollWidth <= innerWidth"
            self.browser.wait(f"{view} fits {width} px", fits)
            audit(self.browser, f"{view} at {width} px")

    def visit(self, path: str) -> None:
        self.browser.open(self.origin + path)
        self.examine(path)
        require(MARKUP in self.text("main"), f"{path} shows a name as text")
        require(not self.browser.run("return document.getElementById('injected')"), f"no name is markup on {path}")

    def text(self, selector: str) -> str:
        return str(self.browser.run("return document.querySelector(arguments[0]).textContent", selector))

    def await_text(self, selector: str, part: str) -> None:
        script = f"return document.querySelector({selector!r})?.textContent.includes({part!r})"
        self.browser.wait(f"{selector} shows {part!r}", script, LIMIT_S)

    def picture(self, name: str) -> None:
        if self.pictures:
            self.browser.screenshot(self.pictures / f"{name}-{self.scheme}.png")

    def press(self, title: str) -> None:
        # In one script, because a refresh replaces the button.
        script = f"const button = document.querySelector('button[title=\"{title}\"]'); button?.click(); return !!button"
        self.browser.wait(f"the button {title}", script, LIMIT_S)

    def expect(self, stage: str, words: str = "") -> None:
        settled = """const { stage } = document.getElementById('action').dataset;
            return !['waiting', 'running'].includes(stage) && stage"""
        reached, _ = self.browser.wait(stage, settled, LIMIT_S)
        message = self.text("#action-message")
        require(reached == stage and words in message, f"{stage} with {words!r}, not {reached} with {message!r}")
        require("`" not in message, f"no backticks in {message!r}")

    def submit(self, **fields: str) -> None:
        for name, value in fields.items():
            self.browser.run(f"document.querySelector('#action [name={name}]').value = ''")
            self.browser.type(f"#action [name={name}]", value)
        self.browser.click("#action-next")

    def double_click(self, selector: str) -> None:
        """Both clicks go to one point, whatever is there after the first."""
        point = self.browser.run(CENTRE, selector)
        for count in (1, 2):
            for kind in ("mousePressed", "mouseReleased"):
                self.browser._command("Input.dispatchMouseEvent", type=kind, button="left", clickCount=count, **point)

    def close(self) -> None:
        self.browser.click("#action-close")

    def confirm(self, preview: str, result: str) -> None:
        self.expect("preview", preview)
        self.submit()
        self.expect("done", result)
        say(f"{self.scheme}: {self.text('#action-message')}")
        self.close()
