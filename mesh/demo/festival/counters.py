"""The place in front of each register, where one guest at a time orders and taps."""

import json
import math
from contextlib import closing, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import trio

from mesh.demo.festival.programs import Power, Programs
from mesh.demo.patience import move_on_patiently
from mesh.demo.processes import ChildProcess, LineMatcher, OutputLine, event

ATTENDED_S: Final = 20.0
"""How long the crowd stays away from a register after the visitor has used it."""
_RESPONSE_S_MAX: Final = 20.0
"""Longer than an online check that gets no response."""
_REMOVAL_S: Final = 0.25
"""A reader needs a few empty polls to see that a wristband has left."""
_TORN_AFTER_BYTES: Final = 6
_VERDICTS: Final = frozenset({"green", "red", "amber", "balance", "objection", "not_ours"})
_REJECTIONS: Final = frozenset({"held", "older_state", "copy", "replaced"})
_ASKS_FOR_TAP: Final = frozenset(
    {"armed", "still_armed", "still_to_pay", "hold_again", "unfinished_at_start", "another_wristband"}
)
_KEEP_HOLDING: Final = frozenset({"armed", "void_armed", "check_needed", "check_answered", "check_unanswered"})


@dataclass(slots=True)
class Wristband:
    """An emulated NTAG213. `card` and `balance_minor` are what a reader last showed."""

    name: str
    image: Path
    serial: str
    card: bytes = b""
    balance_minor: int | None = None
    approvals: tuple[str, ...] = ()
    """The registers that have approved its taps, in order."""
    rejection: str = ""
    """The reason, once a reader has found it to be a copy, blocked or replaced."""
    verdict: OutputLine | None = None
    """The end of its latest tap, or None if the reader did not respond."""

    def record(self, register: str, verdict: OutputLine) -> None:
        if self.verdict is None or verdict.event != "amber":  # Staff may have cancelled a declined order at once.
            self.verdict = verdict
        self.card = bytes.fromhex(verdict.fields.get("card", "")) or self.card
        if verdict.fields.get("reason") in _REJECTIONS:
            self.rejection = verdict.fields["reason"]
        if verdict.event in {"green", "balance"}:
            self.balance_minor = verdict.fields["balance_minor"]
        if verdict.event == "green":
            self.approvals += (register,)


@dataclass(slots=True)
class Counter:
    """Callers hold `turn` from the order to the last tap."""

    name: str
    programs: Programs
    turn: trio.Lock = field(default_factory=trio.Lock)
    presented: Wristband | None = None
    _attended_until: float = -math.inf

    @property
    def has_power(self) -> bool:
        return self.programs.power[self.name] is Power.ON

    @property
    def is_attended(self) -> bool:
        return trio.current_time() < self._attended_until

    @property
    def asks_for_tap(self) -> bool:
        """True if the register's latest screen asks for a wristband."""
        output = self.programs.children[self.name].output
        line = next((line for line in reversed(output) if line.event in _VERDICTS or line.event == "paid"), None)
        return line is not None and line.fields.get("notice") in _ASKS_FOR_TAP

    def attend(self) -> None:
        self._attended_until = trio.current_time() + ATTENDED_S

    async def is_idle(self) -> bool:
        """Return True if the register runs, and has neither an open order nor an unfinished tap."""
        # The status has no last line of its own, so the help marks its end.
        line = await self._ask("status\nhelp", event("waiting", "unfinished", "help"))
        return line is not None and line.event == "help"

    async def read_menu(self) -> list[int]:
        """Return the numbers of the products on the register's first tab, or nothing if it does not respond."""
        return await trio.to_thread.run_sync(_fetch_menu, self.programs.pages[self.name], abandon_on_cancel=True)

    async def order(self, command: str) -> bool:
        """Type an order, and return True if the register now waits for its payment."""
        line = await self.type(command)
        if line is not None and event("amber", notice="sold_before_restart")(line):
            await self.type("served")
            line = await self.type(command)
        return line is not None and event("amber", notice="armed")(line)

    async def type(self, command: str) -> OutputLine | None:
        """Type a checkout command, and return the response if there is one."""
        return await self._ask(command, event("amber", "paid", "refused"))

    async def tap(self, wristband: Wristband, *, pull_away: bool = False) -> None:
        """Hold a wristband to the reader until it responds. With `pull_away`, it leaves in the middle of a write."""
        wristband.verdict = None
        if not self.has_power:
            return
        reader = self.programs.children[self.name]
        mark = len(reader.output)
        options = ["--chip", "ntag213", "--serial", wristband.serial]
        options += [f"--tear-after={_TORN_AFTER_BYTES}"] if pull_away else []
        self.presented = wristband
        async with self.programs.launcher.present(self.name, wristband.image, *options):
            line = await _await_response(reader, _is_verdict, mark)
        await trio.sleep(_REMOVAL_S)
        self.presented = None
        for verdict in filter(_is_verdict, reader.output[mark:]):
            wristband.record(self.name, verdict)
        if line is not None and line.fields.get("notice") == "take_away":
            await self.tap(wristband, pull_away=pull_away)

    async def _ask(self, command: str, is_response: LineMatcher) -> OutputLine | None:
        if self.has_power:
            reader = self.programs.children[self.name]
            with suppress(trio.BrokenResourceError):
                return await _await_response(reader, is_response, await reader.send_line(command))
        return None


async def _await_response(reader: ChildProcess, is_response: LineMatcher, since: int) -> OutputLine | None:
    response = None
    async with move_on_patiently(_RESPONSE_S_MAX, f"{reader.name} to respond"):
        response = await reader.wait_for(is_response, since=since)
    return response  # noqa: RET504 - a timeout skips the assignment


def _fetch_menu(page: str) -> list[int]:
    with suppress(OSError, HTTPException), closing(HTTPConnection(urlsplit(page).netloc)) as connection:
        connection.request("GET", "/prices")
        if (response := connection.getresponse()).status == HTTPStatus.OK:
            return list(json.load(response)["often"])
    return []


def _is_verdict(line: OutputLine) -> bool:
    return line.event in _VERDICTS and line.fields.get("notice") not in _KEEP_HOLDING
