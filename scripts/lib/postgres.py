"""Runs the distribution's PostgreSQL server, and its PgBouncer, on loopback ports.

    python3 scripts/lib/postgres.py COMMAND [ARGUMENT...]

starts a temporary server with PgBouncer in front of it, runs COMMAND, and exits with COMMAND's code. COMMAND gets the
superuser's URL in DULSE_TEST_POSTGRES, and the one through PgBouncer in DULSE_TEST_PGBOUNCER.
"""

import contextlib
import os
import pwd
import secrets
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from entry import run_check
from launcher import READY_LIMIT_S, Process, reserve_port, run
from process import STOP_LIMIT_S, TICKS_PER_S, ScriptError

SUPERUSER = "postgres"
# The limit of `commit_delay`.
MAX_COMMIT_MS = 100
BASE_SETTINGS = {
    "listen_addresses": "127.0.0.1",
    "unix_socket_directories": "",
    # With the default, a killed server leaves files in /dev/shm.
    "dynamic_shared_memory_type": "mmap",
}


class Postgres(Process):
    """A server in `directory`, which is initialised unless it holds one. It runs while the context is open."""

    def __init__(self, directory: Path, settings: Mapping[str, str] | None = None) -> None:
        self.directory = directory.resolve()
        super().__init__(self.directory / "server.log")
        self.name, self.options = f"PostgreSQL in {directory.name}", _as_owner()
        self.settings, self.port = dict(settings or {}), reserve_port()
        self._data, self._password_file = self.directory / "data", self.directory / "password"

    def __exit__(self, *_: object) -> None:
        self.stop()

    @property
    def credentials(self) -> str:
        """`user:password`, as in a URL."""
        return f"{SUPERUSER}:{self._password_file.read_text()}"

    def url(self, database: str = "postgres") -> str:
        return f"postgres://{self.credentials}@127.0.0.1:{self.port}/{database}?sslmode=disable"

    def create_database(self, name: str) -> str:
        """Returns its URL."""
        self.sql(f'CREATE DATABASE "{name}"')
        return self.url(name)

    def psql_command(self, database: str = "postgres") -> list[str]:
        """A psql that prints one line per row, with `|` between columns, and stops at the first error."""
        return [program("psql"), "-XqAtw", "--set=ON_ERROR_STOP=1", self.url(database)]

    def sql(self, text: str, database: str = "postgres") -> str:
        """Runs statements, and returns their rows as `psql_command` prints them."""
        return run(*self.psql_command(database), stdin=text)

    def delay_commits(self, milliseconds: float) -> None:
        """Sleeps before each flush of the log. As with a slow disk, commits that arrive meanwhile share the flush."""
        self.sql(f"""
            ALTER SYSTEM SET commit_delay = {round(milliseconds * 1000)};
            ALTER SYSTEM SET commit_siblings = 0;
            SELECT pg_reload_conf()
        """)

    def launch(self) -> None:
        """A restart keeps the port."""
        if not (self._data / "PG_VERSION").exists():
            self._initialise()
        settings = BASE_SETTINGS | self.settings | {"port": str(self.port)}
        flags = (f"--{key}={text}" for key, text in settings.items())
        self.command = [program("postgres"), "-D", self._data, *flags]
        super().launch()

    def is_ready(self) -> object:
        return run(program("pg_isready"), f"--dbname={self.url()}")

    def stop(self) -> None:
        """A fast shutdown, which disconnects clients and writes a checkpoint."""
        self._end(signal.SIGINT)

    def kill9(self) -> None:
        """Sends SIGKILL to the postmaster and all its children, as a crash of the host would."""
        process, self.process = self.process, None
        if process is None or process.poll() is not None:
            return
        # Each child has its own process group. A stopped postmaster neither forks nor reaps, so the list stays true.
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        children = _children(process.pid)
        for child in children:
            os.kill(child, signal.SIGKILL)
        # A restart is refused while any of them is attached to the shared memory.
        deadline = time.monotonic() + STOP_LIMIT_S
        while any(_stat(child)[:1] not in ([], ["Z"]) for child in children) and time.monotonic() < deadline:
            time.sleep(0.01)
        process.kill()
        process.wait()

    def cpu_seconds(self) -> float:
        """User and system time of the postmaster and of its children, live or reaped, since the last start."""
        processes = [self.pid, *_children(self.pid)]
        return sum(int(ticks) for pid in processes for ticks in _stat(pid)[11:15]) / TICKS_PER_S

    def synchronous_standby(self, directory: Path) -> Postgres:
        """Starts a standby, for which every later commit waits. The caller stops it, e.g. with `with`."""
        standby = Postgres(directory, self.settings)
        _create_directory(standby.directory)
        shutil.copy(self._password_file, standby._password_file)
        source = f"--dbname={self.url()}&application_name=standby"
        options = ["--write-recovery-conf", "--checkpoint=fast", "--no-sync"]
        run(program("pg_basebackup"), source, f"--pgdata={standby._data}", *options, **_as_owner())
        standby.start()
        try:
            self.sql("ALTER SYSTEM SET synchronous_standby_names = 'standby'; SELECT pg_reload_conf()")
            query = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'"
            self.wait_until("its standby is synchronous", lambda: self.sql(query) == "1")
        except BaseException:
            standby.kill9()
            raise
        return standby

    def promote(self) -> None:
        """Makes a standby writable. Its commits wait for no other server."""
        if self.sql(f"SELECT pg_promote(true, {READY_LIMIT_S})") != "t":
            raise ScriptError(f"PostgreSQL was not promoted within {READY_LIMIT_S} s\n{self.log_tail()}")

    def _initialise(self) -> None:
        _create_directory(self.directory)
        self._password_file.touch(0o600)
        self._password_file.write_text(secrets.token_hex(16))
        _give_to_owner(self._password_file)
        options = ["--data-checksums", "--no-sync", "--encoding=UTF8", "--locale=C", "--auth=scram-sha-256"]
        account = [f"--username={SUPERUSER}", f"--pwfile={self._password_file}"]
        run(program("initdb"), f"--pgdata={self._data}", *options, *account, **_as_owner())


