"""Enrolment by join code: the protocol between a new device and the office, which hosts the CA (docs/spec/join.md).

::

    secret, refusal                                    as in mesh.core.join_messages
    assignment = [1, name, [role, ...], zone or null]  office -> device
    request, response                                  as in mesh.core.enrolment
    clock      = [Unix ms, time zone or null]          office -> device, after the response, if both ends support it

Each message is deterministic CBOR with a 4-byte length prefix. Codes are issued in *sheets*. A code is accepted if:

* its digest is on the newest sheet line for its device name, and has not expired, and
* the name is free, or belongs to the requesting keys, which makes a retry idempotent.

Retiring or revoking a device voids its code and then frees its name. "Used" is derived from the certificate registry
rather than stored, so a crash between two writes can neither lose a code nor let it enrol two devices.
"""

import hmac
import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final

from mesh import limits
from mesh.core.certificate import DeviceCertificate
from mesh.core.codec import decode_array, encode
from mesh.core.device_name import check_device_name, same_device_name
from mesh.core.enrolment import EnrolmentRequest
from mesh.core.join_code import secret_digest
from mesh.core.join_messages import JOIN_VERSION, BadJoinMessage, JoinRefused, parse_refusal
from mesh.core.kinds import SELLING, Role
from mesh.core.zone import plain_zone
from mesh.errors import PeerError
from mesh.values import replace

SHEET_VERSION: Final = 1
_ALREADY_USED: Final = "was already used by a device"
"""A refusal has no type on the wire, so devices recognise this phrase."""
_DIGEST_BYTES: Final = 32
_TIME_ZONE: Final = re.compile(r"[A-Za-z][A-Za-z0-9_+-]{0,31}(/[A-Za-z0-9_+-]{1,32}){0,2}")
_ROLES: Final = {role.value: role for role in Role}


class CodeAlreadyUsed(JoinRefused):
    """Another device has joined with this code. Unlike other refusals, this proves that no certificate was issued."""


class BadJoinSheet(PeerError):
    """A stored sheet of join codes is malformed."""


@dataclass(frozen=True, slots=True)
class DeviceAssignment:
    """The name, roles and zone that a join code grants. Fields and arguments call it a `place`."""

    name: str
    roles: frozenset[Role]
    zone: str | None

    @property
    def is_register(self) -> bool:
        return bool(self.roles & SELLING)


@dataclass(frozen=True, slots=True)
class JoinSheetLine:
    """An assignment and the digest of its code's secret. The digest is None if the code was withdrawn."""

    place: DeviceAssignment
    digest: bytes | None
    until_s: int | None
    """Expiry in Unix seconds on the office's clock, or None for never."""


class JoinCodeStatus(Enum):
    """The state of a join code."""

    OPEN = "unused"
    JOINED = "joined"
    PAST = "expired"
    WITHDRAWN = "withdrawn"


# -- Messages ----------------------------------------------------------------------------------------------------------


def encode_assignment(place: DeviceAssignment) -> bytes:
    """Encode an assignment with the zone's ASCII name, because earlier versions advertise it verbatim."""
    zone = None if place.zone is None else plain_zone(place.zone)
    return encode([JOIN_VERSION, *_assignment_fields(replace(place, zone=zone))])


def parse_assignment(data: bytes) -> DeviceAssignment:
    """Parse the office's reply. Raises :class:`JoinRefused` for a refusal, and another `PeerError` if malformed."""
    fields = decode_array(data, bytes_max=limits.JOIN_REPLY_BYTES_MAX)
    raise_refusal(fields)
    if len(fields) != 4 or fields[0] is True or fields[0] != JOIN_VERSION:
        raise BadJoinMessage("the office runs another version: use the same version on both machines")
    return _parse_assignment(fields[1:], BadJoinMessage)


def is_time_zone_name(name: str) -> bool:
    return _TIME_ZONE.fullmatch(name) is not None


def encode_clock(unix_ms: int, time_zone: str | None) -> bytes:
    return encode([unix_ms, time_zone])


def parse_clock(data: bytes) -> tuple[int, str | None]:
    """Return the office's Unix time in milliseconds and its time zone, or raise :class:`PeerError`."""
    match decode_array(data, bytes_max=limits.JOIN_REPLY_BYTES_MAX):
        case [int(unix_ms), (str() | None) as zone] if zone is None or is_time_zone_name(zone):
            return unix_ms, zone
        case _:
            raise BadJoinMessage("expected the office's clock: [Unix milliseconds, time zone or null]")


def raise_refusal(fields: Sequence[object]) -> None:
    """Raise :class:`JoinRefused` if these are the fields of a refusal."""
    if (reason := parse_refusal(fields)) is not None:
        raise (CodeAlreadyUsed if _ALREADY_USED in reason else JoinRefused)(f"the office says: {reason}")


# -- Sheets ------------------------------------------------------------------------------------------------------------


def encode_sheet(lines: Sequence[JoinSheetLine]) -> bytes:
    """Encode a sheet as CBOR `[1, [[name, [role, ...], zone, digest or null, until or null], ...]]`."""
    return encode([SHEET_VERSION, [[*_assignment_fields(line.place), line.digest, line.until_s] for line in lines]])


