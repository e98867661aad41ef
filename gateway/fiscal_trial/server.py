"""HTTP server of the mock fiscal API, with fault injection and an adjustable clock."""

import json
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

import trio

from gateway.fiscal_trial.faults import HELP, ApiFault, ApiFaultKind, parse_clock_offset, parse_fault, parse_refusal
from gateway.fiscal_trial.journal import format_report, report
from gateway.fiscal_trial.request_validation import VERSION
from gateway.fiscal_trial.resources import set_system_mode
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.state import TrialState
from gateway.fiscal_trial.wire import TrialRequest, TrialResponse, error_response
from mesh.shell.system.output import Output
from mesh.values import replace
from mesh.web import http
from mesh.web.server import serve_client

BODY_BYTES_MAX: Final = 4 * 1024 * 1024
"""About six times the size of a receipt with 1,000 lines."""
_INJECTED: Final = "fault injected by the trial server"
_COMMAND_HELP: Final = {
    "always TROUBLE": "injects the fault into every request, until you type 'well'",
    "refuse-containing TEXT": "answers 400 to every record whose body contains TEXT, until you type 'well'",
    "reject-containing TEXT": "stores every such record as REJECTED instead, and answers 200",
    "well": "stops injecting faults",
    "mode MODE [SYSTEM]": "sets the mode of one or all systems; unless it is OPERATIVE, records get 405",
    "clock +23h": "moves the clock; also -5m, a time with a UTC offset, or now",
    "set NAME VALUE": "overrides an undocumented behaviour, for example set replay_base64 url",
    "journal": "shows the stored records, and whether every chain is unbroken",
}


