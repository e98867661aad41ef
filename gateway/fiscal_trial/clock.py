"""The server's clock, which tests move instead of waiting."""

from __future__ import annotations

import re
from datetime import datetime, timedelta
from typing import Final

_UNITS: Final = {"s": "seconds", "m": "minutes", "h": "hours", "d": "days"}
_STEP: Final = re.compile(r"([+-])([0-9]{1,6})([smhd])")


def parse_clock_offset(typed: str, real: datetime, ahead: timedelta) -> timedelta:
    """How far ahead of the real time the clock is after `+23h`, `-5m`, a time with its zone, or `now`.

    `ValueError` says what can be typed.
    """
    if typed == "now":
        return timedelta()
    try:
        if step := _STEP.fullmatch(typed):
            ahead += timedelta(**{_UNITS[step[3]]: int(step[1] + step[2])})
        else:
            ahead = datetime.fromisoformat(typed) - real
        _ = real + ahead
    except (ValueError, TypeError, OverflowError):
        raise ValueError("type clock and +23h, -5m, 2026-07-04T21:10:05+02:00, or now") from None
    return ahead
