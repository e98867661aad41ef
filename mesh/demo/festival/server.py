"""Serves the festival's page on loopback, and replaces the festival when the visitor starts again.

As in the office, requests must come from the page's own origin, and everything but its files needs the access token.
"""

import json
from collections.abc import Awaitable, Callable
from functools import partial
from http import HTTPStatus
from typing import Final, NoReturn

import trio

from mesh.demo.event import LOOPBACK, RIVERSIDE, EventProfile
from mesh.demo.festival.controls import execute, export_proof
from mesh.demo.festival.festival import Festival, open_festival
from mesh.demo.festival.tray import NotPossible
from mesh.demo.festival.view import View
from mesh.demo.relay import listen
from mesh.demo.stage import Stage
from mesh.errors import TapmeshError
from mesh.limits import DASHBOARD_CONNECTIONS_MAX
from mesh.values import replace
from mesh.web.access import is_same_token, new_token
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import JSON, Request, Response
from mesh.web.origin import is_own_host, is_same_origin
from mesh.web.pages import PAGE_HEADERS, SHARED_FILES, error_response, load_files
from mesh.web.server import serve_client

_COMMAND_BYTES_MAX: Final = 256
_SCRIPTS: Final = ("page.js", "api.js", "dom.js", "guide.js", "site.js", "diagram.js", "ledger.js", "practice.js")
_FILES: Final = {"/": "page.html"} | {f"/{name}": name for name in ("page.css", *_SCRIPTS)}
_HEADERS: Final = {
    **PAGE_HEADERS,
    "content-security-policy": f"{PAGE_HEADERS['content-security-policy']}; frame-src http://{LOOPBACK}:*",
    "referrer-policy": "same-origin",  # With "no-referrer", browsers send "Origin: null".
    "cross-origin-opener-policy": "same-origin",
}
_STARTING: Final = "The festival is starting."


class FestivalServer:
    def __init__(
        self, seed: int, stage: Stage, *, is_scripted: bool = False, profile: EventProfile = RIVERSIDE
    ) -> None:
        self._open = partial(open_festival, seed, stage, is_scripted=is_scripted, profile=profile)
        self._token = new_token()
        self._files = load_files(__package__, _FILES) | load_files("mesh.web", SHARED_FILES)
        self._restart = trio.Event()
        self._view: View | None = None
        self.festival: Festival | None = None
        """None while it is starting."""
        self.on_ready: Callable[[Festival], None] = lambda festival: None
        """Is told of each festival, because starting again changes its programs' addresses."""

    async def run(self, *, task_status: trio.TaskStatus[str] = trio.TASK_STATUS_IGNORED) -> NoReturn:
        """Serve until cancelled. Reports the page's address once the first festival is ready."""
        limit = ConnectionLimit(DASHBOARD_CONNECTIONS_MAX)
        serve = partial(
            serve_client, handle=self._respond, refuse=error_response, body_bytes_max=_COMMAND_BYTES_MAX, limit=limit
        )
        async with trio.open_nursery() as nursery:
            port = await listen(nursery, serve)
            while True:
                async with self._open(port) as festival:
                    self.festival, self._view, self._restart = festival, View(festival), trio.Event()
                    self.on_ready(festival)
                    task_status.started(f"http://{LOOPBACK}:{port}/#{self._token}")
                    task_status = trio.TASK_STATUS_IGNORED
                    await self._restart.wait()
        raise AssertionError("only cancellation ends the loop")

    async def _respond(self, request: Request) -> Response:
        if not is_own_host(request):
            return error_response(HTTPStatus.MISDIRECTED_REQUEST, f"open the festival at {LOOPBACK}")
        if not is_same_origin(request):
            return error_response(HTTPStatus.FORBIDDEN, "this request came from another site. Nothing was changed")
        if request.method == "GET" and request.path in self._files:
            return replace(self._files[request.path], headers=_HEADERS)
        if not is_same_token(request.headers.get("authorization", ""), f"Bearer {self._token}"):
            return _refusal(HTTPStatus.FORBIDDEN, "Open the whole address that 'tapmesh demo' printed.")
        if self.festival is None or self._view is None:
            return _refusal(HTTPStatus.SERVICE_UNAVAILABLE, _STARTING)
        return await self._route(request, self.festival, self._view)

    async def _route(self, request: Request, festival: Festival, view: View) -> Response:
        match request.method, request.path:
            case "GET", "/state":
                return _json(view.describe())
            case "GET", "/proof":
                return await _run_in(festival, partial(export_proof, festival, request.query.get("case", "")))
            case "POST", _ if festival.is_scripted:
                return _refusal(HTTPStatus.CONFLICT, "A script is playing. To play yourself, use --play.")
            case "POST", "/control":
                return await _run_in(festival, lambda: execute(festival, _parse(request.body)))
            case "POST", "/restart":
                self.festival = self._view = None
                self._restart.set()
                return _json(None)
            case _:
                return _refusal(HTTPStatus.NOT_FOUND, "There is no such page.")


async def _run_in(festival: Festival, work: Callable[[], Awaitable[object]]) -> Response:
    """Run `work` among the festival's tasks, so that it ends with the festival and not with the request."""
    response, finished = _refusal(HTTPStatus.SERVICE_UNAVAILABLE, _STARTING), trio.Event()

    async def run() -> None:
        nonlocal response
        try:
            response = _json(await work())
        except TapmeshError as error:
            response = _refusal(HTTPStatus.CONFLICT, str(error))
        finally:
            finished.set()

    festival.tasks.start_soon(run)
    await finished.wait()
    return response


def _parse(body: bytes) -> object:
    try:
        return json.loads(body)
    except ValueError as error:
        raise NotPossible("The command is not valid JSON.") from error


def _json(content: object, status: int = HTTPStatus.OK) -> Response:
    return Response(status, JSON, json.dumps(content).encode(), headers=PAGE_HEADERS)


def _refusal(status: int, reason: str) -> Response:
    return _json({"error": reason}, status)
