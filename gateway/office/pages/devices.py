"""Devices: join codes, the state of each device, retirement and revocation."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Final

import trio

from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.replica import Replica
from gateway.office.text.keys import warning_lines
from gateway.office.text.revoke import preview_lines
from mesh.commands.unpublished import office_command
from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import check_device_name, plain_name, same_device_name
from mesh.core.join import DeviceAssignment, JoinCodeStatus, roles_problem
from mesh.core.kinds import SELLING, Role
from mesh.dashboard.sections import device_state
from mesh.entries.rules import RULES_INITIAL, RULES_LATEST, RULES_WRITERS
from mesh.errors import LocalError
from mesh.limits import JOIN_CSV_BYTES_MAX
from mesh.office import revoke as removal
from mesh.office.cutoff.plan import CutoffPreset, CutoffRequest
from mesh.office.cutoff.timeline import build_timeline, cutoff_before
from mesh.office.join_codes import open_office, read_code_records
from mesh.office.join_server import unused_codes
from mesh.office.key_rollout import KeyStatus
from mesh.office.registry_recovery import confirm_moved, recover_from_manager
from mesh.office.state import load_office
from mesh.office.venue import build_bootstrap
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
def add_device(form: Submission) -> Page:
    name, zone = plain_name(form.text("name")), form.text("zone")
    roles = frozenset(role for role in ROLES if role.value in form.all("role"))
    if (problem := check_device_name(name)) is not None:
        raise LocalError(problem)
    if not roles:
        raise LocalError("choose at least one role")
    if (problem := roles_problem(roles)) is not None:
        raise LocalError(problem)
    if zone not in trio.run(load_office, form.venue).config.zones:
        raise LocalError("choose one of the event's zones")
    authority = open_authority(form.venue / AUTHORITY_DIRECTORY)
    if any(same_device_name(name, one.name) for one in unused_codes(authority)):
        raise LocalError(f"{name} already has an unused code. If it is lost, withdraw it and add the device again")
    if any(same_device_name(name, one.name) for one in authority.active_devices()):
        raise LocalError(f"{name} is already enrolled. Choose another name, or retire that device first")
    return _invite(form, [DeviceAssignment(name, roles, zone)], [])


@routes.action("/devices/import", "Creating the join codes")
def import_devices(form: Submission) -> Page:
    data, notes = form.upload("list", csv_bytes_max=JOIN_CSV_BYTES_MAX), list[str]()
    zones = trio.run(load_office, form.venue).config.zones
    return _invite(form, read_device_list(data, zones, note=notes.append), notes)


def _invite(form: Submission, assignments: Sequence[DeviceAssignment], notes: list[str]) -> Page:
    trio.run(recover_from_manager, form.venue)
    office = open_office(form.venue)
    invitations = office.invite(assignments, until_s=None, now_s=time.time(), anew=False)
    slips = [(one.place, str(one.code), qr_svg(str(one.code), error="q")) for one in invitations if one.code]
    if any(one.gets_zone for one in invitations):
        trio.run(build_bootstrap, form.venue)
    for one in invitations:
        if one.gets_zone:
            notes.append(one.zone_notice)
        elif one.code is None:
            reason = "is already enrolled" if one.standing is JoinCodeStatus.JOINED else "already has an unused code"
            notes.append(f"{one.place.name} {reason}.")
    port = form.office.joining.wait_until_listening() if slips else None
    return Page(
        "join_codes.html", slips=slips, notes=notes, root=office.authority.root, joining=form.office.joining, port=port
    )


@routes.action("/devices/withdraw", "Withdrawing the join code")
def withdraw_code(form: Submission) -> Done:
    open_office(form.venue).withdraw(form.text("name"), time.time())
    return Done(f"The join code for {form.text('name')} no longer works.")


@routes.action("/devices/moved", "Saving")
def moved(form: Submission) -> Done:
    confirm_moved(form.venue)
    return Done("The office now uses this directory. Do not use the original any more.")


@routes.page("/devices/remove")
def remove_page(visit: Visit) -> Page:
    authority = open_authority(visit.venue / AUTHORITY_DIRECTORY)
    device = removal.resolve_device(authority, visit.venue, visit.query.get("device", ""), None)
    is_revoked = any(one.serial == device.serial for one in authority.revocations())
    return Page(
        "remove.html", device=device, is_active=device.serial not in authority.released(), is_revoked=is_revoked
    )


@routes.action("/devices/retire", "Retiring the device")
def retire(form: Submission) -> Done:
    authority = open_authority(form.venue / AUTHORITY_DIRECTORY)
    device = removal.resolve_device(authority, form.venue, form.text("device"), None)
    sells, keeps_ledger = bool(device.roles & SELLING), Role.SETTLEMENT in device.roles
    form.confirm(
        "retire_preview.html", button=f"Retire {device.name}", device=device, sells=sells, keeps_ledger=keeps_ledger
    )
    removal.retire(form.venue, device.fingerprint)
    trio.run(removal.sign_retirements, form.venue)
    links = {"Write it off": "/closing"} if sells else {}
    return Done(f"{device.name} is retired. Its name can be used again.", to="/devices", links=links)


@routes.action("/devices/revoke", "Checking the revocation")
def revoke(form: Submission) -> Done:
    name, request = form.text("device"), _cutoff(form)
    preview = trio.run(removal.preview_revocation, form.venue, name, request)
    removal.require_payouts_covered(preview)
    device, advice = preview.record.device, _key_advice(preview.keys, form.venue)
    lines = _paragraphs(preview_lines(preview))
    form.confirm("revoke_preview.html", button=f"Revoke {device.name}", device=device, lines=lines, advice=advice)
    trio.run(removal.revoke, form.venue, name, request)
    links = {"Wristband keys": "/settings#keys"} if advice else {}
    summary = f"{device.name} is revoked. Each device refuses it once the revocation has arrived there."
    return Done(summary, *advice, to="/devices", links=links)


def _cutoff(form: Submission) -> CutoffRequest:
    if form.text("keep") in {preset.value for preset in CutoffPreset}:
        if form.text("time"):
            raise LocalError('select "Those before the time below", or clear the time')
        return CutoffPreset(form.text("keep"))
    try:
        time_ms = int(datetime.fromisoformat(form.text("time")).timestamp() * 1000)
    except (ValueError, OverflowError, OSError) as error:
        raise LocalError("enter the date and time of the theft, such as 2027-07-10 22:15") from error
    record = trio.run(removal.read_device_record, form.venue, form.text("device"))
    cutoff = cutoff_before(build_timeline(record.history), time_ms)
    if cutoff is None:
        raise LocalError(
            "the order of this device's entries is in doubt, so a time cannot select them. Choose an earlier time, or "
            "pick the last valid entry with 'tapmesh venue revoke --list'"
        )
    return cutoff if isinstance(cutoff, CutoffPreset) else [cutoff]


def _key_advice(keys: KeyStatus | None, venue: Path) -> list[str]:
    return [] if keys is None else key_warnings(keys, venue)


def key_warnings(keys: KeyStatus, venue: Path) -> list[str]:
    """Return the command's advice on wristband keys, as paragraphs."""
    text = "\n".join(warning_lines(keys, venue)).replace("\n  ", " ")
    command = office_command(venue, "venue", "keys", "rotate")
    text = text.replace(f"run: {command}", "rotate the key in Settings.").replace(f"with: {command}", "in Settings.")
    return text.splitlines()


def _paragraphs(lines: Iterable[str]) -> list[str]:
    """Join the lines that were wrapped for a terminal."""
    return re.sub(r"(?<=[a-z])\n +(?=')", " ", "\n".join(lines)).splitlines()
