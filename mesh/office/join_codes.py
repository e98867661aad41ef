"""The office's stored state for joining by code: its TLS identity, and records of the codes that it issued.

::

    DIR/authority/welcome.key      PKCS #8 PEM, Ed25519, mode 0600; used only for TLS with joining devices
    DIR/authority/welcome.pem      its certificate, which every code pins; losing it voids all unused codes
    DIR/authority/sheets/0001.cbor one batch of records (formats.join), mode 0600; later sheets override earlier ones

A sheet is durable before any of its codes is shown. Only digests are stored, so lost codes must be reissued.
"""

import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import same_device_name
from mesh.core.join_code import (
    SECRET_BYTES,
    JoinCode,
    secret_digest,
    welcome_pin,
    welcome_venue,
)
from mesh.errors import LocalError
from mesh.limits import JOIN_SHEET_BYTES_MAX, JOIN_SHEETS_MAX
from mesh.payments.formats import join
from mesh.payments.remedies import Refusal, option
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, Authority, open_authority
from mesh.shell.join.welcome import WELCOME_FILE, ensure_welcome
from mesh.shell.system.files import AlreadyExists, CannotRead, read_file, write_new_file
from mesh.values import replace

SHEETS_DIRECTORY: Final = "sheets"


@dataclass(frozen=True, slots=True)
class InvitationResult:
    """The result for one listed device. `code` is None if it has already joined or has a valid code."""

    place: join.DeviceAssignment
    code: JoinCode | None
    standing: join.JoinCodeStatus
    joined_as: join.DeviceAssignment | None = None
    """The actual name, roles and zone of a device that has already joined."""
    needs_code: bool = False
    """Set only by :func:`plan_invitations`, for a device that would get a code."""
    gets_zone: bool = False
    """True for a device that was enrolled without a zone, and takes the listed one. `build_bootstrap` records it."""

    @property
    def zone_notice(self) -> str:
        """The message for a device that `gets_zone`."""
        return (
            f"{self.place.name} will start in zone {self.place.zone}, unless its own settings name one. If it cannot "
            "start without a zone, it cannot sync either: repeat its 'board setup' or 'join' with its code."
        )


@dataclass(frozen=True, slots=True)
class JoinOffice:
    """The authority and its welcome certificate (DER), which it presents to joining devices."""

    authority: Authority
    welcome: bytes

    def lines(self) -> list[join.JoinSheetLine]:
        """Return the latest code record for each name."""
        return read_code_records(self.authority)

    def invite(
        self, assignments: Sequence[join.DeviceAssignment], *, until_s: int | None, now_s: float, anew: bool
    ) -> list[InvitationResult]:
        """Issue codes to the devices that need one. With `anew`, also replace codes that are still valid."""
        pin = welcome_pin(self.welcome)
        results: list[InvitationResult] = []
        records: list[join.JoinSheetLine] = []
        listed = {record.place.name: record for record in self.lines()}
        for planned in plan_invitations(self.authority, assignments, now_s=now_s, anew=anew):
            if planned.gets_zone and (enrolled := planned.joined_as) is not None:
                # A used code stays valid, so that its device can retry.
                known = listed.get(enrolled.name, join.JoinSheetLine(enrolled, None, None))
                records.append(replace(known, place=replace(known.place, zone=enrolled.zone)))
            if not planned.needs_code:
                results.append(planned)
                continue
            secret = secrets.token_bytes(SECRET_BYTES)
            digest = secret_digest(self.authority.root.venue_id, secret)
            records.append(join.JoinSheetLine(planned.place, digest, until_s))
            results.append(InvitationResult(planned.place, JoinCode(pin, secret), join.JoinCodeStatus.OPEN))
        if records:
            self._write_sheet(records)
        return results

    def list_enrolled(self, assignment: join.DeviceAssignment) -> None:
        """Add a device that was enrolled without a code to the device list."""
        self._write_sheet([join.JoinSheetLine(assignment, None, None)])

    def withdraw(self, name: str, now_s: float) -> None:
        """Void the unused code for a name, or raise `Refusal`."""
        record = next((one for one in self.lines() if one.place.name == name), None)
        if not record or join.code_status(record, self.authority.active_devices(), now_s) != join.JoinCodeStatus.OPEN:
            hint = option("; 'tapmesh venue codes' lists them")
            raise Refusal(f"there is no unused code for {name!r}", hint, ". Nothing was changed")
        self._void([record.place])

    def void_codes(self, name: str) -> None:
        """Void every code for a name. A used code would otherwise become valid again when the name is released."""
        self._void([one.place for one in self.lines() if one.digest and same_device_name(one.place.name, name)])

    def free_name(self, certificate: DeviceCertificate) -> bool:
        """Void a device's join code, then release its name. Return False if it was already released."""
        if any(holder.serial == certificate.serial for holder in self.authority.active_devices()):
            self.void_codes(certificate.name)
        return self.authority.release_name(certificate)

    def void_unused(self) -> tuple[str, ...]:
        """Void every code that no known device has used, and return the affected names."""
        holders = self.authority.active_devices()
        unused = [one.place for one in self.lines() if one.digest and not join.find_name_holder(one.place, holders)]
        self._void(unused)
        return tuple(sorted(place.name for place in unused))

    def _void(self, places: Sequence[join.DeviceAssignment]) -> None:
        if places:
            self._write_sheet([join.JoinSheetLine(place, None, None) for place in places])

    def _write_sheet(self, records: list[join.JoinSheetLine]) -> None:
        directory = self.authority.directory / SHEETS_DIRECTORY
        directory.mkdir(mode=0o700, exist_ok=True)
        number = _next_sheet_number(self.authority)
        try:
            write_new_file(directory / f"{number:04}.cbor", join.encode_sheet(records), private=True)
        except AlreadyExists as error:
            raise LocalError(
                "another command was creating codes at the same time; no codes were created. Try again"
            ) from error


