"""The files in deploy/, with their real programs. tests/system/test_failover.py runs them all together."""

import re
import socket
import ssl
import subprocess
from contextlib import suppress
from http.client import HTTPSConnection

import psycopg
import pytest

from tests.support.network.load_balancer import haproxy
from tests.support.settlement.cluster import DEPLOY, HOST, PatroniCluster, SynchronousPair, poll
from tests.support.settlement.postgres import postgres, server_programs


def request_without_certificate(cluster, port, method, path):
    connection = HTTPSConnection(HOST, port, context=ssl.create_default_context(cafile=cluster.authority))
    try:
        connection.request(method, path)
        return connection.getresponse().status
    finally:
        connection.close()


@pytest.mark.full
def test_patroni_and_etcd_elect_a_primary_that_waits_for_a_replica(require_program):
    with PatroniCluster(require_program) as cluster:
        cluster.create_nodes(3)
        node, *others = cluster.nodes
        for other in others:
            cluster.start_etcd(other)
        cluster.start_node(node)
        poll(lambda: node.query("SHOW synchronous_standby_names") == [("*",)])
        assert node.query("SHOW synchronous_commit") == [("on",)]
        assert request_without_certificate(cluster, node.api_port, "GET", "/liveness") == 200
        assert request_without_certificate(cluster, node.api_port, "POST", "/reload") == 403
        with pytest.raises((ssl.SSLError, ConnectionError)):
            request_without_certificate(cluster, node.etcd_port, "GET", "/version")


@pytest.mark.full
def test_ledger_role_needs_tls_and_its_password_and_may_only_create_schemas(require_program):
    with SynchronousPair(require_program) as cluster:
        cluster.start()
        for wrong in ({"sslmode": "disable"}, {"password": "wrong"}, {"dbname": "postgres"}):
            with pytest.raises(psycopg.OperationalError, match=r"no pg_hba\.conf entry|password authentication failed"):
                psycopg.connect(cluster.address(), **wrong)
        with psycopg.connect(cluster.address(), autocommit=True) as connection:
            connection.execute("CREATE SCHEMA venue")
            for statement in ("CREATE DATABASE other", "CREATE ROLE other", "CREATE TABLE public.other ()"):
                with pytest.raises(psycopg.errors.InsufficientPrivilege):
                    connection.execute(statement)


@pytest.mark.full
def test_setup_needs_no_superuser_and_can_be_repeated(require_program):
    with postgres(require_program) as server:
        server.execute("CREATE ROLE customer LOGIN CREATEROLE CREATEDB")
        command = [server_programs() / "psql", server.address("customer"), "--file", DEPLOY / "postgresql/setup.sql"]
        for _ in range(2):
            subprocess.run(command, input="secret\n" * 2, text=True, check=True, start_new_session=True)
        assert server.execute("SELECT 1 FROM pg_authid WHERE rolname = 'tapmesh' AND rolpassword IS NOT NULL")
        with psycopg.connect(server.address("tapmesh", "tapmesh")) as connection:
            connection.execute("CREATE SCHEMA venue")


@pytest.mark.parametrize(
    ("version", "is_supported"), [("3.0.2", False), ("", False), ("4.1.5", True), ("4.10.0", True)]
)
def test_old_patroni_starts_only_beside_a_running_server(tmp_path, version, is_supported):
    patroni, pid_file = tmp_path / "patroni", tmp_path / "postmaster.pid"
    patroni.write_text(f"#!/bin/sh\necho patroni {version}\n", encoding="utf-8")
    patroni.chmod(0o755)
    for may_start in (is_supported, True):
        command = ["sh", DEPLOY / "patroni/check-version", patroni, pid_file]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        assert (result.returncode == 0, "can lose confirmed commits" in result.stderr) == (may_start, not is_supported)
        pid_file.touch()


def test_patroni_unit_is_valid(require_program, tmp_path):
    text = (DEPLOY / "patroni/patroni.service").read_text(encoding="utf-8")
    (unit := tmp_path / "patroni.service").write_text(
        re.sub(r"=/opt/patroni/\S+", "=/bin/true", text), encoding="utf-8"
    )
    subprocess.run(
        [require_program("systemd-analyze"), "verify", "--man=no", "--recursive-errors=no", unit], check=True
    )


def test_haproxy_starts_without_warnings_and_closes_connections_while_no_service_is_ready(require_program, tmp_path):
    with haproxy(require_program, tmp_path) as balancer:
        log = tmp_path / "haproxy.log"
        poll(lambda: "backend riverside has no server available" in log.read_text(encoding="utf-8"))
        with socket.create_connection((HOST, balancer.port)) as connection, suppress(ssl.SSLError, ConnectionError):
            ssl.create_default_context().wrap_socket(connection, server_hostname="Riverside.example.org")
        poll(lambda: "settlement riverside/<NOSRV>" in log.read_text(encoding="utf-8"))
