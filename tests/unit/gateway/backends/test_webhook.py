"""Webhook address validation, and certificate verification against the system's trust store."""

from __future__ import annotations

import ipaddress
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from gateway.backends.delivery import BackendResponse, DeliveryStatus
from gateway.backends.webhook import WebhookBackend
from gateway.upstreams.addresses import WebAddress, parse_upstreams
from gateway.upstreams.settlement import BadUpstream
from mesh.core.currency import currency_of
from mesh.views.config.document import VenueConfig

YEAR = timedelta(days=365)


def write_certificate(path: Path, *, host: str = "127.0.0.1", begins: timedelta = -YEAR) -> None:
    """Self-signed, with its key in the same file."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "shop")])
    now = datetime.now(UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now + begins)
        .not_valid_after(now + begins + 2 * YEAR)
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(host))]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    secret = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    path.write_bytes(certificate.public_bytes(serialization.Encoding.PEM) + secret)


def venue_config() -> VenueConfig:
    config = VenueConfig.__new__(VenueConfig)
    object.__setattr__(config, "name", "Riverside")
    object.__setattr__(config, "currency", currency_of("EUR"))
    return config


async def deliver(certificate: Path, directory: Path) -> BackendResponse:
    """Deliver to a backend that presents this certificate, and return the result."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(certificate)

    async def serve(socket: trio.SocketStream) -> None:
        stream = trio.SSLStream(socket, context, server_side=True, https_compatible=True)
        try:
            await stream.receive_some()
            await stream.send_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n")
        except trio.BrokenResourceError:
            pass  # Expected when the client rejects the certificate.
        await trio.aclose_forcefully(stream)

    async with trio.open_nursery() as nursery:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, serve, listeners)
        (address,) = parse_upstreams([f"json+https://127.0.0.1:{listeners[0].socket.getsockname()[1]}"])
        assert isinstance(address, WebAddress)
        backend = WebhookBackend(address, directory)
        response = await backend.deliver(venue_config(), [], 0, 0.0)
        await backend.close()
        nursery.cancel_scope.cancel()
    return response


async def test_certificate_that_the_system_trusts_is_accepted(tmp_path, monkeypatch):
    certificate = tmp_path / "shop.pem"
    write_certificate(certificate)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    assert (await deliver(certificate, tmp_path)).kind is DeliveryStatus.ACCEPTED


@pytest.mark.parametrize(
    ("host", "begins", "is_trusted", "message"),
    [
        ("127.0.0.1", -YEAR, False, "update-ca-certificates"),
        ("127.0.0.1", YEAR, True, "check this device's clock"),
        ("127.0.0.1", -3 * YEAR, True, "expired"),
        ("192.0.2.7", -YEAR, True, "127.0.0.1"),
    ],
)
async def test_certificate_that_is_not_accepted_is_explained(tmp_path, monkeypatch, host, begins, is_trusted, message):
    certificate = tmp_path / "shop.pem"
    write_certificate(certificate, host=host, begins=begins)
    if is_trusted:
        monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    response = await deliver(certificate, tmp_path)
    assert response.kind is DeliveryStatus.DISCONNECTED
    assert "its certificate is not accepted here" in response.message and message in response.message


@pytest.mark.parametrize(
    "url",
    [
        "json+http://shop.example/taps",
        "json+http://192.0.2.7/taps",
        "json+https://user:password@shop.example/taps#token_file=token",
        "json+https://user:password@shop.example/taps#password_file=password",
        "json+https://shop.example/taps#password_file=password",
        "json+https://shop.example/taps#token_file=",
        "json+https://shop.example/taps#token_file=a&token_file=b",
        "json+https://shop.example/taps#here",
        "json+https://",
        "json+https://shop.example:99999/",
        "json+ftp://shop.example/",
        "https://shop.example/taps",
        "https://shop.example",
        "mysql://shop.example/taps",
        "shop.example",
        "",
    ],
)
def test_invalid_address_is_rejected(url):
    with pytest.raises(BadUpstream):
        parse_upstreams([url])


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("json+https://shop.example/taps?key=hunter2", "json+https://shop.example/taps"),
        ("json+http://[::1]:8099", "json+http://[::1]:8099/"),
        (
            "postgresql://taps:hunter2@db.example:5433/shop?sslmode=verify-full",
            "postgresql://taps@db.example:5433/shop",
        ),
        ("postgres://db.example/shop", "postgresql://db.example/shop"),
        ("https://192.0.2.20:7443", "https://192.0.2.20:7443"),
    ],
)
def test_displayed_address_omits_secrets(url, shown):
    (address,) = parse_upstreams([url, url])
    assert str(address) == shown
