"""Database clusters that run the files in deploy/, on loopback or on the hosts of a virtual LAN.

The files are copied unchanged. Only addresses, paths and passwords differ from production, through each program's
environment variables and PostgreSQL's `local.conf`.
"""

import os
import secrets
import shutil
import ssl
import subprocess
import tempfile
import time
from contextlib import ExitStack, closing, nullcontext, suppress
from http import HTTPStatus
from http.client import HTTPSConnection
from pathlib import Path

import psycopg

from tests.support.deadline import DEADLINE_S
from tests.support.paths import TREE
from tests.support.prerequisites import unless_system
from tests.support.processes.daemons import Daemon, unprivileged
from tests.support.processes.programs import free_tcp_ports
from tests.support.settlement.postgres import server_programs

DEPLOY = TREE / "deploy"
HOST = "127.0.0.1"
SWITCH = "cluster"
_POLL_S = 0.1


def poll(condition, seconds=DEADLINE_S):
    """Return the first true result of `condition`. The pause leaves the processors to the servers."""
    started = time.monotonic()
    while not (result := condition()):
        waited_s = time.monotonic() - started
        assert waited_s < seconds, "the condition did not come to hold"
        time.sleep(max(_POLL_S, waited_s / 20))
    return result


def read_environment_file(path):
    lines = path.read_text(encoding="utf-8").splitlines()
    return dict(line.split("=", 1) for line in lines if line and not line.startswith("#"))


class Node:
    """One database machine."""

    def __init__(self, cluster, name, ports, host=None):
        self.host, self.address = host, host.address if host else HOST
        self.entered = host.namespace.entered if host else nullcontext
        self.cluster, self.name, self.directory = cluster, name, cluster.directory / name
        self.port, self.api_port, self.etcd_port, self.etcd_peer_port = ports
        self.data, self.certificate, self.key = (self.directory / file for file in ("data", "node.crt", "node.key"))
        self.daemons = {}
        cluster.callback(self._release_shared_memory)
        cluster.run("sh", "make-certificate", name, self.address)
        cluster.run("cp", "tapmesh.conf", "pg_hba.conf", "pg_ident.conf", name)
        (self.directory / "local.conf").write_text(
            f"ssl_cert_file = '{self.certificate}'\nssl_key_file = '{self.key}'\nunix_socket_directories = ''\n"
            "dynamic_shared_memory_type = mmap\n",  # In the data directory: a killed server would leak /dev/shm.
            encoding="utf-8",
        )

    def start(self, name, command, environment=None):
        with self.entered():
            daemon = Daemon(command, self.directory / f"{name}.log", environment)
        self.daemons[name] = self.cluster.enter_context(daemon)

    def kill(self):
        for daemon in self.daemons.values():
            daemon.kill()
        self._release_shared_memory()

    def superuser_address(self, database="postgres"):
        return f"postgresql://postgres:{self.cluster.superuser_password}@{self.address}:{self.port}/{database}"

    def query(self, statement):
        """Return the rows of a statement, or None if the server does not answer."""
        with (
            self.entered(),
            suppress(psycopg.OperationalError),
            psycopg.connect(self.superuser_address(), autocommit=True, connect_timeout=2) as connection,
        ):
            return connection.execute(statement).fetchall()
        return None

    def _release_shared_memory(self):
        """Remove the System V segment that a killed server leaves behind."""
        with suppress(FileNotFoundError, IndexError):
            segment = (self.data / "postmaster.pid").read_text(encoding="utf-8").splitlines()[6].split()[1]
            subprocess.run(["ipcrm", "--shmem-id", segment], capture_output=True, check=False)