def parse_sheet(data: bytes) -> list[JoinSheetLine]:
    match decode_array(data, bytes_max=limits.JOIN_SHEET_BYTES_MAX):
        case [int(version), list(rows)] if version is not True and version == SHEET_VERSION:
            pass
        case _:
            raise BadJoinSheet("a sheet of join codes must be [1, [lines]]")
    if len(rows) > limits.JOIN_DEVICES_MAX:
        raise BadJoinSheet(f"a sheet may have at most {limits.JOIN_DEVICES_MAX} lines")
    return [_parse_line(row) for row in rows]


def newest_lines(sheets: Iterable[Sequence[JoinSheetLine]]) -> list[JoinSheetLine]:
    """Return the newest line for each device name, given sheets from oldest to newest."""
    newest = {line.place.name: line for sheet in sheets for line in sheet}
    return list(newest.values())


def find_line(lines: Iterable[JoinSheetLine], venue_id: bytes, secret: bytes) -> JoinSheetLine | None:
    """Return the line that matches a secret, or None. Compares every line in constant time."""
    digest = secret_digest(venue_id, secret)
    found = None
    for line in lines:
        if hmac.compare_digest(line.digest or bytes(_DIGEST_BYTES), digest):
            found = line
    return found


# -- Admission ---------------------------------------------------------------------------------------------------------


def roles_problem(roles: Collection[Role]) -> str | None:
    """Return why no single program can serve all these roles, or None. Such a device can still be enrolled."""
    if Role.SETTLEMENT in roles and not {*SELLING, Role.COURIER}.isdisjoint(roles):
        return (
            "a device cannot keep the ledger while it sells or acts as a courier: enrol a separate device with the "
            "roles gateway and settlement, which may run on the same machine"
        )
    return None


def find_name_holder(place: DeviceAssignment, issued: Iterable[DeviceCertificate]) -> DeviceCertificate | None:
    """Return the enrolled device with this or a confusable name, or None if the name is free."""
    return next((device for device in issued if same_device_name(device.name, place.name)), None)


def code_status(line: JoinSheetLine, issued: Iterable[DeviceCertificate], now_s: float) -> JoinCodeStatus:
    """Return the state of a code at Unix time `now_s`."""
    if find_name_holder(line.place, issued) is not None:
        return JoinCodeStatus.JOINED
    if line.digest is None:
        return JoinCodeStatus.WITHDRAWN
    return JoinCodeStatus.PAST if line.until_s is not None and now_s > line.until_s else JoinCodeStatus.OPEN


def code_refusal(found: JoinSheetLine | None, issued: Iterable[DeviceCertificate], now_s: float) -> str | None:
    """Return the reason for refusing a code, or None to send its assignment.

    A used code passes, so that its device can retry. :func:`request_refusal` stops any other device.
    """
    if found is None:
        return "this code is unknown, or a newer one replaced it. Print a new code"
    if code_status(found, issued, now_s) is JoinCodeStatus.PAST:
        return f"the code for {found.place.name!r} has expired. Print a new code"
    return None


def request_refusal(place: DeviceAssignment, request: EnrolmentRequest, holder: DeviceCertificate | None) -> str | None:
    """Return the reason for refusing an enrolment request, or None to sign it or repeat the earlier response."""
    if request.name != place.name:
        return f"that code is for {place.name!r}, not for {request.name!r}"
    if holder is None or (holder.link_key, holder.log_key) == (request.link_key, request.log_key):
        return None
    return (
        f"the code for {place.name!r} {_ALREADY_USED} with the fingerprint {holder.fingerprint}. Check "
        "that you have the right code for this machine. If that device is yours and lost its disk, retire it in the "
        "office and print a new code. If it is not yours, the code has leaked, so revoke the device"
    )


# -- Field encoding ----------------------------------------------------------------------------------------------------


def _assignment_fields(place: DeviceAssignment) -> tuple[str, list[str], str | None]:
    return place.name, sorted(role.value for role in place.roles), place.zone


def _parse_assignment(fields: Sequence[object], error_type: type[PeerError]) -> DeviceAssignment:
    match fields:
        case [str(name), list(roles), zone] if (
            check_device_name(name) is None and 0 < len(roles) <= limits.CERTIFICATE_ROLES_MAX
        ):
            pass
        case _:
            raise error_type("an assignment must be [device name, roles, zone or null]")
    if zone is not None and not (
        isinstance(zone, str) and 1 <= len(zone) <= limits.ZONE_CHARS_MAX and zone.isprintable()
    ):
        raise error_type("a zone's name must be short, printable text")
    known_roles = frozenset(_ROLES[role] for role in roles if isinstance(role, str) and role in _ROLES)
    if sorted(role.value for role in known_roles) != roles:
        raise error_type("roles must be known, distinct and sorted")
    return DeviceAssignment(name, known_roles, zone)


def _parse_line(row: object) -> JoinSheetLine:
    match row:
        case [name, roles, zone, (bytes() | None) as digest, (int() | None) as until_s]:
            pass
        case _:
            raise BadJoinSheet("a sheet line must be [name, roles, zone, digest, until]")
    if isinstance(until_s, bool) or (until_s is not None and until_s < 0):
        raise BadJoinSheet("a code's expiry must be a Unix time in seconds")
    if digest is not None and len(digest) != _DIGEST_BYTES:
        raise BadJoinSheet(f"a secret's digest must have {_DIGEST_BYTES} bytes")
    return JoinSheetLine(_parse_assignment([name, roles, zone], BadJoinSheet), digest, until_s)