def read_code_records(authority: Authority) -> list[join.JoinSheetLine]:
    """Return the latest code record for each name."""
    return join.newest_lines(join.parse_sheet(_read_sheet(path)) for path in _sheet_paths(authority))


def plan_invitations(
    authority: Authority, assignments: Sequence[join.DeviceAssignment], *, now_s: float, anew: bool
) -> list[InvitationResult]:
    """Decide which devices need a code, without issuing any. Raises what :meth:`JoinOffice.invite` would."""
    authority.require_up_to_date()
    issued = authority.active_devices()
    known = {record.place.name: record for record in read_code_records(authority)}
    results = []
    for assignment in assignments:
        holder = join.find_name_holder(assignment, issued)
        record = (known.get(holder.name) if holder else None) or known.get(assignment.name)
        state = _code_status(assignment, record, issued, now_s)
        is_provided = state is join.JoinCodeStatus.JOINED or (state is join.JoinCodeStatus.OPEN and not anew)
        zone = None if record is None else record.place.zone
        joined_as = join.DeviceAssignment(holder.name, holder.roles, zone or assignment.zone) if holder else None
        gets_zone = holder is not None and zone is None and assignment.zone is not None
        results.append(InvitationResult(assignment, None, state, joined_as, not is_provided, gets_zone))
    if any(result.needs_code or result.gets_zone for result in results):
        _next_sheet_number(authority)
    return results


def _sheet_paths(authority: Authority) -> list[Path]:
    return sorted((authority.directory / SHEETS_DIRECTORY).glob("[0-9]*.cbor"))


def _next_sheet_number(authority: Authority) -> int:
    number = max((int(path.stem) for path in _sheet_paths(authority)), default=0) + 1
    if number > JOIN_SHEETS_MAX:
        raise LocalError(
            f"this event has reached the limit of {JOIN_SHEETS_MAX} join code sheets; no codes were created"
        )
    return number


def open_office(venue: Path) -> JoinOffice:
    """Open the office, creating its welcome key on first use. Raises the errors of `open_authority`."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    directory, venue_id = authority.directory, authority.root.venue_id
    welcome = ensure_welcome(directory, venue_id)
    if welcome_venue(welcome) != venue_id:
        raise CannotRead(f"{directory / WELCOME_FILE} belongs to another event; restore the authority's own files")
    return JoinOffice(authority, welcome)


def _code_status(
    assignment: join.DeviceAssignment, known: join.JoinSheetLine | None, issued: list[DeviceCertificate], now_s: float
) -> join.JoinCodeStatus:
    if join.find_name_holder(assignment, issued) is not None:
        return join.JoinCodeStatus.JOINED
    if known is None or known.place != assignment:
        # Never invited, or invited with other roles or another zone, so a new code is needed.
        return join.JoinCodeStatus.WITHDRAWN
    return join.code_status(known, issued, now_s)


def _read_sheet(path: Path) -> bytes:
    return read_file(path, bytes_max=JOIN_SHEET_BYTES_MAX, meaning="a sheet of join codes")
