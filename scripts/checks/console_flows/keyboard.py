"""The console without a mouse. Each view names itself, and no step loses the focus."""

from accessibility import ENTER, ESCAPE, TAB, Keyboard

from .gateway import Gateway
from .page import IS_IDLE, Page

BUCKET = "by-keyboard"


def walk(page: Page, gateway: Gateway) -> None:
    keyboard = Keyboard(page.browser)

    def expect(step: str, title: str, focused: str) -> None:
        page.browser.wait(f"{step} finishes", IS_IDLE)
        found = (page.browser.run("return document.title"), keyboard.focused())
        gateway.expect(f"the title and the focus after {step}", found, (f"{title} · S3 · dulse", focused))

    keyboard.activate("Sign out")
    page.browser.wait("the sign-in form", "return document.querySelector('#enter')?.checkVisibility()")
    keyboard.tab_to("Access key")
    keyboard.press(gateway.s3.access_key + TAB + gateway.s3.secret_key + ENTER)
    expect("signing in", "Buckets", "Buckets")
    page.browser.run("window.confirm = () => true")

    keyboard.tab_to("New bucket name")
    keyboard.press(BUCKET + ENTER)
    expect("creating a bucket", "Buckets", "#files")
    gateway.put(f"{BUCKET}/note.txt")
    keyboard.activate(BUCKET)
    expect("opening a bucket", f"{BUCKET}/", f"{BUCKET}/")
    keyboard.activate("note.txt")
    expect("opening an object", f"{BUCKET}/", "Close")
    keyboard.press(ESCAPE)
    expect("closing its dialog", f"{BUCKET}/", "note.txt")
    keyboard.press(ENTER)
    page.browser.wait("the dialog is filled", IS_IDLE)
    keyboard.activate("Delete")
    expect("deleting an object", f"{BUCKET}/", "#main")
    gateway.expect("the objects", gateway.keys(BUCKET), [])

    settings = f"Settings of {BUCKET}"
    keyboard.activate("Settings")
    expect("changing the tab", settings, settings)
    keyboard.activate("Save")
    expect("saving the quota", settings, "Save")
    keyboard.activate("Create rule")
    keyboard.activate("Cancel")
    expect("closing an editor", settings, "#cors")
    keyboard.activate("Buckets")
    keyboard.activate("Users")
    expect("opening the users", "Users", "Users")
    gateway.call("DELETE", BUCKET)
