"""The HTTP handlers of the public endpoint (docs/spec/phone-uplink.md). A reverse proxy provides HTTPS."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import Final

import trio

from gateway.phone_uplink.admission import PhoneAdmission, RateLimited, is_turned_on
from gateway.phone_uplink.rounds import GatewayRounds
from mesh.courier.rounds import ROUND_CONTENT_TYPE, ROUND_REQUEST_BYTES_MAX, RoundRequest, parse_round
from mesh.errors import PeerError
from mesh.payments.courier.passes import BadPass, issue_pass, verify_pass
from mesh.payments.service.program import Program
from mesh.payments.views.night.undelivered import is_in_service
from mesh.shell.system.output import Json
from mesh.values import replace
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import JSON, BodyRefused, Request, Response
from mesh.web.pages import error_response
from mesh.web.server import serve_client

WAIT_S: Final = 50.0
_WAIT_POLL_S: Final = 0.2
CHECK_WAIT_S: Final = 3.0
"""After this, a round leaves without its check's response, in time for a later round to fetch it."""
_CHECK_POLL_S: Final = 0.05
_CONNECTIONS_MAX: Final = 128
_BODY_BYTES_MAX: Final = {("GET", "/wait"): 0, ("POST", "/wait"): 64, ("POST", "/round"): ROUND_REQUEST_BYTES_MAX}
# Any origin will do, because the pass is not a cookie. Phones pay for each further header.
_HEADERS: Final = {"access-control-allow-origin": "*", "cache-control": "no-store"}
_PREFLIGHT_HEADERS: Final = {
    **_HEADERS,
    "access-control-allow-headers": "authorization",
    "access-control-max-age": "86400",
}


@dataclass(slots=True)
class _Connection:
    queued_s: float = 0.0
    """How long the current request waited in line before its body was read."""


class UplinkServer:
    """The public endpoint of one running gateway."""

    def __init__(self, program: Program, admission: PhoneAdmission) -> None:
        self._device = program.device
        self._admission = admission
        self._rounds = GatewayRounds(program)
        self._limit = ConnectionLimit(_CONNECTIONS_MAX)

    async def handle_connection(self, stream: trio.abc.Stream) -> None:
        connection = _Connection()
        await serve_client(
            stream,
            partial(self._respond, connection),
            _refuse,
            body_bytes_max=ROUND_REQUEST_BYTES_MAX,
            limit=self._limit,
            reserve=partial(self._admit, connection),
        )

    @asynccontextmanager
    async def _admit(self, connection: _Connection, request: Request, body_bytes: int) -> AsyncIterator[None]:
        """Check a request before its body is read.

        A request that is not charged to a device ends its connection, so the pacing of connections limits those.
        """
        if request.method == "OPTIONS":
            raise BodyRefused(Response(HTTPStatus.NO_CONTENT, "text/plain", b"", headers=_PREFLIGHT_HEADERS))
        if not is_turned_on(self._device):
            raise BodyRefused(_refuse(HTTPStatus.GONE, "the organiser has turned off delivery over mobile data"))
        serial = self._authenticate(request)
        bytes_max = _BODY_BYTES_MAX.get((request.method, request.path))
        if bytes_max is None:
            raise BodyRefused(_refuse(HTTPStatus.NOT_FOUND, "the phone uplink has no such route"))
        if body_bytes > bytes_max:
            raise BodyRefused(_refuse(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, f"the body exceeds {bytes_max} bytes"))
        try:
            with self._admission.admit(serial, request.path):
                connection.queued_s = await self._admission.pay_for_request(serial, body_bytes)
                yield
        except RateLimited as error:
            raise BodyRefused(_refuse(HTTPStatus.TOO_MANY_REQUESTS, str(error))) from error

    def _authenticate(self, request: Request) -> int:
        """Return the serial of the device that vouches for the request, or raise `BodyRefused`."""
        try:
            issuer = verify_pass(request.headers.get("authorization", "").removeprefix("Bearer "), self._device.root)
        except BadPass as error:
            raise BodyRefused(_refuse(HTTPStatus.UNAUTHORIZED, str(error))) from error
        with self._device.views.changing:
            if not is_in_service(self._device.views, issuer):
                reason = f"{issuer.name} is revoked or retired; open this page at another bar first"
                raise BodyRefused(_refuse(HTTPStatus.FORBIDDEN, reason))
        return issuer.serial

    async def _respond(self, connection: _Connection, request: Request) -> Response:
        if request.path == "/wait":
            return await self._wait(request.body.decode("latin-1"))
        try:
            return await self._run_round(self._authenticate(request), request.body, connection.queued_s)
        except RateLimited:
            raise  # `_admit` responds with 429.
        except PeerError as error:
            return _refuse(HTTPStatus.BAD_REQUEST, str(error))

    async def _wait(self, known_state: str) -> Response:
        with trio.move_on_after(WAIT_S):
            while self._rounds.current_state(known_state) == known_state:  # noqa: ASYNC110  (no change is signalled)
                await trio.sleep(_WAIT_POLL_S)
        state = self._rounds.current_state(known_state)
        fields = self._describe() | {"venue": self._device.root.venue_id.hex(), "state": state}
        return Response(HTTPStatus.OK, JSON, json.dumps(fields).encode("ascii"), headers=_HEADERS)

    async def _run_round(self, serial: int, body: bytes, queued_s: float) -> Response:
        async with self._admission.turn(serial) as first_wait_s:
            queued_s += first_wait_s
            request = await trio.to_thread.run_sync(parse_round, body)
            received = await self._rounds.receive_round(request)
            if not (request.challenge and self._describe()["forwards"] and self._rounds.awaits_check(request)):
                return await self._finish_round(request, received, queued_s)
        # The ledger responds sooner than the phone could poll and make another round. Other phones go on meanwhile.
        queued_s += await self._wait_for_check(request)
        async with self._admission.turn(serial) as second_wait_s:
            return await self._finish_round(request, received, queued_s + second_wait_s)

    async def _wait_for_check(self, request: RoundRequest) -> float:
        """Wait briefly for the response to a round's online check, and return the seconds that took."""
        started_s = trio.current_time()
        with trio.move_on_after(CHECK_WAIT_S):
            while self._rounds.awaits_check(request):  # noqa: ASYNC110  (no change is signalled)
                await trio.sleep(_CHECK_POLL_S)
        return trio.current_time() - started_s

    async def _finish_round(self, request: RoundRequest, received: dict[str, Json], queued_s: float) -> Response:
        fields = self._describe() | received | {"queued_ms": round(1000 * queued_s)}
        if request.challenge and fields["forwards"]:
            fields["proof"] = issue_pass(self._device.identity, request.challenge)
        body = await self._rounds.finish_round(request, fields)
        return Response(HTTPStatus.OK, ROUND_CONTENT_TYPE, body, headers=_HEADERS)

    def _describe(self) -> dict[str, Json]:
        device = self._device
        return {"place": device.certificate.name, "forwards": not device.site.needs_relay(trio.current_time())}


def _refuse(status: int, reason: str) -> Response:
    challenge = {"www-authenticate": "Bearer"} if status == HTTPStatus.UNAUTHORIZED else {}
    return replace(error_response(status, reason), headers=_HEADERS | challenge)
