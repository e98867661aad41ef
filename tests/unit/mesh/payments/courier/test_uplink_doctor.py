"""`doctor` against faulty servers. tests/system/test_phone_uplink_setup.py has nginx and the real endpoint."""

import socket
import ssl
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import trio

from mesh.core.kinds import Role
from mesh.office.venue import edit_document
from mesh.payments.courier.doctor import check_mobile_data, check_phone_uplink
from mesh.payments.doctor.checks import ExaminedDevice, Severity
from mesh.payments.views.config.automerge_document import ConfigEdit
from tests.support.backends.webhook import YEAR, write_certificate
from tests.support.couriers.site import Office

WORKING = b'HTTP/1.0 200 OK\r\nAccess-Control-Allow-Origin: *\r\n\r\n{"forwards": true}'


@contextmanager
def serving(certificate, response=WORKING, preflight=WORKING):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(response)

        def do_OPTIONS(self):
            self.wfile.write(preflight)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate)
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


@pytest.fixture
def certificate(tmp_path, monkeypatch):
    write_certificate(path := tmp_path / "tls.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(path))
    return path


@pytest.fixture
def examine(tmp_path):
    def examine(port, role=Role.SETTLEMENT, *, is_running=True, **flags):
        office = trio.run(Office(tmp_path / "office").create)
        trio.run(edit_document, office.directory, ConfigEdit(phone_uplink=f"https://127.0.0.1:{port}/phones/"))
        trio.run(office.enrol, "device", role)
        device = ExaminedDevice(office.path("device"), None, 0, flags)
        device.running = "1" if is_running else None
        (diagnosis,) = check_phone_uplink(device)
        return diagnosis

    return examine


@pytest.mark.parametrize(
    ("options", "cause", "remedy"),
    [
        ({}, "self-signed", "board phone-uplink"),
        ({"begins": -3 * YEAR}, "has expired", "certbot renew"),
        ({"begins": YEAR}, "not yet valid", "this device's clock"),
        ({"host": "other.example.org"}, "mismatch", "check the address"),
    ],
)
def test_certificate_that_browsers_reject(examine, certificate, monkeypatch, options, cause, remedy):
    write_certificate(certificate, **options)
    if cause == "self-signed":
        monkeypatch.delenv("SSL_CERT_FILE")
    with serving(certificate) as port:
        diagnosis = examine(port)
    assert diagnosis.severity is Severity.BAD
    assert cause in diagnosis.found
    assert remedy in diagnosis.todo


@pytest.mark.parametrize(
    ("response", "severity", "cause"),
    [
        (WORKING, Severity.GOOD, "and reaches the ledger"),
        (WORKING.replace(b"*", b"https://example.org"), Severity.BAD, "CORS"),
        (b"HTTP/1.0 200 OK\r\n\r\n<html>", Severity.BAD, "not a phone uplink"),
        (b"HTTP/1.0 302 Found\r\nLocation: /\r\n\r\n", Severity.BAD, "HTTP status 302"),
        (b"HTTP/1.0 401 Unauthorized\r\n\r\n", Severity.BAD, "HTTP status 401"),
        (b"HTTP/1.0 429 Too Many Requests\r\n\r\n", Severity.REMARK, "limiting requests"),
        (b"220 mail\r\n", Severity.BAD, "like a web server"),
    ],
)
def test_response_is_explained(examine, certificate, response, severity, cause):
    with serving(certificate, response) as port:
        diagnosis = examine(port)
    assert diagnosis.severity is severity
    assert cause in diagnosis.found


def test_proxy_that_refuses_preflights(examine, certificate):
    with serving(certificate, preflight=b"HTTP/1.0 405 Method Not Allowed\r\n\r\n") as port:
        assert "OPTIONS" in examine(port).todo


@pytest.mark.parametrize(("role", "is_running"), [(Role.READER, True), (Role.SETTLEMENT, False)])
def test_bar_or_stopped_server_stays_ready(examine, certificate, role, is_running):
    with serving(certificate, b"HTTP/1.0 502 Bad Gateway\r\n\r\n") as port:
        diagnosis = examine(port, role, is_running=is_running)
    assert diagnosis.severity is Severity.REMARK
    assert "needs a gateway beside it" in diagnosis.todo


@pytest.mark.parametrize(("flags", "text"), [({}, "connection refused"), ({"uplink": False}, "is not checked")])
def test_cut_off_bar_is_not_at_fault(examine, flags, text):
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        diagnosis = examine(refusing.getsockname()[1], Role.READER, **flags)
    assert diagnosis.severity is Severity.REMARK
    assert text in diagnosis.found


async def test_bar_says_what_a_phone_would_download(tmp_path):
    async def examine(name, **flags):
        found = await trio.to_thread.run_sync(check_mobile_data, ExaminedDevice(office.path(name), None, 0, flags))
        return [diagnosis.found.partition(":")[0] for diagnosis in found]

    office = await Office(tmp_path / "office").create("early bar")
    await edit_document(office.directory, ConfigEdit(phone_uplink="https://example.org/phones/"))
    await office.enrol("bar")
    await office.enrol("gateway", Role.GATEWAY)
    assert await examine("bar") == ["not metered"]
    assert await examine("bar", metered=True) == ["metered"]
    assert await examine("gateway") == await examine("early bar") == []
