"""The dashboard's HTTP server. It answers GET only, and never waits for a report.

The static files hold no data and are open. `/report` needs the token, as ``Authorization: Bearer TOKEN``. `Host` must
be a name that the server was started with, or an IP address, which defeats DNS rebinding. Its port may differ, as it
does through an SSH tunnel.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final

import trio

from mesh.dashboard.feed import ReportFeed
from mesh.limits import DASHBOARD_CONNECTIONS_MAX
from mesh.shell.net.network import Endpoint
from mesh.shell.system.output import Json
from mesh.web.access import is_same_token, load_or_create_token
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import JSON, Request, Response
from mesh.web.pages import PAGE_HEADERS, SHARED_FILES, error_response, load_files
from mesh.web.server import serve_client
from mesh.web.site import Site, open_site, parse_ip
from mesh.web.tls import self_signed_context

TOKEN_FILE: Final = "dashboard.token"
TOKEN_MEANING: Final = "the dashboard's access token"
CERTIFICATE_FILE: Final = "dashboard.pem"
REPORT_PATH: Final = "/report"
FILES: Final = {"/": "dashboard.html", "/dashboard.css": "dashboard.css", "/dashboard.js": "dashboard.js"}


@dataclass(frozen=True, slots=True)
class DashboardEndpoint(Site):
    token: str

    @property
    def is_loopback(self) -> bool:
        return self.url.startswith("http:")


async def open_endpoint(directory: Path, listen: Endpoint, report: Callable[[str], None]) -> DashboardEndpoint:
    """Listen, with TLS unless on loopback. `report` is told if the address does not exist yet."""
    token = load_or_create_token(directory / TOKEN_FILE, TOKEN_MEANING)
    is_loopback = listen.host.lower() == "localhost" or ((ip := parse_ip(listen.host)) is not None and ip.is_loopback)
    tls = partial(self_signed_context, directory / CERTIFICATE_FILE, name="tapmesh dashboard")
    site = await open_site(listen, "--listen", report, None if is_loopback else tls)
    return DashboardEndpoint(site.listeners, site.url, site.host_names, token)


class DashboardServer:
    def __init__(self, endpoint: DashboardEndpoint, feed: ReportFeed) -> None:
        self._endpoint, self._feed = endpoint, feed
        self._files = load_files(__package__, FILES) | load_files("mesh.web", SHARED_FILES)

    async def run(self) -> None:
        """Serve until cancelled."""
        limit = ConnectionLimit(DASHBOARD_CONNECTIONS_MAX)
        serve = partial(serve_client, handle=self._respond, refuse=error_response, body_bytes_max=0, limit=limit)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._feed.run)
            await trio.serve_listeners(serve, list(self._endpoint.listeners))

    async def _respond(self, request: Request) -> Response:
        if not self._endpoint.accepts_host(request.headers.get("host", "")):
            return error_response(HTTPStatus.MISDIRECTED_REQUEST, "open the dashboard by its IP address")
        if request.method != "GET":
            return error_response(HTTPStatus.METHOD_NOT_ALLOWED, "the dashboard is read-only")
        if request.path != REPORT_PATH:
            return self._files.get(request.path) or error_response(HTTPStatus.NOT_FOUND, "there is no such page")
        if not is_same_token(request.headers.get("authorization", ""), f"Bearer {self._endpoint.token}"):
            return error_response(HTTPStatus.FORBIDDEN, "the access token is missing or wrong")
        self._feed.request()
        body = json.dumps({"error": self._feed.error, "report": self._describe_report(request.query.get("have"))})
        return Response(HTTPStatus.OK, JSON, body.encode("ascii"), headers=PAGE_HEADERS)

    def _describe_report(self, known_version: str | None) -> Json:
        """Send ages rather than times, so that the browser's clock does not matter."""
        report = self._feed.latest
        if report is None:
            return None
        return {
            "version": report.version,
            "verdict": report.verdict,
            "html": None if report.version == known_version else report.html,
            "age_s": trio.current_time() - report.read_at,
            "overdue_s": report.overdue_s,
            "newest_age_s": report.newest_age_s,
        }
