"""Audits the page in a browser with axe-core, and operates it by keyboard."""

import functools
import os
from pathlib import Path

from browser import Browser
from launcher import run
from process import ScriptError

AXE_VERSION = "4.14.1"
TAB, ENTER, ESCAPE = "\ue004", "\ue007", "\ue00c"
# More than any page of the checks has controls.
MAX_TABS = 150

# All rules that axe-core enables by default, which include its best practices.
AUDIT = """
return axe.run({ preload: false, resultTypes: ['violations'] }).then(({ violations }) =>
  violations.map(({ id, nodes }) => `${id} at ${nodes.slice(0, 3).map(node => node.target).join(', ')}`));
"""
FOCUSED = """
const focused = document.activeElement;
if (focused === document.body) return '';
if (focused.matches('section, dialog, main')) return `#${focused.id || focused.localName}`;
return (focused.ariaLabel || focused.title || (focused.labels?.[0] ?? focused).textContent).trim();
"""


@functools.cache
def axe_source() -> str:
    """The first call may download it."""
    prefix = Path(os.environ["CHECK_CACHE"], f"axe-core-{AXE_VERSION}")
    script = prefix / "node_modules/axe-core/axe.min.js"
    if not script.exists():
        prefix.mkdir(parents=True, exist_ok=True)
        flags = ("--no-audit", "--no-fund", "--ignore-scripts", "--loglevel=error")
        run("npm", "install", *flags, f"--prefix={prefix}", f"axe-core@{AXE_VERSION}")
    return script.read_text()


def audit(browser: Browser, view: str) -> None:
    """Fails if axe-core finds a violation in what the browser shows."""
    if not browser.run("return 'axe' in window"):
        browser.run(axe_source())
    if violations := browser.run(AUDIT):
        raise ScriptError(f"{view}: axe-core finds {'; '.join(violations)}")


class Keyboard:
    def __init__(self, browser: Browser) -> None:
        self.browser = browser

    def press(self, keys: str) -> None:
        """Sends the keys to whatever has the focus."""
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self.browser._ask("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def paste(self) -> None:
        self.browser._command("Input.dispatchKeyEvent", type="keyDown", commands=["paste"])

    def focused(self) -> str:
        """The label of the focused control, `#` and the id of a container, or nothing if the focus is lost."""
        return str(self.browser.run(FOCUSED))

    def tab_to(self, label: str) -> None:
        for _ in range(MAX_TABS):
            if self.focused().startswith(label):
                return
            self.press(TAB)
        raise ScriptError(f"the Tab key does not reach {label!r}")

    def activate(self, label: str) -> None:
        self.tab_to(label)
        self.press(ENTER)
