"""The sockets around the rules: one connection after another, with the trouble that was asked for."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

import trio

from gateway.fiscal_trial.clock import parse_clock_offset
from gateway.fiscal_trial.faults import HELP, ApiFault, ApiFaultKind, parse_fault
from gateway.fiscal_trial.journal import format_report, report
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.state import TrialState
from gateway.fiscal_trial.wire import TrialRequest, TrialResponse, error_response
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.system.output import Output
from mesh.web import http

BODY_BYTES_MAX: Final = 4 * 1024 * 1024
"""A receipt of 1,000 lines takes about a sixth of it."""
_INJECTED: Final = "as this trial server was told to answer"
_COMMAND_HELP: Final = {
    "always TROUBLE": "the same for all requests, until you type well",
    "well": "no trouble any more",
    "clock +23h": "moves the clock; also -5m, a time with its zone, or now",
    "set NAME VALUE": "answers one of the open questions differently, for example set replay_base64 url",
    "journal": "what is held, and whether every chain is unbroken",
}


class BreakableStream(trio.abc.Stream):
    """A connection that can be told to break after so many more bytes."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self.bytes_left: int | None = None

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        if self.bytes_left is None:
            await self._stream.send_all(data)
            return
        passing = bytes(data[: self.bytes_left])
        self.bytes_left -= len(passing)
        if passing:
            await self._stream.send_all(passing)
        if not self.bytes_left:
            await self.aclose()
            raise trio.BrokenResourceError("dropped, as was asked for")

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        if self.bytes_left is not None:
            return b""  # The answer was shorter than that: the line ends behind it.
        return bytes(await self._stream.receive_some(max_bytes))

    async def aclose(self) -> None:
        await self._stream.aclose()


