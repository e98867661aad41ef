"""Authentication headers and signing secrets of webhooks, from addresses and mounted files."""

import time
from base64 import b64encode
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio
from standardwebhooks import Webhook

from gateway.backends.delivery import DeliveryStatus
from gateway.backends.secret import SECRET_FILE, format_secret
from gateway.backends.webhook import WebhookBackend
from gateway.upstreams.addresses import parse_upstreams
from gateway.upstreams.settlement import BadUpstream
from mesh.web.http import Response
from mesh.web.server import serve_client
from tests.support.backends.webhook import venue_config

SECRET = format_secret(bytes(range(32)))


def write(path, text, mode=0o600):
    path.write_bytes(text.encode("utf-8", "surrogateescape"))
    path.chmod(mode)


@asynccontextmanager
async def webhook(directory, user="", options="", respond=lambda request: Response(200, "text/plain", b"")):
    """Yield a function that sends a batch, and the requests received."""
    requests = []

    async def handle(request):
        requests.append(request)
        return respond(request)

    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        serve = partial(serve_client, handle=handle, refuse=None, body_bytes_max=1000)
        nursery.start_soon(trio.serve_listeners, serve, [listener])
        url = f"json+http://{user}127.0.0.1:{listener.socket.getsockname()[1]}/taps#{options}"
        backend = WebhookBackend(*parse_upstreams([url]), directory)
        yield lambda: backend.deliver(venue_config(), [], 0, time.time()), requests
        await backend.close()
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("user", "options", "text", "expected"),
    [
        ("ana:p%40ss@", "", "", f"Basic {b64encode(b'ana:p@ss').decode()}"),
        ("key@", "", "", f"Basic {b64encode(b'key:').decode()}"),
        ("ana@", "password_file=file", "\ufeffpä ss\r\n", f"Basic {b64encode('ana:pä ss'.encode()).decode()}"),
        ("", "token_file=$CREDENTIALS_DIRECTORY/file", "abc.def\n\n", "Bearer abc.def"),
        ("", "token_file=file", "Bearer abc", "Bearer abc"),
        ("", "headers_file=file", "X-Tenant: 7\r\nAuthorization: Token abc\r\n", "Token abc"),
    ],
)
async def test_authorization_header(tmp_path, monkeypatch, user, options, text, expected):
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    write(tmp_path / "file", text, 0o440)
    async with webhook(tmp_path, user, options) as (send, requests):
        assert (await send()).kind is DeliveryStatus.ACCEPTED
    assert requests[0].headers["authorization"] == expected


@pytest.mark.parametrize(("name", "options"), [(SECRET_FILE, ""), ("own", "secret_file=own")])
async def test_secret_is_rotated_as_kubernetes_does_it(tmp_path, name, options):
    (tmp_path / name).symlink_to("..data/secret")
    async with webhook(tmp_path, options=options) as (send, requests):
        assert "No such file" in (await send()).message
        for number, secret in enumerate([SECRET, format_secret(bytes(24))]):
            (tmp_path / f"..{number}").mkdir()
            write(tmp_path / f"..{number}" / "secret", f"\ufeff{secret}\r\n", 0o644)
            (tmp_path / "..new").symlink_to(f"..{number}")
            (tmp_path / "..new").replace(tmp_path / "..data")
            await send()
            Webhook(secret).verify(requests[number].body, dict(requests[number].headers))
            assert " " not in requests[number].headers["webhook-signature"]


@pytest.mark.parametrize(
    ("option", "text", "mode", "message"),
    [
        ("token_file", "", 0o600, "has 0 lines"),
        ("token_file", "hunter2\nx-evil: 1", 0o600, "has 2 lines"),
        ("token_file", "hunter2 é", 0o600, "invalid token"),
        ("token_file", "hunter2\udcff", 0o600, "not UTF-8"),
        ("token_file", "hunter2" * 3000, 0o600, "size limit"),
        ("token_file", "hunter2", 0o644, "chmod 600"),
        ("headers_file", "hunter2", 0o600, "header 1"),
        ("headers_file", "Content-Length: hunter2", 0o600, "sets itself"),
        ("secret_file", "whsec_hunter2é", 0o600, "invalid secret"),
    ],
    ids=lambda value: str(value)[:12],
)
async def test_bad_file_is_named_and_nothing_is_sent(tmp_path, option, text, mode, message):
    write(tmp_path / "file", text, mode)
    async with webhook(tmp_path, options=f"{option}=file") as (send, requests):
        response = await send()
    assert (response.kind, requests) == (DeliveryStatus.MISCONFIGURED, [])
    assert message in response.message and "/file" in response.message and "hunter2" not in response.message


@pytest.mark.parametrize(("user", "advice"), [("ana:hunter2@", "Check the credentials"), ("", "requires credentials")])
async def test_401_is_explained_without_the_credentials(tmp_path, user, advice):
    def refuse(request):
        quoted = f"no: {request.headers.get('authorization')} {user[4:-1]}".encode()
        return Response(401, "text/plain", quoted, headers={"www-authenticate": "Basic"})

    async with webhook(tmp_path, user, respond=refuse) as (send, _):
        message = (await send()).message
    assert advice in message and "hunter2" not in message and b64encode(b"ana:hunter2").decode() not in message


@pytest.mark.parametrize("content_type", ["text/html; charset=utf-8", "text/plain"])
@pytest.mark.parametrize(
    ("body", "is_html"),
    [
        (b"\n<!DOCTYPE html>", True),
        (b"\xef\xbb\xbf<HTML lang=en>", True),
        (b"<h1>Back soon</h1>", True),
        (b'<?xml version="1.0"?><!-- Sign in --><html>', True),
        (b"", False),
        (b"\r\n", False),
        (b"OK\n", False),
        (b"stored 3 events", False),
        (b'{"note": "<p>stored</p>"}', False),
        (b'<?xml version="1.0"?><processed>3</processed>', False),
    ],
)
async def test_web_page_is_recognised_by_its_body(tmp_path, content_type, body, is_html):
    async with webhook(tmp_path, respond=lambda request: Response(200, content_type, body)) as (send, _):
        assert (await send()).is_html == is_html


def test_credentials_are_no_part_of_the_identity():
    urls = ["json+https://shop.example/t?v=1", "json+https://ana:hunter2@shop.example/t?v=1#secret_file=/run/s"]
    plain, authenticated = (parse_upstreams([url])[0] for url in urls)
    assert (authenticated.key, str(authenticated)) == (plain.key, str(plain))
    assert "hunter2" not in repr(authenticated)
    with pytest.raises(BadUpstream, match="listed twice"):
        parse_upstreams(urls)
