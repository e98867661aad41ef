"""How a register writes when something was. Pure."""

from __future__ import annotations

from datetime import UTC, datetime


def format_local_time(time_ms: int) -> str:
    """Date and time of this machine's zone."""
    return datetime.fromtimestamp(time_ms / 1000, UTC).astimezone().strftime("%Y-%m-%d %H:%M:%S")
