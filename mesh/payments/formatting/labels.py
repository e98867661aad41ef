"""Short phrases that the output of several commands shares."""

from collections.abc import Callable
from datetime import UTC, datetime, tzinfo
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Operation
from mesh.core.text import format_count
from mesh.messages import _, with_console_text
from mesh.payments.formats.currency import Currency

_OPERATIONS: Final = {
    Operation.ISSUE: _("first top-up"),
    Operation.TOP_UP: _("top-up"),
    Operation.SALE: _("sale"),
    Operation.VOID: _("void"),
    Operation.REFUND: with_console_text(_("refund of a sale"), "refund"),  # The message "refund" is the verb.
    Operation.PAYOUT: _("payout"),
    Operation.REISSUE: with_console_text(_("balance transfer"), "reissue"),
    Operation.DEPOSIT_RETURN: _("deposit return"),
}


def format_entries(number: int, adjective: str = "log") -> str:
    return format_count(number, f"{adjective} entry", f"{adjective} entries")


def operation_label(operation: Operation, *, is_void: bool = False) -> str:
    """Name an operation. `is_void` is True for a payout that voids a top-up."""
    return _("top-up void") if is_void else _OPERATIONS[operation]


def format_local_time(time_ms: int) -> str:
    return format_time(time_ms, "%Y-%m-%d %H:%M:%S", zone=None)


def format_local_minute(time_ms: int) -> str:
    return format_time(time_ms, "%Y-%m-%d %H:%M", zone=None)


def money_format(currency: Currency | None) -> Callable[[int], str]:
    """Return the formatter for amounts. It uses minor units while the venue's currency is unknown."""
    return (lambda minor: f"{minor} minor units") if currency is None else currency.format


def total_label(operation: Operation) -> str:
    """Name a sum of taps, in which the voids of top-ups count as payouts."""
    return "payout or top-up void" if operation is Operation.PAYOUT else operation_label(operation)


def format_time(time_ms: int, pattern: str, *, zone: tzinfo | None = UTC) -> str:
    """Format a timestamp from a log in `zone` (None: local time). Devices can sign times that are out of range."""
    try:
        return datetime.fromtimestamp(time_ms / 1000, zone).astimezone(zone).strftime(pattern)
    except ValueError, OverflowError, OSError:
        return f"{time_ms} ms"


def describe_device(certificate: DeviceCertificate) -> str:
    return f"{certificate.name!r} ({roles_text(certificate)}), fingerprint {certificate.fingerprint}"


def roles_text(certificate: DeviceCertificate) -> str:
    return ", ".join(roles(certificate)) or "no role"


def roles(certificate: DeviceCertificate) -> list[str]:
    return sorted(role.value for role in certificate.roles)
