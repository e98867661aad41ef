"""HEALTH: the faults that a device currently has (docs/spec/health.md).

::

    body  = [revision, directory, [fault, ...]]
    fault = [code, amount, detail]

An entry replaces its device's earlier ones. It contains no sentences: the observer words each fault.
"""

from enum import StrEnum
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import MIB
from mesh.errors import PeerError
from mesh.limits import (
    DISK_FULL_BYTES,
    DISK_LOW_BYTES,
    ENTRY_BODY_BYTES_MAX,
    HEALTH_FAULTS_MAX,
    HEALTH_TEXT_BYTES_MAX,
    TIME_MS_MAX,
)
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in


class FaultCode(StrEnum):
    """The faults that this release knows. The specification gives the meaning of their amounts and details."""

    BACKEND_DOWN = "backend_down"
    BACKEND_WARNING = "backend_warning"
    DEAD_LETTERS = "dead_letters"
    DISK_FULL = "disk_full"
    DISK_LOW = "disk_low"
    DISK_SLOW = "disk_slow"
    FISCAL_DEADLINE = "fiscal_deadline"
    FISCAL_EXPIRED = "fiscal_expired"
    FISCAL_STOPPED = "fiscal_stopped"
    KEY_MISSING = "key_missing"
    NFC_READER_LOST = "nfc_reader_lost"
    NO_LEDGER = "no_ledger"
    NOT_SETTLING = "not_settling"


class Fault(NamedTuple):
    code: str
    """A :class:`FaultCode`, or one of a later release."""
    amount: int = 0
    detail: str = ""


class Health(Struct, frozen=True):
    revision: int
    """One more than in the device's newest entry that it knows of, so that no clock decides which is current."""
    directory: str
    """The device's directory, for the commands in remedies; empty if it is unknown."""
    faults: tuple[Fault, ...]

    def encode(self) -> bytes:
        return encode([self.revision, self.directory, [(str(one.code), one.amount, one.detail) for one in self.faults]])


def disk_faults(free_bytes: int) -> list[Fault]:
    if free_bytes >= DISK_LOW_BYTES:
        return []
    return [Fault(FaultCode.DISK_FULL if free_bytes < DISK_FULL_BYTES else FaultCode.DISK_LOW, free_bytes // MIB)]


def to_health_text(text: str) -> str:
    """Return `text`, or an empty string if an entry cannot contain it."""
    return text if _is_text(text) else ""


def _is_text(text: str) -> bool:
    return text.isprintable() and len(text.encode()) <= HEALTH_TEXT_BYTES_MAX


def decode_health(body: bytes) -> Health:
    """Decode and validate a HEALTH body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [revision, str(directory), list(faults)] if (
            is_int_in(revision, 0, UINT32_MAX) and _is_text(directory) and len(faults) <= HEALTH_FAULTS_MAX
        ):
            return Health(revision, directory, tuple(map(_parse_fault, faults)))
        case _:
            raise PeerError(f"a HEALTH body must be [revision, directory, at most {HEALTH_FAULTS_MAX} faults]")


def _parse_fault(value: Value) -> Fault:
    match value:
        case [str(code), amount, str(detail)] if (
            _is_text(code) and is_int_in(amount, 0, TIME_MS_MAX) and _is_text(detail)
        ):
            return Fault(code, amount, detail)
        case _:
            raise PeerError("a fault must be [code, amount, detail]")


def _show(health: Health) -> dict[str, DisplayValue]:
    return {
        "revision": health.revision,
        "directory": health.directory,
        "faults": [{"code": fault.code, "amount": fault.amount, "detail": fault.detail} for fault in health.faults],
    }


HEALTH: Final = EntryDefinition(Kind.HEALTH, Lane.TELEMETRY, decode_health, _show)
