"""The manual's screenshots of the console: one bucket with ordinary names."""

from pathlib import Path

from .gateway import Gateway
from .page import DESKTOP_PX, Page

BUCKET = "holidays"
# One key comes twice, so that the bucket has a noncurrent version.
UPLOADS = [
    ("2025/beach.jpg", 1_900_000),
    ("public/map.png", 1_400_000),
    ("harbour.jpg", 3_100_000),
    ("itinerary.md", 3_900),
    ("itinerary.md", 4_700),
    ("lighthouse.jpg", 2_400_000),
    ("tickets.pdf", 180_000),
]
VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
LIFECYCLE = """<LifecycleConfiguration><Rule><ID>old-versions</ID><Status>Enabled</Status><Filter/>
<NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays></NoncurrentVersionExpiration>
</Rule></LifecycleConfiguration>"""
POSTCARD = b"""<svg xmlns="http://www.w3.org/2000/svg" width="900" height="600">
<linearGradient id="sky" x2="0" y2="1"><stop stop-color="#8e2c48"/><stop offset="1" stop-color="#f6b26b"/>
</linearGradient><path d="M0 0h900v400H0z" fill="url(#sky)"/><circle cx="600" cy="380" r="90" fill="#ffe9b8"/>
<path d="M0 400h900v200H0z" fill="#27496d"/><path d="M270 250v200H150zM282 300l70 150h-70z" fill="#fff"/>
<path d="M140 462h230l-40 38H175z" fill="#241d1f"/></svg>"""
# The window is lower than either page, so a picture ends where its page does.
WINDOW_HEIGHT_PX = 400
DIALOG_WINDOW_HEIGHT_PX = 680


def take(page: Page, gateway: Gateway, directory: Path) -> None:
    gateway.call("PUT", BUCKET)
    gateway.configure(BUCKET, "versioning", VERSIONING)
    gateway.configure(BUCKET, "lifecycle", LIFECYCLE)
    for key, size_bytes in UPLOADS:
        gateway.put(f"{BUCKET}/{key}", bytes(size_bytes))
    headers = {"content-type": "image/svg+xml", "x-amz-meta-place": "Galway", "x-amz-tagging": "album=summer"}
    gateway.put(f"{BUCKET}/postcard.svg", POSTCARD, headers)
    page.go(f"{BUCKET}/")
    page.open_object("postcard.svg")
    page.await_image()
    _save(page, directory / "object.png", DIALOG_WINDOW_HEIGHT_PX)
    page.press("#details", "Close")
    page.select("harbour.jpg")
    page.select("lighthouse.jpg")
    _save(page, directory / "files.png")

    page.press("#tabs", "Settings")
    page.fill("#quota", size="20", unit=str(1 << 20))
    page.press("#quota", "Save")
    page.fill("#encryption", algorithm="AES256")
    page.press("#encryption", "Save")
    page.fill("#share", prefix="public/")
    page.press("#share", "Allow public download", asks=True)
    page.press("#cors", "Create rule")
    page.fill(
        "#cors", ID="gallery", AllowedOrigin="https://photos.example.com", ExposeHeader="ETag", MaxAgeSeconds="600"
    )
    page.press("#cors", "Save rule")
    page.reload()
    _save(page, directory / "settings.png")


def _save(page: Page, path: Path, height_px: int = WINDOW_HEIGHT_PX) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    page.browser.look(DESKTOP_PX, height_px)
    # A dialog's backdrop covers only the window.
    page.browser.screenshot(path, is_whole=not page.texts("dialog[open]"))
