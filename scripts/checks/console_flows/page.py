"""The console in a browser. Every step ends with the checks that hold for all of them."""

import re
import ssl
from pathlib import Path
from typing import Any
from urllib.parse import quote

from accessibility import audit

from browser import Browser
from process import ScriptError
from servers import request

DESKTOP_PX, PHONE_PX = 1280, 380

# Answers questions, and counts the requests that could change something.
INSTRUMENT = """
window.observed = { questions: [], changes: 0, answer: true };
window.confirm = question => { observed.questions.push(question); return observed.answer; };
window.prompt = question => { observed.questions.push(question); return observed.answer ? observed.typed : null; };
navigator.clipboard.writeText = async text => { observed.copied = text; };
const original = window.fetch;
window.fetch = (url, options) => {
  if (!['GET', 'HEAD'].includes(options.method ?? 'GET') && !/[?&]Action=(List|Get)/.test(url)) observed.changes++;
  return original(url, options);
};
"""
# Twice, because a finished action may start a navigation.
IS_IDLE = """
const isIdle = () => new Promise(done => setTimeout(() => done(!document.body.classList.contains('busy')), 10));
return isIdle().then(first => first && isIdle());
"""
# Marks the visible control with a label, in the first row that contains all of some texts.
MARK = """
const [scope, label, texts] = arguments;
document.querySelector('[data-target]')?.removeAttribute('data-target');
const containers = [...document.querySelectorAll(texts.length ? `${scope} tbody tr` : scope)];
const container = containers.find(row => texts.every(text => row.textContent.includes(text)));
const controls = [...container?.querySelectorAll('button, a, summary, input[type=checkbox]') ?? []];
const labelOf = control => control.ariaLabel ?? (control.closest('label') ?? control).textContent.trim();
const found = controls.find(control => control.checkVisibility() && labelOf(control).startsWith(label));
found?.setAttribute('data-target', '');
return Boolean(found);
"""
NAME_IN_ROW = """
const rows = [...document.querySelectorAll('#rows tr')];
return rows.find(row => arguments[0].every(text => row.textContent.includes(text))).querySelector('a').textContent;
"""
# A view that is already shown is loaded again.
GO = """
history.pushState(null, '', arguments[0]);
dispatchEvent(new HashChangeEvent('hashchange'));
"""
FILL = """
const [selector, value] = arguments;
const field = document.querySelector(selector);
if (!field?.checkVisibility() || field.disabled || field.readOnly) return false;
field.value = value;
for (const type of ['input', 'change']) field.dispatchEvent(new Event(type, { bubbles: true }));
return field.value === value;
"""
ERRORS = """
const shown = document.querySelectorAll('[data-tone=bad], #uploads .bad, #report.unavailable:not([hidden])');
return [...shown].filter(one => one.checkVisibility() && !one.dataset.seen).map(one => one.textContent);
"""
# A later step must not fail for the message of an earlier refusal, and a new message must be noticed.
ACKNOWLEDGE = """
for (const one of document.querySelectorAll('[data-tone=bad], #uploads .bad, #report.unavailable')) {
  one.dataset.seen = 'yes';
  new MutationObserver(() => delete one.dataset.seen).observe(one, { childList: true });
}
"""
OVERFLOWING = """
const boxes = [document.documentElement, ...document.querySelectorAll('.scroll, .card, dialog[open]')];
return boxes.filter(box => box.scrollWidth > box.clientWidth).map(box => box.id || box.className || box.localName);
"""
# The kinds of elements that are shown, each with its surroundings.
KINDS = """
const kindOf = one => `${one.closest('[id]')?.id} ${one.localName} ${one.getAttribute('class')} ${one.dataset.tone}`;
return [...new Set([...document.body.querySelectorAll('*')].filter(one => one.checkVisibility()).map(kindOf))];
"""


