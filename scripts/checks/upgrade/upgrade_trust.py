"""Upgrades under the load of an application that is no trusted client until the operator lists it."""

import argparse
import json
import secrets

from upgrade_procedure import LOAD_PAUSE_S, Upgrade

from file_ledger import BackgroundLoad, FidApi, NotFound, RequestFailed, Violation
from s3_deployment import Deployment
from servers import say

# The source address of this process's connections to any loopback address.
APPLICATION = "127.0.0.1"
TRUSTED_CLIENTS = "DULSE_TRUSTED_CLIENTS"


class TokenApi(FidApi):
    """Gets a token from a master for each upload and delete."""

    def upload(self, body: bytes) -> str:
        assigned = json.loads(self._send(self._master(), "GET", "/dir/assign", (200,))[2])
        self._send(assigned["url"], "PUT", f"/{assigned['fid']}?jwt={assigned['auth']}", (201,), body)
        return str(assigned["fid"])

    def delete(self, name: str) -> None:
        found = json.loads(self._send(self._master(), "GET", f"/dir/lookup?fileId={name}&verbose=true", (200,))[2])
        if "auth" not in found:
            raise Violation(f"the lookup of {name} has no token")
        server = found["locations"][0]["url"]
        status, _, body = self._send(server, "DELETE", f"/{name}?jwt={found['auth']}", (202, 404))
        if status == 404 and b"volume_not_found" in body:
            raise RequestFailed(f"DELETE {name}: the volume has left {server}")
        if status == 404:
            raise NotFound(f"DELETE at {server} returns 404 {body!r}")


class UnlistedDeletes(Upgrade):
    def __init__(self, cluster: Deployment, new: str, options: argparse.Namespace) -> None:
        super().__init__(cluster, new, options)
        for server in cluster.servers:
            server.settings[TRUSTED_CLIENTS] = "none"

    def try_rollback(self) -> None:
        """Takes the upgrade step: lists the address that the status names."""
        self.begin("before the application is listed")
        notices = {notice["code"]: notice["sentence"] for notice in self._health().get("notices", ())}
        if APPLICATION not in notices.get("UNTRUSTED_CLIENTS", ""):
            raise Violation(f"the status does not name the application: {notices}")
        say(notices["UNTRUSTED_CLIENTS"])
        for server in self.cluster.servers:
            self.begin(f"with the list on {server.name}")
            server.settings[TRUSTED_CLIENTS] = APPLICATION
            self.restart(server)

    def verify_data(self) -> None:
        super().verify_data()
        if refused := [failure for failure in self.loads["fid"].failed if ": 401 " in failure or ": 403 " in failure]:
            raise Violation(f"{len(refused)} requests were refused, such as {refused[0]}")


class UnlistedTokens(UnlistedDeletes):
    def __init__(self, cluster: Deployment, new: str, options: argparse.Namespace) -> None:
        key = cluster.directory / "write.key"
        key.touch(0o600)
        key.write_text(secrets.token_hex(32))
        for settings in (cluster.settings, *(server.settings for server in cluster.servers)):
            settings["DULSE_JWT_SIGNING_KEY_FILE"] = str(key)
        super().__init__(cluster, new, options)
        self.fid_api = TokenApi(self.fid_api.masters)
        self.loads["fid"] = BackgroundLoad(self.ledger, [self.fid_api] * 2, LOAD_PAUSE_S)
