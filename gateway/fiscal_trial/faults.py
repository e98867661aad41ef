"""What the server can be told to do wrong, for the next request or for all of them."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from gateway.fiscal_trial.wire import CODES


class ApiFaultKind(StrEnum):
    """The word that is typed for it."""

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
    """`number` is a status, seconds, bytes or milliseconds, as the kind says."""

    kind: ApiFaultKind
    number: int = 0
    is_persistent: bool = False


HELP: Final = {
    "refuse STATUS": f"answers with one of {', '.join(map(str, CODES))}; nothing is done",
    "busy SECONDS": "answers 429 with Retry-After; nothing is done",
    "down [SECONDS]": "answers 503 with Retry-After; nothing is done",
    "stall": "never answers, and does the work once the client has hung up",
    "drop BYTES": "does the work, and closes the line after so many bytes of the answer",
    "drop-before": "closes the line; nothing is done",
    "means-no": "answers the next POST /records with 200, state REJECTED and logs; nothing is done",
    "slow MS": "does the work after so many milliseconds, and answers",
}
_WITH_NUMBER: Final = (ApiFaultKind.REFUSE, ApiFaultKind.BUSY, ApiFaultKind.DROP, ApiFaultKind.SLOW)
_LINE: Final = re.compile(r"(always )?([a-z-]+)(?: ([0-9]{1,9}))?")


def parse_fault(line: str) -> ApiFault | None:
    """What was typed, or None where it names no trouble. `always` before it means: until told otherwise."""
    found = _LINE.fullmatch(line)
    if found is None or found[2] not in set(ApiFaultKind):
        return None
    kind, number = ApiFaultKind(found[2]), found[3]
    if (number is None) == (kind in _WITH_NUMBER) and kind is not ApiFaultKind.DOWN:
        return None
    if kind is ApiFaultKind.REFUSE and int(number) not in CODES:
        return None
    return ApiFault(kind, int(number or 1), found[1] is not None)
