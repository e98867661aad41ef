"""Devices: join codes, a page for each device, replacement, retirement and revocation."""

from collections.abc import Sequence
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final

import trio

from gateway.office.device_rows import ROLE_NAMES, STATES, device_rows, name_roles
from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.pages.this_computer import own_zone
from gateway.office.problem_rows import ProblemRow, ProblemRows
from gateway.office.text.keys import key_warnings
from gateway.office.text.registers import describe_offer
from gateway.office.text.revoke import found_lines, preview_lines
from gateway.office.zone_rows import zone_rows
from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import plain_name, same_device_name
from mesh.core.kinds import SELLING, Role
from mesh.core.text import format_list
from mesh.dashboard.text import natural_order
from mesh.errors import LocalError
from mesh.limits import JOIN_CSV_BYTES_MAX
from mesh.office.bars import DEFAULT_METHODS, describe_methods, method_names, move_register, remove_bar, set_bar
from mesh.office.cutoff.plan import CutoffPreset, CutoffRequest
from mesh.office.cutoff.timeline import build_timeline, cutoff_before
from mesh.office.devices import DEVICE_KINDS, add_device, issue_codes, mark_found, replace_device, retire, withdraw_code
from mesh.office.hosted import keeps_ledger
from mesh.office.join_codes import InvitationResult
from mesh.office.join_server import unused_codes
from mesh.office.key_rollout import KeyStatus
from mesh.office.register_status import read_register_status
from mesh.office.registry_recovery import confirm_moved
from mesh.office.revoke import RevocationPreview, read_device_record, resolve_device, revoke
from mesh.office.spreadsheets.devices import read_device_list
from mesh.office.state import load_office
from mesh.office.traders.book import TraderBook
from mesh.office.traders.drafts import ALL_NIGHTS
from mesh.office.traders.text import nights_text
from mesh.office.venue import read_config
from mesh.payments.formats.join import DeviceAssignment
from mesh.payments.remedies import WriteOffPermanently
from mesh.payments.service.night import read_night
from mesh.payments.views.config.bars import Bar
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.register.predecessors import find_predecessor
from mesh.payments.views.workplaces import bars_in_night
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.web.qr import qr_svg

ROLES: Final = {
    Role.READER: "Bar register: sells",
    Role.TILL: "Till: tops up and pays out",
    Role.GATEWAY: "Gateway: forwards sales to the ledger",
    Role.SETTLEMENT: "Settlement service: keeps the ledger, usually on the gateway",
    Role.COURIER: "Courier: carries sales between zones",
}
_DEVICES_NAMED_MAX: Final = 10

routes = Routes()


@routes.page("/devices")
def devices(visit: Visit) -> Page:
    authority = open_authority(visit.venue / AUTHORITY_DIRECTORY)
    with visit.replica() as replica:
        rows, zones = device_rows(authority, replica), {zone: zone for zone in replica.config.zones}
    filters = {
        "zone": {"": "All zones"} | zones | {row.zone: row.zone for row in rows if row.zone},
        "role": {"": "All roles"} | {role.value: name.capitalize() for role, name in ROLE_NAMES.items()},
        "state": {"": "All states"} | STATES,
    }
    listing = {"rows": [row for row in rows if row.matches(visit.query)], "all_rows": rows, "filters": filters}
    choices = {"kinds": DEVICE_KINDS, "roles": ROLES, "zones": zones, "own_zone": own_zone(replica.config)}
    problems = _problems_of_selection(visit, replica.report)
    return Page(
        "devices.html", **listing, **choices, problems=problems, query=visit.query, joining=visit.office.joining
    )


def _problems_of_selection(visit: Visit, report: NightReport) -> list[ProblemRow]:
    """Return the Overview's advice for the zone or the device that its button leads to."""
    subjects = {visit.query.get("zone"), visit.query.get("search")} - {None, ""}
    # As on Overview, a viewer gets no problems, because they can have wristband numbers.
    if not (subjects and visit.user.may("GET", "/wristbands")):
        return []
    rows = ProblemRows(report, zone_rows(report), visit.user).arrange(report.problems)
    return [one for row in rows for one in (row, *row.folded) if one.problem.subject in subjects]


