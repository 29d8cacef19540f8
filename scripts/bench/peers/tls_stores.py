"""Stores that use TLS both for clients and between their servers."""

import shutil
import ssl
from collections.abc import Mapping, Sequence

from store import Store
from systems import DulseStore, Minio

from s3_endpoints import Certificates


def _certify(store: Store) -> Certificates:
    certificates = Certificates(store.directory / "certificates", ips=[store.HOST])
    store.tls = ssl.create_default_context(cafile=certificates.ca)
    return certificates


class TlsDulse(DulseStore):
    def server_flags(self) -> list[str]:
        return [*super().server_flags(), *_certify(self).flags]


class TlsMinio(Minio):
    def launch(self) -> None:
        self.certificates = _certify(self)
        trusted = self.certificates.directory / "CAs"
        trusted.mkdir()
        shutil.copy(self.certificates.ca, trusted)
        super().launch()

    def spawn(self, arguments: Sequence[str], env: Mapping[str, str] | None = None) -> None:
        super().spawn([f"--certs-dir={self.certificates.directory}", *arguments], env)


TLS_STORES: dict[str, type[Store]] = {"dulse": TlsDulse, "before": TlsDulse, "minio": TlsMinio}
