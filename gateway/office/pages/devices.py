"""Devices: join codes, the state of each device, retirement and revocation."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final

import trio

from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.replica import Replica
from gateway.office.text.keys import key_warnings
from gateway.office.text.revoke import found_lines, preview_lines
from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import plain_name
from mesh.core.join import DeviceAssignment, JoinCodeStatus
from mesh.core.kinds import SELLING, Role
from mesh.dashboard.sections import device_state
from mesh.entries.rules import RULES_INITIAL, RULES_LATEST, RULES_WRITERS
from mesh.errors import LocalError
from mesh.limits import JOIN_CSV_BYTES_MAX
from mesh.office.cutoff.plan import CutoffPreset, CutoffRequest
from mesh.office.cutoff.timeline import build_timeline, cutoff_before
from mesh.office.devices import add_device, issue_codes, mark_found, retire, withdraw_code
from mesh.office.join_codes import InvitationResult, read_code_records
from mesh.office.join_server import unused_codes
from mesh.office.key_rollout import KeyStatus
from mesh.office.registry_recovery import confirm_moved
from mesh.office.revoke import RevocationPreview, read_device_record, resolve_device, revoke
from mesh.office.state import load_office
from mesh.remedies import WriteOffPermanently
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, Authority, open_authority
from mesh.shell.service.notice_text import roles_text
from mesh.spreadsheets.devices import read_device_list
from mesh.views.night.undelivered import locate_devices
from mesh.web.qr import qr_svg

ROLES: Final = {
    Role.READER: "Reader: sells at a bar",
    Role.TILL: "Till: tops up and pays out",
    Role.GATEWAY: "Gateway: forwards sales to the ledger",
    Role.SETTLEMENT: "Settlement service: keeps the ledger, usually on the gateway",
    Role.COURIER: "Courier: carries sales between zones",
}

routes = Routes()


@dataclass(frozen=True, slots=True)
class DeviceRow:
    certificate: DeviceCertificate
    roles: str
    zone: str
    state: str
    version: str
    standing: str
    """One of "own", "active", "retired" and "revoked"."""


@routes.page("/devices")
def devices(visit: Visit) -> Page:
    authority = open_authority(visit.venue / AUTHORITY_DIRECTORY)
    with visit.replica() as replica:
        rows, zones = _device_rows(authority, replica), {zone: zone for zone in replica.config.zones}
    roles = {role.value: label for role, label in ROLES.items()}
    waiting, joining = unused_codes(authority), visit.office.joining
    return Page(
        "devices.html", rows=rows, roles=roles, zones=zones, waiting=waiting, joining=joining, authority=authority
    )


def _device_rows(authority: Authority, replica: Replica) -> list[DeviceRow]:
    views, report = replica.holdings.views, replica.report
    states = {one.serial: "Active" if one.presence.is_active else "Silent" for one in report.gateways}
    states |= {one.serial: device_state(report, one) for one in report.devices}
    zones = locate_devices(views, {})
    listed_zones = {record.place.name: record.place.zone for record in read_code_records(authority)}
    standings = dict.fromkeys(authority.released(), "retired") | {
        one.serial: "revoked" for one in authority.revocations()
    }
    standings[replica.holdings.certificate.serial] = "own"
    rows = []
    for one in authority.issued():
        standing = standings.get(one.serial, "active")
        state = {"own": "This office", "active": states.get(str(one.serial), "Enrolled")}.get(
            standing, standing.title()
        )
        if standing == "revoked" and views.returns.is_back(one.serial):
            state = "Revoked, found"
        zone = zones.get(one.serial) or listed_zones.get(one.name) or ""
        version = _version(views.rules.known(one.serial)) if one.roles & RULES_WRITERS else ""
        rows.append(DeviceRow(one, roles_text(one), zone, state, version, standing))
    return sorted(rows, key=lambda row: (row.standing != "active", _natural(row.certificate.name)))


def _version(rules: int) -> str:
    """Devices report the newest accounting rules that they support, not their release."""
    if rules == RULES_INITIAL:
        return "Not reported"
    return f"Rules {rules}, {'current' if rules >= RULES_LATEST else 'needs an update'}"


def _natural(name: str) -> str:
    return re.sub(r"\d+", lambda digits: digits[0].zfill(20), name.casefold())


@routes.action("/devices/add", "Creating the join code")
def add(form: Submission) -> Page:
    roles = frozenset(role for role in ROLES if role.value in form.all("role"))
    device = DeviceAssignment(plain_name(form.text("name")), roles, form.text("zone"))
    return _codes_page(form, trio.run(add_device, form.venue, device), [])


@routes.action("/devices/import", "Creating the join codes")
def import_devices(form: Submission) -> Page:
    data, notes = form.upload("list", csv_bytes_max=JOIN_CSV_BYTES_MAX), list[str]()
    listed = read_device_list(data, trio.run(load_office, form.venue).config.zones, note=notes.append)
    return _codes_page(form, trio.run(issue_codes, form.venue, listed), notes)


def _codes_page(form: Submission, invitations: Sequence[InvitationResult], notes: list[str]) -> Page:
    slips = [(one.place, str(one.code), qr_svg(str(one.code), error="q")) for one in invitations if one.code]
    for one in invitations:
        if one.gets_zone:
            notes.append(one.zone_notice)
        elif one.code is None:
            reason = "is already enrolled" if one.standing is JoinCodeStatus.JOINED else "already has an unused code"
            notes.append(f"{one.place.name} {reason}.")
    port = form.office.joining.wait_until_listening() if slips else None
    root = open_authority(form.venue / AUTHORITY_DIRECTORY).root
    return Page("join_codes.html", slips=slips, notes=notes, root=root, joining=form.office.joining, port=port)


@routes.action("/devices/withdraw", "Withdrawing the join code")
def withdraw(form: Submission) -> Done:
    trio.run(withdraw_code, form.venue, form.text("name"))
    return Done(f"The join code for {form.text('name')} no longer works.")


@routes.action("/devices/moved", "Saving")
def moved(form: Submission) -> Done:
    confirm_moved(form.venue)
    return Done("The office now uses this directory. Do not use the original any more.")


@routes.page("/devices/remove")
def remove_page(visit: Visit) -> Page:
    authority = open_authority(visit.venue / AUTHORITY_DIRECTORY)
    device = resolve_device(authority, visit.venue, visit.query.get("device", ""), None)
    is_revoked = any(one.serial == device.serial for one in authority.revocations())
    is_active, is_found = device.serial not in authority.released(), False
    if is_revoked:
        with visit.replica() as replica:
            is_found = replica.holdings.views.returns.is_back(device.serial)
    return Page("remove.html", device=device, is_active=is_active, is_revoked=is_revoked, is_found=is_found)


@routes.action("/devices/found", "Saving")
def found_device(form: Submission) -> Done:
    is_back = form.text("state") == "found"
    state, lines = "found" if is_back else "missing again", list(found_lines(is_back=is_back))

    def review(device: DeviceCertificate) -> None:
        form.confirm("found_preview.html", button=f"Mark as {state}", device=device, is_back=is_back, lines=lines)

    device = trio.run(partial(mark_found, form.venue, form.text("device"), is_back=is_back, review=review))
    return Done(f"{device.name} is marked as {state}. This applies at each bar once it has synced.", to="/devices")


@routes.action("/devices/retire", "Retiring the device")
def retire_device(form: Submission) -> Done:
    def review(device: DeviceCertificate) -> None:
        roles = {"sells": bool(device.roles & SELLING), "keeps_ledger": Role.SETTLEMENT in device.roles}
        form.confirm("retire_preview.html", button=f"Retire {device.name}", device=device, **roles)

    device, _ = trio.run(partial(retire, form.venue, form.text("device"), review=review))
    lines = [f"{device.name} is retired. Its name can be used again."]
    if device.roles & SELLING:
        lines.append(WriteOffPermanently(device.fingerprint).offer("Nights wait for it until it is written off."))
    return Done(*lines, to="/devices")


@routes.action("/devices/revoke", "Checking the cutoff")
def revoke_device(form: Submission) -> Done:
    def review(preview: RevocationPreview) -> None:
        if not preview.is_duplicate:
            shown = {"lines": preview_lines(preview), "advice": _key_advice(preview.keys, form.venue)}
            name, is_revoked = preview.record.device.name, preview.record.is_revoked
            action = f"Change the cutoff of {name}" if is_revoked else f"Revoke {name}"
            form.confirm("revoke_preview.html", button=action, heading=action, is_revoked=is_revoked, **shown)

    result = trio.run(partial(revoke, form.venue, form.text("device"), _cutoff(form), review=review))
    summary = f"{result.device.name} is revoked. Each device refuses it once the revocation has arrived there."
    if result.was_revoked:
        summary = f"The cutoff of {result.device.name} {'was changed' if result.is_new else 'stays as it is'}."
    return Done(summary, *_key_advice(result.keys, form.venue), to="/devices")


def _cutoff(form: Submission) -> CutoffRequest:
    if form.text("keep") in {preset.value for preset in CutoffPreset}:
        if form.text("time"):
            raise LocalError('select "Those before the time below", or clear the time')
        return CutoffPreset(form.text("keep"))
    try:
        time_ms = int(datetime.fromisoformat(form.text("time")).timestamp() * 1000)
    except (ValueError, OverflowError, OSError) as error:
        raise LocalError("enter the date and time of the theft, such as 2027-07-10 22:15") from error
    record = trio.run(read_device_record, form.venue, form.text("device"))
    cutoff = cutoff_before(build_timeline(record.history), time_ms)
    if cutoff is None:
        raise LocalError(
            "the order of this device's entries is in doubt, so a time cannot select them. Choose an earlier time, or "
            "pick the last valid entry with 'tapmesh venue revoke --list'"
        )
    return cutoff if isinstance(cutoff, CutoffPreset) else [cutoff]


def _key_advice(keys: KeyStatus | None, venue: Path) -> list[str]:
    return [] if keys is None else key_warnings(keys, venue)
