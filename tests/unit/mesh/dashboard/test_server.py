"""Access control of the dashboard's server, over real connections."""

import json
import ssl
import threading
from contextlib import closing
from http.client import HTTPConnection, HTTPSConnection
from urllib.parse import urlsplit

import pytest

from mesh.dashboard.server import CERTIFICATE_FILE, FILES, TOKEN_FILE, open_endpoint
from mesh.errors import LocalError
from mesh.shell.net.network import Endpoint
from tests.support.deadline import DEADLINE_S
from tests.support.night.reports import serving, troubled_night


def request(endpoint, path, method="GET", **headers):
    with closing(HTTPConnection(urlsplit(endpoint.url).netloc, timeout=DEADLINE_S)) as connection:
        connection.request(method, path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read(), response.headers


def test_the_report_needs_the_token_and_nothing_is_read_without_it(tmp_path):
    reads = []
    with serving(tmp_path, lambda: reads.append(1)) as endpoint:
        for value in ("", "Bearer ", "Bearer wrong", "Bearer \xe9", endpoint.token):
            assert request(endpoint, "/report", authorization=value)[0] == 403
        assert request(endpoint, f"/report?token={endpoint.token}")[0] == 403
        for path in FILES:
            status, body, headers = request(endpoint, path)
            assert status == 200 and endpoint.token.encode() not in body and b"://" not in body
            assert headers["content-security-policy"].startswith("default-src 'none'")
            assert headers["referrer-policy"] == "no-referrer"
    assert not reads


def test_other_hosts_methods_and_paths_are_refused(tmp_path):
    with serving(tmp_path, troubled_night) as endpoint:
        token = {"authorization": f"Bearer {endpoint.token}"}
        for host, status in {"rebound.example": 421, "[": 421, "": 421, "localhost:8000": 200, "[::1]:1": 200}.items():
            assert request(endpoint, "/report", host=host, **token)[0] == status
        assert request(endpoint, "/report", "POST", **token)[0] == 405
        assert request(endpoint, f"/{TOKEN_FILE}", **token)[0] == 404


def test_the_server_answers_during_a_read(tmp_path):
    reading, release = threading.Event(), threading.Event()

    def read():
        reading.set()
        release.wait()
        return troubled_night()

    with serving(tmp_path, read) as endpoint:
        for _ in range(2):
            status, body, _ = request(endpoint, "/report", authorization=f"Bearer {endpoint.token}")
            assert (status, json.loads(body)) == (200, {"error": None, "report": None})
            assert reading.wait(DEADLINE_S)
        release.set()


def test_the_token_is_private_and_survives_a_restart(tmp_path):
    with serving(tmp_path, troubled_night) as first, serving(tmp_path, troubled_night) as second:
        assert first.token == second.token == (tmp_path / TOKEN_FILE).read_text()
    assert (tmp_path / TOKEN_FILE).stat().st_mode & 0o077 == 0


async def test_an_empty_token_file_is_refused(tmp_path):
    (tmp_path / TOKEN_FILE).touch(0o600)
    with pytest.raises(LocalError, match="is empty"):
        await open_endpoint(tmp_path, Endpoint("127.0.0.1", 0), print)


def test_an_address_that_is_not_known_to_be_loopback_gets_tls(tmp_path):
    # "127.1" binds loopback, but is treated as any other host name.
    with serving(tmp_path, troubled_night, Endpoint("127.1", 0)) as endpoint:
        context = ssl.create_default_context(cafile=tmp_path / CERTIFICATE_FILE)
        context.check_hostname = False
        url = urlsplit(endpoint.url)
        with closing(HTTPSConnection(url.netloc, timeout=DEADLINE_S, context=context)) as connection:
            connection.request("GET", "/")
            assert (url.scheme, connection.getresponse().status) == ("https", 200)
