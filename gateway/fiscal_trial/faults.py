"""Parsers for the mock fiscal API's fault injection and clock commands."""

import re
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final

from gateway.fiscal_trial.state import RecordRefusal
from gateway.fiscal_trial.wire import CODES

_UNITS: Final = {"s": "seconds", "m": "minutes", "h": "hours", "d": "days"}
_STEP: Final = re.compile(r"([+-])([0-9]{1,6})([smhd])")


class ApiFaultKind(StrEnum):
    """Fault names as typed. `HELP` describes each."""

    REFUSE = "refuse"
    BUSY = "busy"
    DOWN = "down"
    STALL = "stall"
    DROP = "drop"
    DROP_BEFORE = "drop-before"
    MEANS_NO = "means-no"
    SLOW = "slow"


@dataclass(frozen=True, slots=True)
class ApiFault:
    """A fault to inject. `number` is a status, seconds, bytes or milliseconds, depending on `kind`."""

    kind: ApiFaultKind
    number: int = 0
    is_persistent: bool = False


HELP: Final = {
    "refuse STATUS": f"responds with one of {', '.join(map(str, CODES))}; the request is not processed",
    "busy SECONDS": "answers 429 with Retry-After; the request is not processed",
    "down [SECONDS]": "answers 503 with Retry-After; the request is not processed",
    "stall": "never responds, and processes the request after the client disconnects",
    "drop BYTES": "processes the request, and disconnects after BYTES bytes of the response",
    "drop-before": "disconnects; the request is not processed",
    "means-no": "answers the next POST /records with 200, and stores the record as REJECTED",
    "slow MS": "processes the request and responds after MS milliseconds",
}
_WITH_NUMBER: Final = (ApiFaultKind.REFUSE, ApiFaultKind.BUSY, ApiFaultKind.DROP, ApiFaultKind.SLOW)
_LINE: Final = re.compile(r"(always )?([a-z-]+)(?: ([0-9]{1,9}))?")


def parse_fault(line: str) -> ApiFault | None:
    """Parse a fault command, or return None. The prefix `always` applies it to every request until cleared."""
    match = _LINE.fullmatch(line)
    if match is None or match[2] not in set(ApiFaultKind):
        return None
    kind, number = ApiFaultKind(match[2]), match[3]
    if (number is None) == (kind in _WITH_NUMBER) and kind is not ApiFaultKind.DOWN:
        return None
    if kind is ApiFaultKind.REFUSE and int(number) not in CODES:
        return None
    return ApiFault(kind, int(number or 1), match[1] is not None)


def parse_refusal(line: str) -> RecordRefusal | None:
    """Parse `refuse-containing TEXT` or `reject-containing TEXT`, or return None."""
    command, _, text = line.partition(" ")
    if command not in {"refuse-containing", "reject-containing"} or not text:
        return None
    return RecordRefusal(text, as_rejected=command == "reject-containing")


def parse_clock_offset(text: str, now: datetime, offset: timedelta) -> timedelta:
    """Return the clock offset after applying `+23h`, `-5m`, an ISO timestamp or `now`. Raise `ValueError` if
    invalid.
    """
    if text == "now":
        return timedelta()
    try:
        if step := _STEP.fullmatch(text):
            offset += timedelta(**{_UNITS[step[3]]: int(step[1] + step[2])})
        else:
            offset = datetime.fromisoformat(text) - now
        _ = now + offset
    except ValueError, TypeError, OverflowError:
        raise ValueError("clock takes +23h, -5m, 2026-07-04T21:10:05+02:00, or now") from None
    return offset