class Page:
    def __init__(
        self,
        browser: Browser,
        master: str,
        endpoint: str,
        scratch: Path,
        pictures: Path | None,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self.browser, self.master, self.endpoint = browser, master, endpoint
        self.scratch, self.pictures = scratch, pictures
        self.tls, self.protocol = tls, "https" if tls else "http"
        self.origin = f"{self.protocol}://{master}"
        self.scheme = "light"
        self.audited: set[str] = set()
        self.steps = self.declined = self.refused = 0

    def sign_in(self, access_key: str, secret_key: str, token: str = "", error: str = "") -> None:
        self.browser.open(f"{self.origin}/ui/icon.svg")
        self.browser.run("sessionStorage.clear()")
        self.browser.open(f"{self.origin}/ui/files")
        self.browser.run(INSTRUMENT)
        self.fill("#enter", access=access_key, secret=secret_key, token=token)
        self.press("#enter", "Sign in", error=error)

    def reload(self) -> None:
        self.browser._ask("POST", "/refresh", {})
        self.browser.run(INSTRUMENT)
        self._finish_step("reload", "")

    def go(self, path: str = "", view: str = "", error: str = "") -> None:
        """Opens a view by its URL."""
        fragment = quote(path) + (f"?{view}" if view else "")
        self.browser.run(GO, f"#{fragment}")
        self._finish_step(f"open {fragment[-80:]}", error)

    def fill(self, scope: str, **values: str) -> None:
        for name, value in values.items():
            if not self.browser.run(FILL, f"{scope} [name={name}]", value):
                raise ScriptError(f"cannot fill {name} in {scope}")

    def press(self, scope: str, label: str, *row: str, asks: bool = False, error: str = "", limit_s: int = 60) -> None:
        """Clicks a control. With `asks`, it must ask first, and declining must change nothing."""
        if asks:
            self.browser.run("Object.assign(observed, { questions: [], changes: 0, answer: false })")
            self._click(scope, label, row, limit_s)
            observed = self.browser.run("observed.answer = true; return observed")
            if len(observed["questions"]) != 1 or observed["changes"]:
                raise ScriptError(f"{label} in {scope} did not wait for consent: {observed}")
            self.declined += 1
        self._click(scope, label, row, limit_s)
        self._finish_step(f"{label} in {scope}", error)

    def select(self, *row: str) -> None:
        self.press("#view", "Select", *row)

    def open_object(self, *row: str) -> None:
        """Clicks the name in a row, which opens the object's dialog."""
        self.press("#view", self.browser.run(NAME_IN_ROW, row), *row)

    def press_in_object(self, label: str, *row: str, asks: bool = False, error: str = "") -> None:
        """After a refusal, it closes the dialog."""
        self.open_object(*row)
        self.press("#details", label, asks=asks, error=error)
        if error:
            self.press("#details", "Close")

    def await_image(self) -> int:
        """The width of the previewed image."""
        script = "return document.querySelector('#preview img')?.naturalWidth"
        return int(self.browser.wait("the image is shown", script)[0])

    def choose(self, files: dict[str, bytes]) -> None:
        for name, content in files.items():
            (self.scratch / name).write_bytes(content)
        self.browser.type("#chosen", "\n".join(str(self.scratch / name) for name in files))

    def choose_folder(self, path: Path) -> None:
        self.browser.type("#chosen-folder", str(path))
        self.browser.wait("the folder is listed", "return document.querySelector('#rows a')", 60)
        self._finish_step("choose a folder", "")

    def upload(self, files: dict[str, bytes], error: str = "") -> None:
        self.choose(files)
        self._finish_step("upload", error)

    def drop(self, path: Path, error: str = "") -> None:
        data = {"items": [], "files": [str(path)], "dragOperationsMask": 1}
        for kind in ("dragEnter", "dragOver", "drop"):
            self.browser._command("Input.dispatchDragEvent", type=kind, x=DESKTOP_PX // 2, y=400, data=data)
        self._finish_step("drop", error)

    def limit_uploads(self, bytes_per_s: int) -> None:
        """-1 lifts the limit."""
        others = {"offline": False, "latency": 0, "downloadThroughput": -1}
        self.browser._command("Network.emulateNetworkConditions", uploadThroughput=bytes_per_s, **others)

    def allow_downloads(self, directory: Path) -> None:
        self.browser._command("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(directory))

    def get(self, url: str) -> tuple[int, Any, bytes]:
        """The status, headers and body at a URL of the S3 endpoint, without the browser."""
        origin = f"{self.protocol}://{self.endpoint}"
        if not url.startswith(f"{origin}/"):
            raise ScriptError(f"{url} is not at {origin}")
        status, headers, body = request(self.endpoint, "GET", url.removeprefix(origin), tls=self.tls)
        return status, headers, body

    def texts(self, selector: str) -> list[str]:
        script = "return [...document.querySelectorAll(arguments[0])].map(one => one.textContent)"
        return list(self.browser.run(script, selector))

    def text(self, selector: str) -> str:
        return "\n".join(self.texts(selector))

    def value(self, selector: str) -> Any:
        script = "const field = document.querySelector(arguments[0]); return field.type === 'checkbox' ? field.checked"
        return self.browser.run(f"{script} : field.value", selector)

    def require_text(self, selector: str, *parts: str) -> None:
        found = self.text(selector)
        if missing := [part for part in parts if part not in found]:
            raise ScriptError(f"{selector} does not show {missing}: {found[:1500]!r}")

    def picture(self, name: str) -> None:
        if not self.pictures:
            return
        self.pictures.mkdir(parents=True, exist_ok=True)
        is_whole = not self.texts("dialog[open]")
        for width in (PHONE_PX, DESKTOP_PX):
            self._look(width)
            self.browser.screenshot(self.pictures / f"{name}-{self.scheme}-{width}.png", is_whole)

    def _look(self, width: int) -> None:
        self.browser.look(width, 900, self.scheme == "dark")

    def _click(self, scope: str, label: str, row: tuple[str, ...], limit_s: int) -> None:
        if not self.browser.run(MARK, scope, label, row):
            raise ScriptError(f"no control {label!r} in {scope} {row}: {self.text(scope)[:1500]!r}")
        self.browser.click("[data-target]")
        self.browser.wait(f"{label} finishes", IS_IDLE, limit_s)

    def _finish_step(self, step: str, error: str) -> None:
        """`error` is a part of each error message that the step must show."""
        self.browser.wait(f"{step} finishes", IS_IDLE, 60)
        shown = self.browser.run(ERRORS)
        if bool(shown) != bool(error) or not all(error in message for message in shown):
            raise ScriptError(f"{step}: expected {error or 'no error'!r}, but the page shows {shown}")
        self.browser.run(ACKNOWLEDGE)
        if self.texts(".injected"):
            raise ScriptError(f"{step}: a name became an element")
        # An audit takes longer than a step, and most steps show nothing new.
        unaudited = {f"{self.scheme} {kind}" for kind in self.browser.run(KINDS)} - self.audited
        self.audited |= unaudited
        for width in (PHONE_PX, DESKTOP_PX):
            self._look(width)
            if overflowing := self.browser.run(OVERFLOWING):
                raise ScriptError(f"{step}: {overflowing} overflow at {width} px")
            if unaudited:
                audit(self.browser, f"{step} at {width} px")
        self._check_log(step)
        self.steps += 1
        self.refused += bool(error)

    def _check_log(self, step: str) -> None:
        errors, hosts = self.browser.hear()
        # Chromium logs every 4xx response. S3 uses them for refusals and for settings that are not set.
        refusal = re.compile(rf"{self.protocol}://{re.escape(self.endpoint)}/.* responded with a status of 4\d\d")
        errors = [error for error in errors if not refusal.match(error)]
        strangers = hosts - {"", self.master, self.endpoint}
        if errors or strangers:
            raise ScriptError(f"{step}: errors {errors}, requests to {strangers}")