class FiscalTrial:
    """The state of the rules, the trouble that comes next, and the clock."""

    def __init__(self, output: Output, state: TrialState, ahead: timedelta, journal: Path | None) -> None:
        self._output = output
        self._state = state
        self._ahead = ahead
        self._journal = journal
        self._trouble: ApiFault | None = None
        self._running: set[str] = set()
        """Idempotency keys of requests that wait for their answer."""

    async def serve(self, stream: trio.abc.Stream) -> None:
        """One connection, to its end."""
        line = BreakableStream(stream)

        async def handle(request: http.Request) -> http.Response:
            headers = dict(request.headers)
            asked = TrialRequest(request.method, request.path, headers, request.body, dict(request.query))
            return _response(await self._respond(line, asked))

        async with stream:
            with ConnectionGuard():
                await http.serve_connection(line, handle, _unreadable, body_bytes_max=BODY_BYTES_MAX)

    async def _respond(self, line: BreakableStream, request: TrialRequest) -> TrialResponse:
        trouble = self._next_fault(request)
        match trouble:
            case ApiFault(ApiFaultKind.REFUSE, status):
                given = error_response(status, _INJECTED)
            case ApiFault(ApiFaultKind.BUSY, seconds):
                given = error_response(429, _INJECTED, seconds)
            case ApiFault(ApiFaultKind.DOWN, seconds):
                given = error_response(503, _INJECTED, seconds)
            case ApiFault(ApiFaultKind.DROP_BEFORE):
                line.bytes_left = 0
                given = error_response(503, "nothing was done, and this is never sent")
            case _:
                given = await self._process(line, request, trouble)
        self._log_exchange(request, given, trouble)
        return given

    async def _process(self, line: BreakableStream, request: TrialRequest, trouble: ApiFault | None) -> TrialResponse:
        """What the rules say to it, now or after a while. The same key on another line is told that this one runs."""
        key = request.headers.get("x-idempotency-key", "")
        is_running = key != "" and key in self._running
        if trouble and trouble.kind in {ApiFaultKind.SLOW, ApiFaultKind.STALL} and not is_running:
            self._running.add(key)
            self._output.emit("waits", None, key=key)
            try:
                if trouble.kind is ApiFaultKind.SLOW:
                    await trio.sleep(trouble.number / 1000)
                else:
                    with suppress(trio.BrokenResourceError):
                        while await line.receive_some():
                            pass
                    line.bytes_left = 0
            finally:
                self._running.discard(key)
        if trouble and trouble.kind is ApiFaultKind.DROP:
            line.bytes_left = trouble.number
        means_no = trouble is not None and trouble.kind is ApiFaultKind.MEANS_NO
        given, self._state = handle_request(self._state, request, TrialContext(self._now(), is_running, means_no))
        return given

    def _next_fault(self, request: TrialRequest) -> ApiFault | None:
        trouble = self._trouble
        if trouble and trouble.kind is ApiFaultKind.MEANS_NO and (request.method, request.path) != ("POST", "/records"):
            return None
        if trouble and not trouble.is_persistent:
            self._trouble = None
        return trouble

    def _now(self) -> datetime:
        return datetime.now(UTC) + self._ahead

    def _log_exchange(self, request: TrialRequest, given: TrialResponse, trouble: ApiFault | None) -> None:
        content = given.body.get("content", {})
        said = content.get("message") or content.get("state") or ""
        what = content.get("operation", {}).get("type", "")
        text = " ".join(word for word in (request.method, request.path, str(given.status), what, said) if word)
        kind = trouble.kind.value if trouble else ""
        self._output.emit(
            "answered",
            f"{text} ({kind})" if kind else text,
            method=request.method,
            path=request.path,
            status=given.status,
            message=content.get("message", ""),
            trouble=kind,
        )
        if self._journal and request.method == "POST" and request.path == "/records":
            self._append_to_journal(self._journal, request, given)

    def _append_to_journal(self, journal: Path, request: TrialRequest, given: TrialResponse) -> None:
        """One line of JSON for each record that was sent, with its headers, but never with a token."""
        headers = {name: value for name, value in request.headers.items() if name.startswith("x-")}
        sent = request.body.decode("utf-8", "replace")
        entry = {"at": self._now().isoformat(), "headers": headers, "sent": sent, "status": given.status}
        with journal.open("a", encoding="utf-8") as file:
            file.write(json.dumps({**entry, "answer": given.body}, ensure_ascii=False) + "\n")

    def run_command(self, typed: str) -> None:
        """Do what was typed, or say what can be typed."""
        command, _, rest = typed.partition(" ")
        try:
            match command:
                case "well":
                    self._trouble = None
                    self._output.emit("does", "no trouble from now on", trouble="")
                case "clock":
                    self._ahead = parse_clock_offset(rest, datetime.now(UTC), self._ahead)
                    now = self._now().isoformat(timespec="seconds")
                    self._output.emit("clock", f"it is {now}", now=now)
                case "set":
                    name, _, value = rest.partition(" ")
                    self.change_setting(name, value)
                case "journal":
                    self._output.emit("journal", format_report(self._state), systems=report(self._state))
                case _ if trouble := parse_fault(typed):
                    self._trouble = trouble
                    when = "for all requests" if trouble.is_persistent else "for the next request"
                    self._output.emit("does", f"{when}: {typed.removeprefix('always ')}", trouble=typed)
                case _:
                    lines = "".join(f"\n  {line:<16}{meaning}" for line, meaning in (HELP | _COMMAND_HELP).items())
                    self._output.emit("help", f"type one of these:{lines}")
        except ValueError as error:
            self._output.emit("misunderstood", str(error), why=str(error))

    def change_setting(self, name: str, value: str) -> None:
        """`ValueError` where there is no such setting or value."""
        self._state = replace(self._state, settings=self._state.settings.with_value(name, value))
        self._output.emit("set", f"{name} is {value} from now on", name=name, value=value)


def _response(given: TrialResponse) -> http.Response:
    headers: dict[str, str] = {**given.headers, "x-trace-identifier": str(uuid4())}
    return http.Response(given.status, http.JSON, _json(given.body), headers=headers)


def _unreadable(_status: int, why: str) -> http.Response:
    """For what never became a request. The published rules know no finer status for it than 400."""
    return http.Response(400, http.JSON, _json(error_response(400, why).body))


def _json(body: Any) -> bytes:
    return json.dumps(body, ensure_ascii=False).encode("utf-8")
