"""The AWS CLI publishes a site from MkDocs and a single-page application of Vue, and Chromium visits them."""

import argparse
import contextlib
import json
import os
import shutil
from pathlib import Path
from urllib.parse import urlsplit

from application_cluster import WEBSITE_PORT
from job import Job
from tool_installation import install_tools

from aws_clients import policy_document
from browser import Browser
from isolation import add_host_names
from launcher import run as command

LIBRARIES = {"vue": "3.5.48", "vue-router": "4.6.5"}
PAGES = {
    "index.md": "# Home\n\n[Install](guide/install.md)\n",
    "guide/install.md": "# Install\n\nA needle in a haystack. [Greetings](<../grüße & more.md>)\n",
    "grüße & more.md": "# Greetings\n",
}
# The theme would load its highlighter from another host.
MKDOCS = "site_name: Manual\ntheme:\n  name: mkdocs\n  highlightjs: false\n"
DEEP_LINKS = {
    "IndexDocument": {"Suffix": "index.html"},
    "RoutingRules": [
        {
            "Condition": {"HttpErrorCodeReturnedEquals": "404"},
            "Redirect": {"ReplaceKeyPrefixWith": "#!/", "HttpRedirectCode": "302"},
        }
    ],
}


def libraries() -> Path:
    return Path(os.environ["CHECK_CACHE"], "-".join(f"{name}-{version}" for name, version in LIBRARIES.items()))


def prepare(_: argparse.Namespace) -> None:
    install_tools([])
    if not (libraries() / "node_modules/vue-router").exists():
        packages = [f"{name}@{version}" for name, version in LIBRARIES.items()]
        command("npm", "install", "--ignore-scripts", "--no-audit", f"--prefix={libraries()}", *packages)


def publish(job: Job, directory: str, bucket: str, *documents: str) -> str:
    """Returns the site's address. The bucket has its host's name, and is served by another server."""
    command("aws", "s3", "mb", f"s3://{bucket}")
    command("aws", "s3", "sync", directory, f"s3://{bucket}")
    command("aws", "s3", "website", f"s3://{bucket}", "--index-document=index.html", *documents)
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    job.s3.put_bucket_policy(Bucket=bucket, Policy=policy_document([public]))
    add_host_names(Path(os.environ["SCRATCH"]), {bucket: str(urlsplit(job.endpoints[1]).hostname)})
    return f"http://{bucket}:{WEBSITE_PORT}"


def expect_page(job: Job, browser: Browser, heading: str, url: str, not_found: int = 0) -> None:
    """Chromium logs each failed request as an error."""
    browser.wait(heading, f"return document.querySelector('h1')?.textContent === {json.dumps(heading)}")
    browser.wait("the page has loaded", "return document.readyState === 'complete'")
    job.expect.equal(f"the address of {heading}", browser.run("return location.href"), url)
    errors, hosts = browser.hear()
    unexpected = [error for error in errors if not error.startswith(f"{url} - ") or "status of 404" not in error]
    job.expect.equal(f"the failed requests of {heading}", (unexpected, len(errors)), ([], not_found))
    job.expect.equal(f"the hosts of {heading}", hosts, {urlsplit(url).netloc})


def visit_manual(job: Job, browser: Browser) -> None:
    for name, text in PAGES.items():
        Path("docs", name).parent.mkdir(parents=True, exist_ok=True)
        Path("docs", name).write_text(text)
    Path("mkdocs.yml").write_text(MKDOCS)
    command("mkdocs", "build", "--strict")
    site = publish(job, "site", "manual.test", "--error-document=404.html")
    browser.open(site)
    expect_page(job, browser, "Home", f"{site}/")
    browser.click("[role=main] p a")
    expect_page(job, browser, "Install", f"{site}/guide/install/")
    browser.click("[role=main] p a")
    expect_page(job, browser, "Greetings", f"{site}/gr%C3%BC%C3%9Fe%20%26%20more/")
    browser.open(f"{site}/guide/install?from=mail")
    expect_page(job, browser, "Install", f"{site}/guide/install/?from=mail")

    # The search runs in a worker, which loads its scripts and its index by relative URLs.
    browser.open(f"{site}/?q=haystack")
    browser.wait("a search result", "return document.querySelector('#mkdocs-search-results h3')?.textContent")
    expect_page(job, browser, "Home", f"{site}/?q=haystack")
    browser.open(f"{site}/no/such/page")
    expect_page(job, browser, "404", f"{site}/no/such/page", not_found=1)


def visit_application(job: Job, browser: Browser) -> None:
    Path("app").mkdir()
    shutil.copy(Path(__file__).with_name("website_app.html"), "app/index.html")
    for name in LIBRARIES:
        shutil.copy(libraries() / f"node_modules/{name}/dist/{name}.global.prod.js", "app")
    site = publish(job, "app", "app.test", "--error-document=index.html")
    browser.open(site)
    expect_page(job, browser, "Home", f"{site}/")
    # As on AWS, the error document has the error's status.
    browser.open(f"{site}/users/7")
    expect_page(job, browser, "User 7", f"{site}/users/7", not_found=1)

    configuration = f"--website-configuration={json.dumps(DEEP_LINKS)}"
    command("aws", "s3api", "put-bucket-website", "--bucket=app.test", configuration)
    browser.open(f"{site}/users/8?tab=keys")
    expect_page(job, browser, "User 8", f"{site}/users/8?tab=keys")


def run(job: Job) -> None:
    with contextlib.closing(Browser()) as browser:
        for visit in (visit_manual, visit_application):
            with job.part(visit.__name__):
                visit(job, browser)