@routes.page("/devices/bars")
def bars_page(visit: Visit) -> Page:
    with visit.replica() as replica:
        authority = open_authority(visit.venue / AUTHORITY_DIRECTORY)
        rows = device_rows(authority, replica)
        views, former = replica.holdings.views, {row.fingerprint for row in rows if row.is_former}
        stated = {
            one.name: bars_in_night(views, one)[-1] for one in views.devices.all() if one.fingerprint not in former
        }
        statuses = read_register_status(views, authority.active_devices())
        offers = {status.device.name: describe_offer(status, replica.config) for status in statuses}
    registers = sorted({row.name for row in rows if row.roles & SELLING and not row.is_former}, key=natural_order)
    methods = {"method_names": method_names, "describe_methods": describe_methods}
    defaults = {"new_bar": Bar("", DEFAULT_METHODS), "no_bar": Bar("")}
    return Page("bars.html", registers=registers, stated=stated, offers=offers, **methods, **defaults)


@routes.action("/devices/bars", "Saving the bar")
def save_bar(form: Submission) -> Done:
    if form.flag("remove"):
        return Done(*trio.run(remove_bar, form.venue, form.text("name")))
    if form.flag("new") and (bar := read_config(form.venue).bars.get(plain_name(form.text("name")))):
        raise LocalError(f"there already is a bar named {bar.name}. Nothing was changed")
    return Done(*trio.run(set_bar, form.venue, form.text("name"), form.all("register"), form.all("takes")))


@routes.action("/devices/move", "Moving the register")
def move(form: Submission) -> Done:
    return Done(*trio.run(move_register, form.venue, form.text("name"), form.text("bar")))


@routes.page("/devices/show")
def show_device(visit: Visit) -> Page:
    return _device_page(visit, "")


@routes.page("/devices/remove")
def show_revocation_form(visit: Visit) -> Page:
    return _device_page(visit, "revoke")


def _device_page(visit: Visit, action: str) -> Page:
    authority = open_authority(visit.venue / AUTHORITY_DIRECTORY)
    device = resolve_device(authority, visit.venue, visit.query.get("device", ""), None)
    issued = [one for one in authority.issued() if same_device_name(one.name, device.name)]
    successors = [one for one in issued if find_predecessor(one, issued) == device]
    relations = {one.fingerprint: "Replaced by" for one in successors}
    if predecessor := find_predecessor(device, issued):
        relations[predecessor.fingerprint] = "Replaces"
    with visit.replica() as replica:
        views, report = replica.holdings.views, replica.report
        rows = {
            row.fingerprint: row for row in device_rows(authority, replica) if same_device_name(row.name, device.name)
        }
        # A problem that names no serial number is about the device that has the name now.
        serials = {str(device.serial)} if successors else {str(device.serial), ""}
        bar, prices = bars_in_night(views, device)[-1], views.catalogue.current()
        periods = TraderBook.read(replica.holdings).periods(device.serial, ALL_NIGHTS, bar)
        return Page(
            "device.html",
            device=device,
            row=rows.pop(device.fingerprint),
            namesakes=list(rows.values()),
            relations=relations,
            bar=bar,
            sells=bool(device.roles & SELLING),
            offers=[describe_offer(status, replica.config) for status in read_register_status(views, [device])],
            traders=[(name, nights_text(nights)) for nights, name in periods],
            menu=prices.at(*replica.config.bars.names_of(device.name, bar)).products if prices else (),
            problems=[one for one in report.problems if one.subject == device.name and one.serial in serials],
            night=report.night,
            zones={zone: zone for zone in replica.config.zones},
            is_found=views.returns.is_back(device.serial),
            opened=visit.query.get("action", action),
        )


@routes.action("/devices/add", "Creating the join code")
def add(form: Submission) -> Page:
    roles = frozenset(role for role in ROLES if role.value in form.all("role"))
    if kind := DEVICE_KINDS.get(form.text("kind")):
        roles |= kind.roles
    device = DeviceAssignment(plain_name(form.text("name")), roles, form.text("zone"))
    return _codes_page(form, trio.run(add_device, form.venue, device, form.text("bar")), [])


@routes.action("/devices/import", "Creating the join codes")
def import_devices(form: Submission) -> Page:
    data, notes = form.upload("list", csv_bytes_max=JOIN_CSV_BYTES_MAX), list[str]()
    listed = read_device_list(data, trio.run(load_office, form.venue).config.zones, note=notes.append)
    return _codes_page(form, trio.run(issue_codes, form.venue, listed), notes)


