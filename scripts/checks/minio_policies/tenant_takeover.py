"""Fills a MinIO with the tenants, and then runs `dulse minio` and MinIO on copies of its volume."""

import json
import os
import re
import shutil
from pathlib import Path
from typing import Any, NamedTuple

from connection import ALLOWED, DENIED, ROOT, Connection
from policy_driver import Stores
from tenant_probes import CONTENT, DATA, IMPORTED, WITH_LOCK
from tenant_trial import Trial
from tenants import Judge, Tenant, iam_archive, random_tenant

from launcher import environment, reserve_port
from process import ScriptError
from s3_endpoints import ACCESS_KEY, SECRET_KEY, Endpoint, Minio, responds

# Names the buckets in which root sends the probes.
CONTROL = "control"
IMPORT_LIMIT_S = 600
ADMIN = "minio/admin/v3"


class Takeover(NamedTuple):
    tenants: list[Tenant]
    dulse: Connection
    minio: Connection
    # What dulse printed before it served a request.
    log: str


class DulseAsMinio(Endpoint):
    def __init__(self, directory: Path, drive: Path, settings: dict[str, str]) -> None:
        super().__init__(directory, reserve_port(), None)
        self.command = [os.environ["DULSE"], "minio", "server", drive, f"--address={self.s3.address}"]
        self.env = environment() | settings | {"HOME": str(directory), "DULSE_IMPORT_MINIO": "true"}
        self.env |= {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY}

    def start(self) -> None:
        """Accepts the failures of the import, as an operator may."""
        try:
            self._await_import()
        except ScriptError:
            if not (offer := re.search(r"DULSE_IMPORT_MINIO=(accept-\w+)", self.output())):
                self.kill9()
                raise
            self.env["DULSE_IMPORT_MINIO"] = offer[1]
            self._await_import()

    def _await_import(self) -> None:
        self.launch()
        self.wait_until("the import ends", lambda: responds(f"{self.url}/minio/health/ready"), IMPORT_LIMIT_S)


def take_over(stores: Stores, seed: int, numbers: list[int]) -> Takeover:
    with Minio(stores.scratch / "filled", stores.minio_program) as source:
        connection = Connection(source.s3.address)
        Trial(connection, CONTROL).as_root("PUT", DATA, WITH_LOCK)
        tenants = [_add_tenant(connection, seed, number) for number in numbers]
        _add_identities(connection, tenants)
        for name in (CONTROL, *(tenant.name for tenant in tenants)):
            Trial(connection, name).as_root("PUT", IMPORTED, body=CONTENT)
    drive = source.drives[0]
    minio = stores.start_minio(shutil.copytree(drive, stores.scratch / "copy"))
    dulse = stores.cleanup.enter_context(DulseAsMinio(stores.scratch / "dulse", drive, stores.master_keys))
    log = dulse.log_path.read_text(errors="replace")
    return Takeover(tenants, Connection(dulse.s3.address), Connection(minio.s3.address), log)


def _add_tenant(minio: Connection, seed: int, number: int) -> Tenant:
    """Draws policies that this release accepts. That leaves the bucket with its policy."""
    name = Tenant.name_of(number)
    Trial(minio, name).as_root("PUT", DATA, WITH_LOCK)

    def accepts(target: str, document: Any) -> bool:
        return minio.send(ROOT, "PUT", target, body=json.dumps(document).encode()).status < 300

    judge = Judge(
        for_identity=lambda document: accepts(f"{ADMIN}/add-canned-policy?name=draft", document),
        for_bucket=lambda document: accepts(f"{name}-data?policy", document),
    )
    return random_tenant(seed, number, judge)


def _add_identities(minio: Connection, tenants: list[Tenant]) -> None:
    minio.send(ROOT, "DELETE", f"{ADMIN}/remove-canned-policy?name=draft")
    response = minio.send(ROOT, "PUT", f"{ADMIN}/import-iam", body=iam_archive(tenants))
    if response.status != 200:
        raise ScriptError(f"MinIO refused identities: {response.status} {response.body[-2000:]}")
    # A key that works in neither store would get the same decisions.
    for tenant in tenants:
        if (response := minio.send(tenant.credentials, "GET", "")).decision() not in (ALLOWED, DENIED):
            raise ScriptError(f"MinIO does not know the key {tenant.access_key!r}: {response}")
