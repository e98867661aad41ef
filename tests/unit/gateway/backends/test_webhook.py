"""Webhook address validation, and certificate verification against the system's trust store."""

import ssl
from pathlib import Path

import pytest
import trio

from gateway.backends.delivery import BackendResponse, DeliveryStatus
from gateway.backends.webhook import WebhookBackend
from gateway.upstreams.addresses import WebAddress, parse_upstreams
from gateway.upstreams.settlement import BadUpstream
from tests.support.backends.webhook import YEAR, venue_config, write_certificate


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
    assert "its certificate is not trusted" in response.message and message in response.message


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
