"""Runs the console's flows in Chromium, with long names and names that contain HTML: in light, and over TLS in dark.

    scripts/check console [--flow NAME]... [--scheme light|dark]... [--pictures DIR] [--large]
    scripts/check console --screenshots docs/pictures

Every effect is verified through S3, and every question is declined once, which must change nothing. After each step
the page must fit a desktop and a phone, and have no script error, no unexpected error message and no element that came
from a name. axe-core audits each step that shows something new. A read-only key tries every change. --large also
restores a version of more than 5 GiB and downloads an archive of 2 GiB, and needs 17 GiB of disk. Exit 1 on a
violation.

--pictures saves what the flows show. --screenshots runs no flow, and takes the manual's pictures instead.

Needs chromium, chromedriver, npm and openssl.
"""

import argparse
import contextlib
import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from console_flows import (
    archives,
    cors,
    details,
    identities,
    keyboard,
    objects,
    permissions,
    previews,
    screenshots,
    sessions,
    settings,
    sharing,
    uploads,
    users,
    versions,
    website,
)
from console_flows.gateway import MASTER_KEY, Gateway
from console_flows.page import Page

from browser import Browser
from dulse_process import Dulse, new_master_keys
from entry import run_check
from process import ScriptError
from s3_endpoints import Certificates
from servers import say

Flow = Callable[[Page, Gateway], None]
FLOWS: dict[str, Flow] = {
    "buckets": objects.buckets,
    "empty-bucket": objects.emptying,
    "keyboard": keyboard.walk,
    "objects": objects.objects,
    "transfers": objects.transfers,
    "chosen-folder": objects.chosen_folder,
    "encoded-download": objects.encoded_download,
    "cancelled-upload": uploads.cancellation,
    "failed-uploads": uploads.failures,
    "upload-outage": uploads.outage,
    "selection": objects.selection,
    "paging": objects.paging,
    "sharing": sharing.lifetimes,
    "sharing-expiry": sharing.expiring_credentials,
    "shared-text": sharing.text,
    "dead-links": sharing.dead_links,
    "archives": archives.archives,
    "incomplete-archives": archives.incomplete_archives,
    "details": details.details,
    "previews": previews.previews,
    "preview-limits": previews.limits,
    "stored-pages": details.stored_pages,
    "versions": versions.versions,
    "deleted-folder": versions.deleted_folder,
    "restore-beside-upload": versions.restore_beside_upload,
    "restore-in-parts": versions.restore_in_parts,
    "quota": settings.quota,
    "access": settings.access,
    "typed-prefixes": settings.typed_prefixes,
    "acl": settings.acl,
    "public-buckets": website.public_marks,
    "website": website.card,
    "hosted-pages": website.isolation,
    "cors": cors.rules,
    "cors-edits": cors.edits,
    "cors-lockout": cors.no_lockout,
    "lifecycle": settings.lifecycle,
    "events": settings.events,
    "encryption": settings.encryption,
    "restore-encrypted": versions.restore_encrypted,
    "users": users.users,
    "typed-presets": users.typed_presets,
    "read-only-preset": users.read_only_preset,
    "read-write-preset": users.read_write_preset,
    "copied-secret": users.copied_secret,
    "managed-policies": identities.managed_policies,
    "groups": identities.groups,
    "roles": identities.roles,
    "refused-deletion": identities.refused_deletion,
    "own-deletion": identities.own_deletion,
    "deleted-while-edited": identities.deleted_while_edited,
    "minio-policy": identities.minio_policy,
    "read-only-identities": identities.read_only,
    "sign-in": permissions.sign_in,
    "expiry-in-upload": sessions.expiry_in_upload,
    "revocation-in-action": sessions.revocation_in_action,
    "sign-out-of-actions": sessions.sign_out_of_actions,
    "read-only": permissions.read_only,
    "one-prefix": permissions.one_prefix,
}


def run_flow(name: str, flow: Flow, page: Page, gateway: Gateway) -> bool:
    try:
        page.sign_in(gateway.s3.access_key, gateway.s3.secret_key)
        flow(page, gateway)
    except ScriptError as error:
        page.picture(f"failed-{name}")
        # Also empties the browser's log for the next flow.
        say(f"{page.scheme} {name}: FAILED: {error}\n  last logged: {page.browser.hear()[0][-1:]}")
        return False
    say(f"{page.scheme} {name}: ok")
    return True


@contextlib.contextmanager
def console(scheme: str, pictures: Path | None) -> Iterator[tuple[Page, Gateway]]:
    """A new server and a new browser."""
    scratch = Path(os.environ["SCRATCH"], scheme)
    scratch.mkdir()
    tls = Certificates(scratch / "certificates") if scheme == "dark" else None
    settings = new_master_keys(scratch / "master-keys", MASTER_KEY) | {"DULSE_S3_WEBSITE": "0"}
    if tls:
        settings["DULSE_TLS_CA_FILE"] = str(tls.ca)
    with (
        Dulse(scratch / "server", settings=settings, tls=tls) as server,
        contextlib.closing(Browser(tls.browser_flag()) if tls else Browser()) as browser,
    ):
        gateway = Gateway(server.s3, server.admin)
        page = Page(browser, server.master, gateway.s3.address, scratch, pictures, gateway.s3.tls)
        page.scheme = scheme
        yield page, gateway


def run_scheme(scheme: str, flows: dict[str, Flow], pictures: Path | None) -> bool:
    with console(scheme, pictures) as (page, gateway):
        results = [run_flow(name, flow, page, gateway) for name, flow in flows.items()]
    print(
        f"{scheme} over {page.protocol}: {len(results)} flows, {page.steps} steps, {page.declined} questions declined,"
        f" {page.refused} actions refused, {gateway.verified} facts verified, {results.count(False)} violations"
    )
    return all(results)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--flow", action="append", choices=FLOWS)
    parser.add_argument("--scheme", action="append", choices=["light", "dark"])
    parser.add_argument("--pictures", type=Path)
    parser.add_argument("--large", action="store_true")
    parser.add_argument("--screenshots", type=Path)
    options = parser.parse_args()
    if options.screenshots:
        with console("light", options.pictures) as (page, gateway):
            page.sign_in(gateway.s3.access_key, gateway.s3.secret_key)
            screenshots.take(page, gateway, options.screenshots)
        return
    schemes = list(dict.fromkeys(options.scheme or ["light", "dark"]))
    flows = {name: FLOWS[name] for name in options.flow or FLOWS}
    large = {"restore-large": versions.restore_large, "largest-archive": archives.largest_archive}
    last = flows | large if options.large else flows
    results = [run_scheme(scheme, last if scheme == schemes[-1] else flows, options.pictures) for scheme in schemes]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    run_check(main)
