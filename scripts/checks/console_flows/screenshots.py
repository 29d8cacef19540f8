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
# The window is lower than either page, so a picture ends where its page does.
WINDOW_HEIGHT_PX = 400


def take(page: Page, gateway: Gateway, directory: Path) -> None:
    gateway.call("PUT", BUCKET)
    gateway.configure(BUCKET, "versioning", VERSIONING)
    gateway.configure(BUCKET, "lifecycle", LIFECYCLE)
    for key, size_bytes in UPLOADS:
        gateway.put(f"{BUCKET}/{key}", bytes(size_bytes))
    page.go(f"{BUCKET}/")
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
    page.reload()
    _save(page, directory / "settings.png")


def _save(page: Page, path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    page.browser.look(DESKTOP_PX, WINDOW_HEIGHT_PX)
    page.browser.screenshot(path)
