"""Django with django-storages keeps uploads in a private prefix, and collects static files into a public one."""

import io
from urllib.error import HTTPError
from urllib.request import urlopen

import django
from botocore.exceptions import ClientError
from django.conf import settings
from django.core.files.base import ContentFile
from django.core.files.storage import storages
from django.core.management import call_command
from job import AWKWARD_NAME, MIB, Job

from aws_clients import Credentials


def run(job: Job) -> None:
    static = job.directory / "static"
    static.mkdir()
    settings.configure(
        INSTALLED_APPS=["django.contrib.staticfiles"],
        STATIC_URL="/static/",
        STATICFILES_DIRS=[static],
        STORAGES={
            "default": backend(job, 0, job.key, location="media", file_overwrite=False),
            "read-only": backend(job, 1, job.read_only_key, location="media"),
            "staticfiles": backend(
                job, 1, job.key, location="static", default_acl="public-read", querystring_auth=False
            ),
        },
    )
    django.setup()
    check_uploads(job)

    (static / "site.css").write_text("body { margin: 0 }")
    job.expect.contains("collectstatic", collect_static(), "1 static file copied")
    with urlopen(storages["staticfiles"].url("site.css"), timeout=60) as response:
        found = (response.headers["Content-Type"], response.read())
    job.expect.equal("a public static file", found, ("text/css", b"body { margin: 0 }"))
    job.expect.contains("collectstatic again", collect_static(), "1 unmodified")


def collect_static() -> str:
    return str(call_command("collectstatic", interactive=False, stdout=io.StringIO()))


def check_uploads(job: Job) -> None:
    media, large = storages["default"], job.content(9 * MIB)
    first = media.save(f"uploads/{AWKWARD_NAME}", ContentFile(b"first"))
    second = media.save(f"uploads/{AWKWARD_NAME}", ContentFile(large))
    job.expect_stored(f"media/{first}", b"first")
    job.expect_stored(f"media/{second}", large)
    job.expect_multipart(f"media/{second}")
    with storages["read-only"].open(second) as file:
        job.expect.same_bytes("reading an upload", file.read(), large)
    job.expect.equal("its size", media.size(second), len(large))
    job.expect.equal("directories", media.listdir(""), (["uploads"], []))

    url = media.url(first, parameters={"ResponseContentDisposition": "attachment"})
    with urlopen(url, timeout=60) as response:
        found = (response.headers["Content-Disposition"], response.read())
    job.expect.equal("a signed URL", found, ("attachment", b"first"))
    with job.expect.raises("that URL without its signature", HTTPError, "403"):
        urlopen(url.partition("?")[0], timeout=60)
    with job.expect.raises("saving with a read-only key", ClientError, "AccessDenied"):
        storages["read-only"].save("refused", ContentFile(b"x"))

    media.delete(first)
    job.expect.equal("a deleted file exists", media.exists(first), False)
    with job.expect.raises("opening it", FileNotFoundError):
        media.open(first)


def backend(job: Job, server: int, key: Credentials, **options: object) -> dict[str, object]:
    connection = {
        "endpoint_url": job.endpoints[server],
        "bucket_name": job.bucket,
        "access_key": key.access_key,
        "secret_key": key.secret_key,
    }
    return {"BACKEND": "storages.backends.s3.S3Storage", "OPTIONS": connection | options}