class BreakableStream(trio.abc.Stream):
    """A stream that disconnects after sending `bytes_left` more bytes, if that is set."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self.bytes_left: int | None = None

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        if self.bytes_left is None:
            await self._stream.send_all(data)
            return
        allowed = bytes(data[: self.bytes_left])
        self.bytes_left -= len(allowed)
        if allowed:
            await self._stream.send_all(allowed)
        if not self.bytes_left:
            await self.aclose()
            raise trio.BrokenResourceError("injected disconnect")

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        if self.bytes_left is not None:
            return b""  # The response was shorter than the limit, so disconnect after it.
        return bytes(await self._stream.receive_some(max_bytes))

    async def aclose(self) -> None:
        await self._stream.aclose()


class FiscalTrial:
    """The running mock server: API state, pending fault and clock offset."""

    def __init__(self, output: Output, state: TrialState, clock_offset: timedelta, journal: Path | None) -> None:
        self._output = output
        self._state = state
        self._clock_offset = clock_offset
        self._journal = journal
        self._fault: ApiFault | None = None
        self._running: set[str] = set()
        """Idempotency keys of the requests in progress."""

    async def serve(self, stream: trio.abc.Stream) -> None:
        """Serve one connection until it closes."""
        connection = BreakableStream(stream)

        async def handle(request: http.Request) -> http.Response:
            headers = dict(request.headers)
            parsed = TrialRequest(request.method, request.path, headers, request.body, dict(request.query))
            return _response(await self._respond(connection, parsed))

        await serve_client(connection, handle, _unreadable, body_bytes_max=BODY_BYTES_MAX)

    async def _respond(self, connection: BreakableStream, request: TrialRequest) -> TrialResponse:
        fault = self._next_fault(request)
        match fault:
            case ApiFault(ApiFaultKind.REFUSE, status):
                response = error_response(status, _INJECTED)
            case ApiFault(ApiFaultKind.BUSY, seconds):
                response = error_response(429, _INJECTED, seconds)
            case ApiFault(ApiFaultKind.DOWN, seconds):
                response = error_response(503, _INJECTED, seconds)
            case ApiFault(ApiFaultKind.DROP_BEFORE):
                connection.bytes_left = 0
                response = error_response(503, "request dropped; this response is never sent")
            case _:
                response = await self._process(connection, request, fault)
        self._log_exchange(request, response, fault)
        return response

    async def _process(
        self, connection: BreakableStream, request: TrialRequest, fault: ApiFault | None
    ) -> TrialResponse:
        """Handle a request after any injected delay. Concurrent requests with the same key get a 409 meanwhile."""
        key = request.headers.get("x-idempotency-key", "")
        is_running = key != "" and key in self._running
        if fault and fault.kind in {ApiFaultKind.SLOW, ApiFaultKind.STALL} and not is_running:
            self._running.add(key)
            self._output.emit("waits", None, key=key)
            try:
                if fault.kind is ApiFaultKind.SLOW:
                    await trio.sleep(fault.number / 1000)
                else:
                    with suppress(trio.BrokenResourceError):
                        while await connection.receive_some():
                            pass
                    connection.bytes_left = 0
            finally:
                self._running.discard(key)
        if fault and fault.kind is ApiFaultKind.DROP:
            connection.bytes_left = fault.number
        rejects_record = fault is not None and fault.kind is ApiFaultKind.MEANS_NO
        response, self._state = handle_request(
            self._state, request, TrialContext(self._now(), is_running, rejects_record)
        )
        return response

    def _next_fault(self, request: TrialRequest) -> ApiFault | None:
        fault = self._fault
        if fault and fault.kind is ApiFaultKind.MEANS_NO and (request.method, request.path) != ("POST", "/records"):
            return None
        if fault and not fault.is_persistent:
            self._fault = None
        return fault

    def _now(self) -> datetime:
        return datetime.now(UTC) + self._clock_offset

    def _log_exchange(self, request: TrialRequest, response: TrialResponse, fault: ApiFault | None) -> None:
        content = response.body.get("content", {})
        detail = content.get("message") or content.get("state") or ""
        operation = content.get("type", "") if request.path.startswith("/records") else ""
        text = " ".join(
            word for word in (request.method, request.path, str(response.status), operation, detail) if word
        )
        kind = fault.kind.value if fault else ""
        self._output.emit(
            "answered",
            f"{text} ({kind})" if kind else text,
            method=request.method,
            path=request.path,
            status=response.status,
            message=content.get("message", ""),
            trouble=kind,
        )
        if self._journal and request.method == "POST" and request.path == "/records":
            self._append_to_journal(self._journal, request, response)

    def _append_to_journal(self, journal: Path, request: TrialRequest, response: TrialResponse) -> None:
        """Append the exchange as a JSON line, omitting the bearer token."""
        headers = {name: value for name, value in request.headers.items() if name.startswith("x-")}
        sent = request.body.decode("utf-8", "replace")
        entry = {"at": self._now().isoformat(), "headers": headers, "sent": sent, "status": response.status}
        with journal.open("a", encoding="utf-8") as file:
            file.write(json.dumps({**entry, "answer": response.body}, ensure_ascii=False) + "\n")

    def run_command(self, command_line: str) -> None:
        """Execute a console command, or print help if it is unknown."""
        command, _, rest = command_line.partition(" ")
        try:
            match command:
                case "well":
                    self._fault, self._state = None, replace(self._state, refusals=())
                    self._output.emit("does", "no faults from now on", trouble="")
                case "clock":
                    self._clock_offset = parse_clock_offset(rest, datetime.now(UTC), self._clock_offset)
                    now = self._now().isoformat(timespec="seconds")
                    self._output.emit("clock", f"it is {now}", now=now)
                case "set":
                    name, _, value = rest.partition(" ")
                    self.change_setting(name, value)
                case "mode":
                    mode, _, system = rest.partition(" ")
                    self._state = set_system_mode(self._state, mode, system)
                    self._output.emit("mode", f"{system or 'every system'} is {mode}", mode=mode, system=system)
                case "journal":
                    self._output.emit("journal", format_report(self._state), systems=report(self._state))
                case _ if refusal := parse_refusal(command_line):
                    self._state = replace(self._state, refusals=(*self._state.refusals, refusal))
                    self._output.emit("does", f"for all records: {command_line}", trouble=command_line)
                case _ if fault := parse_fault(command_line):
                    self._fault = fault
                    when = "for all requests" if fault.is_persistent else "for the next request"
                    self._output.emit("does", f"{when}: {command_line.removeprefix('always ')}", trouble=command_line)
                case _:
                    lines = "".join(f"\n  {line:<24}{meaning}" for line, meaning in (HELP | _COMMAND_HELP).items())
                    self._output.emit("help", f"type one of these:{lines}")
        except ValueError as error:
            self._output.emit("misunderstood", str(error), why=str(error))

    def change_setting(self, name: str, value: str) -> None:
        """Change a setting. Raise `ValueError` for an unknown name or invalid value."""
        self._state = replace(self._state, settings=self._state.settings.with_value(name, value))
        self._output.emit("set", f"{name} is {value} from now on", name=name, value=value)


def _response(response: TrialResponse) -> http.Response:
    headers: dict[str, str] = {**response.headers, "x-api-version": VERSION, "x-trace-identifier": str(uuid4())}
    return http.Response(response.status, http.JSON, _json(response.body), headers=headers)


def _unreadable(_status: int, reason: str) -> http.Response:
    """Respond to malformed HTTP. The API documents no status more specific than 400."""
    return _response(error_response(400, reason))


def _json(body: Any) -> bytes:
    return json.dumps(body, ensure_ascii=False).encode("utf-8")
