"""A private PostgreSQL server for one test, on a unix socket, with an optional streaming replica.

::

    with postgres(require_program) as server, server.replica() as replica:
        ...  # Written to server.address(), and replicated.
        replica.lag()
        ...  # Written to the primary only.
        replica.fail_over()  # `server` is now the promoted replica, at the same address.
"""

import atexit
import os
import secrets
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import psycopg

from tests.support.processes.daemons import unprivileged
from tests.support.processes.programs import eventually

OWNER: Final = "owner"
DATABASE: Final = "shop"


def server_programs() -> Path:
    """Return the directory that TAPMESH_TEST_POSTGRES_BIN names, or else that of Debian's newest PostgreSQL."""
    if chosen := os.environ.get("TAPMESH_TEST_POSTGRES_BIN"):
        return Path(chosen)
    return max(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: int(path.parent.name))


def _accepts_connections(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(path)) == 0


@cache
def _empty_cluster(programs: Path) -> Path:
    """Return a data directory to copy, since `initdb` takes a second."""
    directory, user = Path(tempfile.mkdtemp(prefix="tapmesh-postgres-")), unprivileged()
    atexit.register(shutil.rmtree, directory)
    if user:
        os.chown(directory, user["user"], user["group"])
    options = ("--username", OWNER, "--auth", "trust", "--encoding", "UTF8", "--no-locale", "--no-sync")
    command = [programs / "initdb", *options, directory]
    subprocess.run(command, cwd=directory, stdout=subprocess.DEVNULL, check=True, **user)
    return directory


class Server:
    """A PostgreSQL cluster. Under root it runs as `nobody`, because PostgreSQL refuses root."""

    def __init__(self, directory: Path, primary: Server | None = None) -> None:
        self._directory = directory
        self._data = directory / "data"
        self._programs = server_programs()
        self._user = unprivileged()
        if self._user:
            os.chown(directory, self._user["user"], self._user["group"])
        if primary is not None:
            self._run("pg_basebackup", "--dbname", primary.address(), "-R", "--no-sync", "--checkpoint", "fast")
        else:
            subprocess.run(["cp", "-Rp", _empty_cluster(self._programs), self._data], check=True)
        with (self._data / "postgresql.conf").open("a", encoding="utf-8") as file:
            file.write("listen_addresses = ''\nfsync = off\n")

    def address(self, user: str = OWNER, database: str = DATABASE) -> str:
        return f"postgresql://{user}@/{database}?host={self._directory}"

    def host(self, port: int = 5432) -> str:
        """Return the server, or with 6432 its PgBouncer, as an item in an address's list of hosts."""
        return f"{quote(str(self._directory), safe='')}:{port}"

    def start(self) -> None:
        """Start the server, and wait until it accepts connections."""
        options = ("--log", str(self._directory / "log"), "--options", f"-k {self._directory}")
        self._run("pg_ctl", "start", "--wait", "--silent", *options)

    def stop(self) -> None:
        """Stop the server without a checkpoint, as in a crash."""
        if (self._data / "postmaster.pid").exists():
            self._run("pg_ctl", "stop", "--wait", "--silent", "--mode", "immediate")

    @contextmanager
    def new_database(self) -> Iterator[str]:
        """Yield the address of an empty database, and drop it afterwards."""
        name = f"test_{secrets.token_hex(8)}"
        self.execute(f"CREATE DATABASE {name}")
        try:
            yield self.address(database=name)
        finally:
            self.execute(f"DROP DATABASE {name} WITH (FORCE)")

    @contextmanager
    def replica(self) -> Iterator[Replica]:
        """Run an asynchronous streaming replica of this server."""
        replica = Replica(Path(tempfile.mkdtemp(dir=self._directory)), self)
        replica.start()
        try:
            yield replica
        finally:
            replica.stop()

    @contextmanager
    def pgbouncer(self, require_program: Callable[[str], str], user: str) -> Iterator[str]:
        """Run PgBouncer in transaction mode in front of this server, and yield its address."""
        settings, listener = self._directory / "pgbouncer.ini", self._directory / ".s.PGSQL.6432"
        settings.write_text(
            f"[databases]\n{DATABASE} = host={self._directory} user={user}\n"
            f"[pgbouncer]\nunix_socket_dir = {self._directory}\nauth_type = any\npool_mode = transaction\n"
            "server_reset_query_always = 1\n",  # No session state survives a transaction.
            encoding="utf-8",
        )
        with subprocess.Popen([require_program("pgbouncer"), "--quiet", settings], **self._user) as process:
            try:
                eventually(lambda: _accepts_connections(listener))
                yield f"{self.address(user)}&port=6432"
            finally:
                process.terminate()

    def count_taps(self) -> int:
        """Count the rows of `tapmesh_tap`: 0 if the table does not exist."""
        try:
            return int(self.execute("SELECT count(*) FROM tapmesh_tap")[0][0])
        except psycopg.errors.UndefinedTable:
            return 0

    def execute(self, *statements: str, database: str = DATABASE) -> Sequence[tuple[Any, ...]]:
        """Execute statements as the owner, and return the rows of the last."""
        with psycopg.connect(self.address(database=database), autocommit=True) as connection:
            for statement in statements:
                cursor = connection.execute(statement.encode())
            return cursor.fetchall() if cursor.description else []

    def _run(self, program: str, *arguments: str) -> None:
        command = [str(self._programs / program), "--pgdata", str(self._data), *arguments]
        done = subprocess.run(
            command,
            cwd=self._directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            check=False,
            **self._user,
        )
        assert done.returncode == 0, done.stderr


class Replica(Server):
    """A standby that can fall behind and take over."""

    def __init__(self, directory: Path, primary: Server) -> None:
        super().__init__(directory, primary)
        self._primary = primary

    def lag(self) -> None:
        """Catch up with everything committed so far, then stop replicating."""
        ((position,),) = self._primary.execute("SELECT pg_current_wal_flush_lsn()")
        eventually(lambda: self.execute(f"SELECT pg_last_wal_receive_lsn() >= '{position}'") == [(True,)])
        self.stop()

    def fail_over(self) -> None:
        """Crash the primary and promote this replica at its address. What was written since `lag` is lost."""
        self._primary.stop()
        self.stop()
        shutil.rmtree(self._primary._data)
        self._data.rename(self._primary._data)
        self._primary.start()
        self._primary._run("pg_ctl", "promote", "--wait", "--silent")


@contextmanager
def postgres(require_program: Callable[[str], str]) -> Iterator[Server]:
    """Yield a temporary running server with an empty database."""
    require_program("pg_lsclusters")
    # Not below pytest's directory, which only root may look into.
    directory = Path(tempfile.mkdtemp(prefix="tapmesh-postgres-"))
    try:
        server = Server(directory)
        server.start()
        try:
            server.execute(f"CREATE DATABASE {DATABASE}", database="postgres")
            yield server
        finally:
            server.stop()
    finally:
        shutil.rmtree(directory)