class Cluster(ExitStack):
    """What both kinds of cluster share. Leaving the `with` block kills the servers and deletes their files."""

    def __init__(self, require_program, lan=None):
        super().__init__()
        self.lan = lan
        for program in ("pg_lsclusters", "openssl", "setpriv"):
            require_program(program)
        self.require_program = require_program
        self.programs = server_programs()
        self.password, self.superuser_password = secrets.token_hex(12), secrets.token_hex(12)
        self.nodes = []

    def create_nodes(self, count):
        # Not below pytest's directory, which only its owner may enter.
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="tapmesh-cluster-")))
        self.authority = self.directory / "ca.crt"
        if user := unprivileged():
            os.chown(self.directory, user["user"], user["group"])
        for file in (*(DEPLOY / "postgresql").iterdir(), DEPLOY / "patroni" / "config.yml"):
            shutil.copy(file, self.directory)
        ports = free_tcp_ports(4 * count)
        for index in range(count):
            name = f"db{index + 1}"
            self.nodes.append(Node(self, name, ports[index::count], self.lan and self.lan.host(name, SWITCH)))

    def run(self, *command, stdin="", environment=None):
        """Run a command as the database's user, and return its output."""
        done = subprocess.run(
            command,
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            timeout=DEADLINE_S,
            cwd=self.directory,
            env={"PATH": "/usr/bin:/bin", "LANG": "C.UTF-8", "HOME": str(self.directory), **(environment or {})},
            start_new_session=True,  # Without a terminal, psql reads passwords from standard input.
            **unprivileged(),
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def primary(self):
        """Wait until a node is the primary and has a synchronous replica, and return it."""
        has_replica = "SELECT FROM pg_stat_replication WHERE sync_state = 'sync' AND state = 'streaming'"
        return poll(lambda: next((node for node in self.nodes if node.query(has_replica)), None))

    def create_database(self):
        primary = self.primary()
        with primary.entered():
            self.run(
                self.programs / "psql", primary.superuser_address(), "--file=setup.sql", stdin=f"{self.password}\n" * 2
            )

    @property
    def hosts(self):
        return ",".join(f"{node.address}:{node.port}" for node in self.nodes)

    def address(self):
        """Return the `ledger` setting, which names every node."""
        tls = f"sslmode=verify-full&sslrootcert={self.authority}"
        return f"postgresql://tapmesh:{self.password}@{self.hosts}/tapmesh?{tls}"


class SynchronousPair(Cluster):
    """A primary and a synchronous replica without Patroni. The test promotes the replica."""

    def start(self):
        self.create_nodes(2)
        primary, replica = self.nodes
        (self.directory / "password").write_text(self.superuser_password, encoding="utf-8")
        options = ("--username=postgres", "--pwfile=password", "--auth=scram-sha-256", "--no-sync")
        self.run(self.programs / "initdb", primary.data, *options)
        self._start_postgres(primary, "--synchronous_standby_names=*")
        poll(lambda: primary.query("SELECT"))
        create_role = (
            f"SET synchronous_commit = local; CREATE ROLE replicator LOGIN REPLICATION PASSWORD '{self.password}'"
        )
        self.run(self.programs / "psql", primary.superuser_address(), "--command", create_role)
        source = f"--dbname=postgresql://replicator:{self.password}@{HOST}:{primary.port}"
        options = ("--write-recovery-conf", "--checkpoint=fast", "--no-sync")
        self.run(self.programs / "pg_basebackup", source, "--pgdata", replica.data, *options)
        self._start_postgres(replica)
        self.create_database()

    def _start_postgres(self, node, *options):
        files = (f"--config_file={node.directory}/tapmesh.conf", f"--hba_file={node.directory}/pg_hba.conf")
        address = ("-h", HOST, "-p", str(node.port))
        node.start("postgres", [self.programs / "postgres", "-D", node.data, *files, *address, *options])

    def kill_primary(self):
        primary, replica = self.nodes
        primary.kill()
        assert replica.query("SELECT pg_promote()") == [(True,)]


class PatroniCluster(Cluster):
    """Three nodes with etcd, Patroni and PostgreSQL."""

    def start(self):
        self.create_nodes(3)
        for node in self.nodes:
            self.start_node(node)
        self.roles()
        self.create_database()

    def roles(self):
        """Wait until both replicas follow the primary. Return it, the synchronous replica and the other one."""
        query = "SELECT application_name, sync_state FROM pg_stat_replication WHERE state = 'streaming' ORDER BY 2 DESC"
        by_name = {node.name: node for node in self.nodes}

        def find():
            primary = self.primary()
            replicas = [(by_name[name], state) for name, state in primary.query(query) or () if name in by_name]
            is_complete = len(replicas) == 2 and replicas[0][1] == "sync" and self._may_be_promoted(replicas[0][0])
            return is_complete and (primary, replicas[0][0], replicas[1][0])

        return poll(find, 3 * DEADLINE_S)  # A former primary recovers and rewinds first.

    def _may_be_promoted(self, node):
        """Patroni promotes only a replica that etcd lists as synchronous, which it does later than PostgreSQL."""
        context = ssl.create_default_context(cafile=self.authority)
        context.load_cert_chain(node.certificate, node.key)
        api = HTTPSConnection(node.address, node.api_port, timeout=DEADLINE_S, context=context)
        with node.entered(), suppress(ConnectionError), closing(api):
            api.request("GET", "/synchronous")
            with api.getresponse() as response:
                return response.status == HTTPStatus.OK
        return False

    def start_node(self, node):
        self.start_etcd(node)
        patroni = self.require_program("patroni")
        check = subprocess.run(
            ["sh", DEPLOY / "patroni/check-version", patroni], capture_output=True, text=True, check=False
        )
        unless_system(has=check.returncode == 0, lacking=check.stderr.strip())
        node.start("patroni", [patroni, "../config.yml"], self.patroni_environment(node))

    def start_etcd(self, node):
        client, peer = f"https://{node.address}:{node.etcd_port}", f"https://{node.address}:{node.etcd_peer_port}"
        members = (f"{member.name}=https://{member.address}:{member.etcd_peer_port}" for member in self.nodes)
        local = {
            "ETCD_NAME": node.name,
            "ETCD_DATA_DIR": node.directory / "etcd",
            "ETCD_INITIAL_CLUSTER": ",".join(members),
            **dict.fromkeys(("ETCD_ADVERTISE_CLIENT_URLS", "ETCD_LISTEN_CLIENT_URLS"), client),
            **dict.fromkeys(("ETCD_INITIAL_ADVERTISE_PEER_URLS", "ETCD_LISTEN_PEER_URLS"), peer),
            **dict.fromkeys(("ETCD_TRUSTED_CA_FILE", "ETCD_PEER_TRUSTED_CA_FILE"), self.authority),
            **dict.fromkeys(("ETCD_CERT_FILE", "ETCD_PEER_CERT_FILE"), node.certificate),
            **dict.fromkeys(("ETCD_KEY_FILE", "ETCD_PEER_KEY_FILE"), node.key),
        }
        shipped = read_environment_file(DEPLOY / "etcd" / "etcd.env")
        assert local.keys() <= shipped.keys()
        node.start("etcd", [self.require_program("etcd")], shipped | local)

    def patroni_environment(self, node):
        local = {
            "NAME": node.name,
            "ETCD3_HOSTS": ",".join(f"{member.address}:{member.etcd_port}" for member in self.nodes),
            "POSTGRESQL_BIN_DIR": self.programs,
            "POSTGRESQL_CONFIG_DIR": node.directory,
            "POSTGRESQL_DATA_DIR": node.data,
            "POSTGRESQL_PGPASS": node.directory / "pgpass",
            **dict.fromkeys(("POSTGRESQL_LISTEN", "POSTGRESQL_CONNECT_ADDRESS"), f"{node.address}:{node.port}"),
            **dict.fromkeys(("RESTAPI_LISTEN", "RESTAPI_CONNECT_ADDRESS"), f"{node.address}:{node.api_port}"),
            **dict.fromkeys(("SUPERUSER_PASSWORD", "REPLICATION_PASSWORD", "REWIND_PASSWORD"), self.superuser_password),
            **dict.fromkeys(("ETCD3_CACERT", "RESTAPI_CAFILE", "CTL_CACERT"), self.authority),
            **dict.fromkeys(("REPLICATION_SSLROOTCERT", "REWIND_SSLROOTCERT"), self.authority),
            **dict.fromkeys(("ETCD3_CERT", "RESTAPI_CERTFILE", "CTL_CERTFILE"), node.certificate),
            **dict.fromkeys(("ETCD3_KEY", "RESTAPI_KEYFILE", "CTL_KEYFILE"), node.key),
        }
        shipped = read_environment_file(DEPLOY / "patroni" / "patroni_env.conf")
        return shipped | {f"PATRONI_{name}": str(value) for name, value in local.items()}

    def patronictl(self, *arguments):
        environment = self.patroni_environment(self.nodes[0])
        return self.run(
            self.require_program("patronictl"), "--config-file=config.yml", *arguments, environment=environment
        )

    def kill_primary(self):
        self.primary().kill()
