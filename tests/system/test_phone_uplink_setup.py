"""An organiser sets up the phone uplink beside a separate ledger, guided by `doctor`: real programs and nginx."""

import json
from contextlib import closing
from http.client import HTTPSConnection

import pytest

from mesh.payments.courier.doctor import check_phone_uplink
from mesh.payments.doctor.checks import ExaminedDevice
from tests.support.deadline import DEADLINE_S
from tests.support.network.nginx import start_nginx
from tests.support.processes.commands import TAPMESH, VENUE
from tests.support.processes.deployment import (
    HOST,
    create_office,
    enrol,
    load_bootstrap_bundle,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import eventually, free_tcp_ports, run, run_ok


def finding(directory):
    (diagnosis,) = check_phone_uplink(ExaminedDevice(directory, None, 0))
    return diagnosis.found


def status_before_the_body(port, body_bytes):
    with closing(HTTPSConnection(HOST, port, timeout=DEADLINE_S)) as connection:
        connection.request("POST", "/phones/round", headers={"Content-Length": str(body_bytes)})
        return connection.getresponse().status


@pytest.mark.full
def test_doctor_follows_the_endpoint_from_on_to_off(tmp_path, stack, require_program, monkeypatch):
    (uplink_port,) = free_tcp_ports(1)
    port = start_nginx(stack, require_program("nginx"), tmp_path / "nginx", uplink_port=uplink_port)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "nginx/tls.pem"))
    office = create_office(tmp_path / "office")
    ledger = stack.enter_context(start_settlement(enrol(office, "Ledger", "settlement")))
    server = enrol(office, "Gateway", "gateway")
    gateway = start_gateway(server, port_of(ledger), f"--phone-uplink-listen={HOST}:{uplink_port}")
    stack.enter_context(gateway).until("ready")

    run_ok(VENUE, "edit", "--venue", office, "--phone-uplink", f"{HOST}:{port}")
    bar = enrol(office, "Bar", "reader")
    assert "no gateway behind its proxy" in finding(bar)
    load_bootstrap_bundle(office, server)
    eventually(lambda: "and reaches the ledger" in finding(bar))
    (bar / "device.toml").write_text(f'interface = "{HOST}"\n', encoding="utf-8")
    checks = json.loads(run(TAPMESH, "doctor", "--dir", bar, "--device=none", "--json").stdout)["checks"]
    assert [check["outcome"] for check in checks if check["name"] == "phone uplink"] == ["good"]

    assert status_before_the_body(port, 2 * 1024 * 1024) == 401
    assert status_before_the_body(port, 2 * 1024 * 1024 + 1) == 413

    other_office = create_office(tmp_path / "other")
    run_ok(VENUE, "edit", "--venue", other_office, "--phone-uplink", f"{HOST}:{port}")
    assert "another event" in finding(enrol(other_office, "Stranger", "reader"))

    stolen = enrol(office, "Stolen", "reader")
    run_ok(VENUE, "revoke", "Stolen", "--venue", office, "--out", tmp_path / "revocation")
    load_bootstrap_bundle(office, server)
    eventually(lambda: "revoked" in finding(stolen))

    run_ok(VENUE, "edit", "--venue", office, "--phone-uplink", f"http://{HOST}:{uplink_port}")
    assert "only in a browser on this computer" in finding(enrol(office, "Rehearsal", "reader"))

    ledger.kill()
    gateway.until("unreachable")
    eventually(lambda: "does not reach the ledger" in finding(bar))

    run_ok(VENUE, "edit", "--venue", office, "--phone-uplink", "")
    load_bootstrap_bundle(office, server)
    eventually(lambda: "turned off on the server" in finding(bar))
