"""Timestamps for receipts and reports."""

from __future__ import annotations

from datetime import UTC, datetime


def format_local_time(time_ms: int) -> str:
    """Format Unix milliseconds in this machine's time zone."""
    return datetime.fromtimestamp(time_ms / 1000, UTC).astimezone().strftime("%Y-%m-%d %H:%M:%S")
