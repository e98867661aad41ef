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

from gateway.fiscal_trial.clock import moved
from gateway.fiscal_trial.faults import HELP, Kind, Trouble, parse_trouble
from gateway.fiscal_trial.journal import in_words, report
from gateway.fiscal_trial.rules import Around, answer
from gateway.fiscal_trial.state import State
from gateway.fiscal_trial.wire import Answer, Request, refusal
from mesh.shell.net.connection import OneConnection
from mesh.shell.system.output import Output
from mesh.web import http

BODY_BYTES_MAX: Final = 4 * 1024 * 1024
"""A receipt of 1,000 lines takes about a sixth of it."""
_TOLD: Final = "as this trial server was told to answer"
_OTHER_LINES: Final = {
    "always TROUBLE": "the same for all requests, until you type well",
    "well": "no trouble any more",
    "clock +23h": "moves the clock; also -5m, a time with its zone, or now",
    "set NAME VALUE": "answers one of the open questions differently, for example set replay_base64 url",
    "journal": "what is held, and whether every chain is unbroken",
}


class Line(trio.abc.Stream):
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

    def __init__(self, output: Output, state: State, ahead: timedelta, journal: Path | None) -> None:
        self._output = output
        self._state = state
        self._ahead = ahead
        self._journal = journal
        self._trouble: Trouble | None = None
        self._running: set[str] = set()
        """Idempotency keys of requests that wait for their answer."""

    async def serve(self, stream: trio.abc.Stream) -> None:
        """One connection, to its end."""
        line = Line(stream)

        async def handle(request: http.Request) -> http.Response:
            headers = dict(request.headers)
            asked = Request(request.method, request.path, headers, request.body, dict(request.query))
            return _response(await self._answer(line, asked))

        async with stream:
            with OneConnection():
                await http.serve_connection(line, handle, _unreadable, body_bytes_max=BODY_BYTES_MAX)

    async def _answer(self, line: Line, request: Request) -> Answer:
        trouble = self._next_trouble(request)
        match trouble:
            case Trouble(Kind.REFUSE, status):
                given = refusal(status, _TOLD)
            case Trouble(Kind.BUSY, seconds):
                given = refusal(429, _TOLD, seconds)
            case Trouble(Kind.DOWN, seconds):
                given = refusal(503, _TOLD, seconds)
            case Trouble(Kind.DROP_BEFORE):
                line.bytes_left = 0
                given = refusal(503, "nothing was done, and this is never sent")
            case _:
                given = await self._work(line, request, trouble)
        self._tell(request, given, trouble)
        return given

    async def _work(self, line: Line, request: Request, trouble: Trouble | None) -> Answer:
        """What the rules say to it, now or after a while. The same key on another line is told that this one runs."""
        key = request.headers.get("x-idempotency-key", "")
        is_running = key != "" and key in self._running
        if trouble and trouble.kind in {Kind.SLOW, Kind.STALL} and not is_running:
            self._running.add(key)
            self._output.emit("waits", None, key=key)
            try:
                if trouble.kind is Kind.SLOW:
                    await trio.sleep(trouble.number / 1000)
                else:
                    with suppress(trio.BrokenResourceError):
                        while await line.receive_some():
                            pass
                    line.bytes_left = 0
            finally:
                self._running.discard(key)
        if trouble and trouble.kind is Kind.DROP:
            line.bytes_left = trouble.number
        means_no = trouble is not None and trouble.kind is Kind.MEANS_NO
        given, self._state = answer(self._state, request, Around(self._now(), is_running, means_no))
        return given

    def _next_trouble(self, request: Request) -> Trouble | None:
        trouble = self._trouble
        if trouble and trouble.kind is Kind.MEANS_NO and (request.method, request.path) != ("POST", "/records"):
            return None
        if trouble and not trouble.is_for_all:
            self._trouble = None
        return trouble

    def _now(self) -> datetime:
        return datetime.now(UTC) + self._ahead

    def _tell(self, request: Request, given: Answer, trouble: Trouble | None) -> None:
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
            self._write(self._journal, request, given)

    def _write(self, journal: Path, request: Request, given: Answer) -> None:
        """One line of JSON for each record that was sent, with its headers, but never with a token."""
        headers = {name: value for name, value in request.headers.items() if name.startswith("x-")}
        sent = request.body.decode("utf-8", "replace")
        entry = {"at": self._now().isoformat(), "headers": headers, "sent": sent, "status": given.status}
        with journal.open("a", encoding="utf-8") as file:
            file.write(json.dumps({**entry, "answer": given.body}, ensure_ascii=False) + "\n")

    def obey(self, typed: str) -> None:
        """Do what was typed, or say what can be typed."""
        command, _, rest = typed.partition(" ")
        try:
            match command:
                case "well":
                    self._trouble = None
                    self._output.emit("does", "no trouble from now on", trouble="")
                case "clock":
                    self._ahead = moved(rest, datetime.now(UTC), self._ahead)
                    now = self._now().isoformat(timespec="seconds")
                    self._output.emit("clock", f"it is {now}", now=now)
                case "set":
                    name, _, value = rest.partition(" ")
                    self.change_setting(name, value)
                case "journal":
                    self._output.emit("journal", in_words(self._state), systems=report(self._state))
                case _ if trouble := parse_trouble(typed):
                    self._trouble = trouble
                    when = "for all requests" if trouble.is_for_all else "for the next request"
                    self._output.emit("does", f"{when}: {typed.removeprefix('always ')}", trouble=typed)
                case _:
                    lines = "".join(f"\n  {line:<16}{meaning}" for line, meaning in (HELP | _OTHER_LINES).items())
                    self._output.emit("help", f"type one of these:{lines}")
        except ValueError as error:
            self._output.emit("misunderstood", str(error), why=str(error))

    def change_setting(self, name: str, value: str) -> None:
        """`ValueError` where there is no such setting or value."""
        self._state = replace(self._state, settings=self._state.settings.with_one(name, value))
        self._output.emit("set", f"{name} is {value} from now on", name=name, value=value)


def _response(given: Answer) -> http.Response:
    headers: dict[str, str] = {**given.headers, "x-trace-identifier": str(uuid4())}
    return http.Response(given.status, http.JSON, _json(given.body), headers=headers)


def _unreadable(_status: int, why: str) -> http.Response:
    """For what never became a request. The published rules know no finer status for it than 400."""
    return http.Response(400, http.JSON, _json(refusal(400, why).body))


def _json(body: Any) -> bytes:
    return json.dumps(body, ensure_ascii=False).encode("utf-8")
