"""RELEASE: the releases that a process and its settlement services run (docs/spec/heartbeat.md).

::

    body   = [release, [ledger, ...], ...]
    ledger = [key_id(4), release]

A release is text such as "0.8". Further items are ignored.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.core.series import SERIES
from mesh.errors import PeerError
from mesh.limits import HEARTBEAT_BYTES_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_bytes_of
from mesh.payments.entries.wristband_record import KEY_ID_BYTES


class Release(NamedTuple):
    major: int
    minor: int

    def __str__(self) -> str:
        return f"{self.major}.{self.minor}"


class ReleaseReport(NamedTuple):
    own: Release
    ledgers: Mapping[bytes, Release]
    """By key id. A settlement service writes no heartbeats, so the devices that connect to it report for it."""

    def encode(self) -> bytes:
        return encode([str(self.own), [(key, str(release)) for key, release in sorted(self.ledgers.items())]])


def parse_release(text: object) -> Release:
    """Parse a name such as "0.8", or raise `PeerError`."""
    if not isinstance(text, str) or not re.fullmatch(r"[0-9]{1,4}\.[0-9]{1,4}", text):
        raise PeerError('a release must be text such as "0.8"')
    return Release(*map(int, text.split(".")))


THIS_RELEASE: Final = parse_release(SERIES)
UNSTATED: Final = Release(0, 7)
"""Stands for this release and all earlier ones, whose programs state none."""


def encode_release_report(ledgers: Mapping[bytes, Release]) -> bytes:
    """Return the body with which a process of this release reports."""
    return ReleaseReport(THIS_RELEASE, ledgers).encode()


def decode_release_report(body: bytes) -> ReleaseReport:
    """Decode and validate a RELEASE body, or raise `PeerError`."""
    match decode_array(body, bytes_max=HEARTBEAT_BYTES_MAX):
        case [own, list(ledgers), *_]:
            return ReleaseReport(parse_release(own), dict(map(_parse_ledger, ledgers)))
        case _:
            raise PeerError("a RELEASE body must be [release, ledgers]")


def _parse_ledger(value: Value) -> tuple[bytes, Release]:
    match value:
        case [key, release, *_] if is_bytes_of(key, KEY_ID_BYTES):
            return key, parse_release(release)
        case _:
            raise PeerError("a ledger must be [key id(4), release]")


def _show(report: ReleaseReport) -> dict[str, DisplayValue]:
    ledgers = [{"key_id": key.hex(), "release": str(release)} for key, release in report.ledgers.items()]
    return {"release": str(report.own), "ledgers": ledgers}


RELEASE: Final = EntryDefinition(Kind.RELEASE, Lane.TELEMETRY, decode_release_report, _show)