def _codes_page(form: Submission, invitations: Sequence[InvitationResult], notes: list[str], **context: object) -> Page:
    slips = [(one.place, str(one.code), qr_svg(str(one.code), error="q")) for one in invitations if one.code]
    notes += [one.zone_notice for one in invitations if one.gets_zone]
    if keeps_ledger(form.venue) and any(Role.SETTLEMENT in place.roles for place, _, _ in slips):
        notes.append("When the server joins, the ledger moves to it, and stops on this computer for good.")
    context |= {"slips": slips, "skipped": [one for one in invitations if not (one.code or one.gets_zone)]}
    port = form.office.joining.wait_until_listening() if slips else None
    root = open_authority(form.venue / AUTHORITY_DIRECTORY).root
    invited = format_list([place.name for place, *_ in slips], _DEVICES_NAMED_MAX)
    context.setdefault("summary", f"Created a join code for {invited}." if slips else "No device needed a join code.")
    context["name_roles"] = name_roles
    return Page("join_codes.html", notes=notes, root=root, joining=form.office.joining, port=port, **context)


@routes.action("/devices/withdraw", "Withdrawing the join code")
def withdraw(form: Submission) -> Done:
    trio.run(withdraw_code, form.venue, form.text("name"))
    return Done(f"The join code for {form.text('name')} no longer works.")


@routes.action("/devices/moved", "Saving")
def moved(form: Submission) -> Done:
    confirm_moved(form.venue)
    return Done("The office now uses this directory.", "Do not use the original any more.")


@routes.action("/devices/replace", "Replacing the device")
def replace(form: Submission) -> Page:
    authority = open_authority(form.venue / AUTHORITY_DIRECTORY)
    device = resolve_device(authority, form.venue, form.text("device"), None)
    condition, zone, advice = form.text("condition"), form.text("zone"), list[str]()
    if condition not in {"broken", "missing", "working", "removed"}:
        raise LocalError("choose what happened to the device. Nothing was changed")
    bar = next(
        (one for one in read_night(form.venue / MANAGER_DIRECTORY).devices if one.serial == str(device.serial)), None
    )
    facts = {"device": device, "condition": condition, "bar": bar, "keeps_ledger": Role.SETTLEMENT in device.roles}

    def review(revocation: RevocationPreview | None) -> None:
        if revocation is None or not revocation.is_duplicate:
            advice.extend(_key_advice(revocation.keys, form.venue) if revocation else ())
            has_code = any(one.name == device.name for one in unused_codes(authority))
            shown = {"lines": preview_lines(revocation) if revocation else None, "advice": advice, "has_code": has_code}
            form.confirm("replace_preview.html", button=f"Replace {device.name}", zone=zone, **shown, **facts)

    cutoff = _cutoff(form) if condition == "missing" else None
    invitations = trio.run(replace_device, form.venue, device, zone, cutoff, review)
    summary = f"{device.name}, which was {condition}, gets a join code for its replacement."
    return _codes_page(form, invitations, advice, summary=summary, **facts)


@routes.action("/devices/found", "Saving")
def found_device(form: Submission) -> Done:
    is_back = form.text("state") == "found"
    state, lines = "found" if is_back else "missing again", list(found_lines(is_back=is_back))

    def review(device: DeviceCertificate) -> None:
        form.confirm("found_preview.html", button=f"Mark as {state}", device=device, is_back=is_back, lines=lines)

    device = trio.run(partial(mark_found, form.venue, form.text("device"), is_back=is_back, review=review))
    return Done(
        f"{device.name} is marked as {state}.", "This applies at each register once it has synced.", to="/devices"
    )


@routes.action("/devices/retire", "Retiring the device")
def retire_device(form: Submission) -> Done:
    def review(device: DeviceCertificate) -> None:
        roles = {"sells": bool(device.roles & SELLING), "keeps_ledger": Role.SETTLEMENT in device.roles}
        form.confirm("retire_preview.html", button=f"Retire {device.name}", device=device, **roles)

    device, _ = trio.run(partial(retire, form.venue, form.text("device"), review=review))
    lines = [f"{device.name} is retired.", "Its name can be used again."]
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
    summary = f"{result.device.name} is revoked, and each device refuses it once the revocation has arrived there."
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