class PgBouncer(Process):
    """Pools transactions for all databases and users of `server`, while the context is open."""

    def __init__(self, server: Postgres) -> None:
        if not (binary := shutil.which("pgbouncer", path=f"{os.environ.get('PATH', '')}:/usr/sbin")):
            raise ScriptError("pgbouncer was not found: install the package pgbouncer")
        self.server, self.port = server, reserve_port()
        super().__init__(server.directory / "pgbouncer.log", [binary, self._write_settings()])
        self.options = _as_owner()

    def is_ready(self) -> object:
        return run(program("psql"), "-Xqw", "--command=SELECT 1", self.url())

    def url(self, database: str = "postgres") -> str:
        return f"postgres://{self.server.credentials}@127.0.0.1:{self.port}/{database}?sslmode=disable"

    def _write_settings(self) -> Path:
        settings, users = self.server.directory / "pgbouncer.ini", self.server.directory / "pgbouncer.users"
        user, password = self.server.credentials.split(":")
        users.touch(0o600)
        users.write_text(f'"{user}" "{password}"\n')
        lines = [
            "[databases]",
            f"* = host=127.0.0.1 port={self.server.port} auth_user={user}",
            "[pgbouncer]",
            "listen_addr = 127.0.0.1",
            f"listen_port = {self.port}",
            "unix_socket_dir =",
            # With SCRAM, the pooler and the client each hash the password 4,096 times for every connection.
            # The tests that connect directly still use SCRAM.
            "auth_type = md5",
            f"auth_file = {users}",
            "pool_mode = transaction",
            "max_client_conn = 500",
            # A client's next transaction gets another connection, so any reliance on session state shows.
            "server_round_robin = 1",
        ]
        settings.write_text("\n".join(lines) + "\n")
        for path in (settings, users):
            _give_to_owner(path)
        return settings


def program(name: str) -> str:
    """The path of a PostgreSQL program: from the newest Debian package, or else from PATH."""
    packaged = Path("/usr/lib/postgresql").glob("*/bin/initdb")
    if newest := max(packaged, key=lambda path: float(path.parts[-3]), default=None):
        return str(newest.with_name(name))
    if found := shutil.which(name):
        return found
    raise ScriptError(f"{name} was not found: install the package postgresql")


def _as_owner() -> dict[str, Any]:
    """Arguments for `subprocess`. PostgreSQL refuses to run as root."""
    if os.geteuid() != 0:
        return {}
    try:
        account = pwd.getpwnam("postgres")
    except KeyError:
        raise ScriptError("PostgreSQL cannot run as root, and the user postgres does not exist") from None
    return {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": [], "cwd": "/"}


def _give_to_owner(path: Path) -> None:
    if owner := _as_owner():
        os.chown(path, owner["user"], owner["group"])


def _create_directory(directory: Path) -> None:
    """Temporary directories are private, so those above `directory` get the search permission that the server needs."""
    directory.mkdir(parents=True, exist_ok=True)
    if not _as_owner():
        return
    _give_to_owner(directory)
    temporary = Path(tempfile.gettempdir()).resolve()
    for parent in directory.parents:
        if not (mode := parent.stat().st_mode) & stat.S_IXOTH:
            if temporary not in parent.parents:
                raise ScriptError(f"the user postgres cannot enter {parent}: use a directory under {temporary}")
            parent.chmod(mode | stat.S_IXOTH)


def _stat(pid: int) -> list[str]:
    """The fields of /proc/PID/stat from the state on. Empty if the process is gone."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(") ")[2].split()
    return []


def _children(parent: int) -> list[int]:
    return [int(name) for name in os.listdir("/proc") if name.isdigit() and _stat(int(name))[1:2] == [str(parent)]]


def main(command: list[str]) -> int:
    with (
        tempfile.TemporaryDirectory(prefix="dulse-postgres.") as directory,
        Postgres(Path(directory)) as server,
        PgBouncer(server) as pooler,
        subprocess.Popen(
            command, env=os.environ | {"DULSE_TEST_POSTGRES": server.url(), "DULSE_TEST_PGBOUNCER": pooler.url()}
        ) as child,
    ):
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda received, _: child.send_signal(received))
        code = child.wait()
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    if len(sys.argv) < 2 or sys.argv[1] in ("-h", "--help"):
        sys.exit(__doc__)
    run_check(lambda: main(sys.argv[1:]))
