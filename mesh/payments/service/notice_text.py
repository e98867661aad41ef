"""Rendering of device notices as human-readable text and JSON events."""

from collections.abc import Callable
from typing import Final

from mesh.core.kinds import SELLING
from mesh.payments.formats.ticket_code import ticket_number
from mesh.payments.formatting.labels import roles, roles_text
from mesh.payments.running import notices
from mesh.payments.running.alerts import revocation_alerts
from mesh.payments.running.device import Device
from mesh.payments.views.tickets.duplicates import find_duplicates
from mesh.payments.views.wristbands.evidence import SignedTap, verify_proof
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.risk import Risk, assess_at_reader
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.output import Json, Output

DOWNLOAD_SHOWN_ENTRIES_MIN: Final = 500
"""Smaller downloads appear only in JSON output."""


def emit_notice(notice: notices.DeviceNotice, device: Device, output: Output) -> None:
    match notice:
        case notices.DoubleSpendDetected():
            _emit_double_spend(notice, device, output)
        case notices.TicketLoadedTwice(ticket):
            _emit_duplicate_credit(ticket, device, output)
        case notices.ForkDetected(log_id, from_seq):
            author = author_name(device, log_id)
            sales = "Its sales are kept and the bar is paid. " if _may_sell(device, device.trust.author(log_id)) else ""
            text = (
                f"FORK in a log of {author}: take that device out of service, as it may have been copied. {sales}"
                f"Entries from {from_seq} on are untrusted until the office decides (log {log_id.hex()})"
            )
            output.emit("fork", text, log=log_id.hex(), device=author, from_seq=from_seq)
        case notices.RevocationReceived():
            _emit_revocation(notice, device, output)
        case notices.DownloadPlanned(log_id, entries, size):
            text = f"receiving {entries:,} log entries written by {author_name(device, log_id)} ({size / 1e6:.1f} MB)"
            shown = text if entries >= DOWNLOAD_SHOWN_ENTRIES_MIN else None
            output.emit("plan", shown, log=log_id.hex(), entries=entries, bytes=size)
        case notices.PeerConnected(peer):
            text = f"connected to {peer.name} ({roles_text(peer)})"
            output.emit("met", text, peer=peer.name, roles=roles(peer))
        case notices.PeerDisconnected(peer, reason, description):
            text = f"disconnected from {peer.name}: {description}"
            output.emit("parted", text, peer=peer.name, reason=reason)
        case notices.PeerInSync(peer, seconds):
            text = f"in sync with {peer.name} ({device.entries_held:,} log entries)"
            output.emit("in_step", text, peer=peer.name, ms=round(seconds * 1000, 1), entries=device.entries_held)
        case notices.OperatorNote(text):
            output.emit("note", text, text=text)


def author_name(device: Device, log_id: bytes) -> str:
    """Return the name of a log's author, or the log id if its genesis has not arrived."""
    log = device.node.frontier.logs.get(log_id)
    return log_id.hex() if log is None else log.genesis.certificate.name


def device_name(device: Device, serial: int) -> str:
    """Return a device's name, or a description by serial number if it is unknown."""
    certificate = device.devices.by_serial(serial)
    return f"the device with serial number {serial:x}" if certificate is None else certificate.name


def _may_sell(device: Device, serial: int | None) -> bool:
    certificate = None if serial is None else device.devices.by_serial(serial)
    return certificate is None or bool(certificate.roles & SELLING)


def _emit_revocation(notice: notices.RevocationReceived, device: Device, output: Output) -> None:
    statement = notice.statement
    name, own = device_name(device, statement.serial), statement.serial == device.certificate.serial
    cutoff = ", ".join(f"log {log_id.hex()} to entry {position.seq}" for log_id, position in statement.cut.items())
    subject = f"THIS DEVICE, {name}," if own else name
    text = (
        f"REVOKED: {subject} is no longer trusted (revocation {statement.number}). Entries "
        f"that stay valid: {cutoff or 'none'}"
    )
    if statement.is_chained:
        text += ", and the earlier logs that these list"
    if _may_sell(device, statement.serial):
        text += ". Its other sales are kept and the bar is paid"
    if len(device.node.revocations.holding(statement.serial)) > 1:
        text += ". The office signed two revocations with that number: only entries within both cutoffs are valid"
    if own:
        (alert,) = revocation_alerts(device.certificate, device.node.revocations, device.identity.directory)
        text += f". This device keeps its entries: {alert.todo}"
    output.emit(
        "revoked",
        text,
        device=name,
        serial=str(statement.serial),
        number=statement.number,
        own=own,
        cut=[
            {"log": log_id.hex(), "seq": position.seq, "id": position.id.hex()}
            for log_id, position in statement.cut.items()
        ],
    )


def _emit_double_spend(notice: notices.DoubleSpendDetected, device: Device, output: Output) -> None:
    amount = amount_formatter(device)
    risk = assess_at_reader(device.cards.account(notice.conflict.card)).get(notice.conflict.consumed, Risk())
    # Use the proof rather than the view, so that everything shown is independently verifiable.
    taps = verify_proof(notice.case, device.root).taps
    places = " and ".join(_describe_tap(tap, amount) for tap in taps)
    number = wristband_number(notice.conflict.card)
    text = (
        f"DOUBLE SPEND of wristband {number}: {risk.describe(amount)}. The wristband is now blocked here, and both "
        f"bars are paid. See 'tapmesh cases show {number}'. The same balance was used at {places}"
    )
    if not notice.conflict.is_clone:
        text = (
            f"REPLACED wristband {number} was also used elsewhere: {risk.describe(amount)}. It is declined here now. "
            f"See 'tapmesh cases show {number}'. The same balance was used at {places}"
        )
    output.emit(
        "conflict",
        text,
        card=notice.conflict.card.hex(),
        consumed=notice.conflict.consumed.hex(),
        at_risk_minor=risk.at_risk_minor,
        lost_minor=risk.lost_minor,
        surfaced_at=unix_ms(),
        taps=[_tap_fields(tap) for tap in taps],
        case=notice.case.hex(),
    )


def _emit_duplicate_credit(ticket: bytes, device: Device, output: Output) -> None:
    with device.views.changing:
        loads, duplicates = device.views.tickets.credit(ticket).loads, find_duplicates(device.views.tickets, ticket)
    if not (open_minor := sum(max(0, one.open_minor - one.cancelled_minor) for one in duplicates)):
        return
    fields: list[dict[str, Json]] = [load.fields(author_name(device, load.log_id)) for load in loads]
    places = " and ".join(
        "{till} (wristband {wristband}, log {log} seq {seq}, entry {entry})".format_map(load) for load in fields
    )
    text = (
        f"DOUBLE SPEND of ticket {ticket_number(ticket)}: {amount_formatter(device)(open_minor)} was loaded twice. The "
        f"duplicate cannot be spent or paid out here. See 'tapmesh tickets show'. It was loaded at {places}"
    )
    output.emit("duplicate_credit", text, ticket=ticket_number(ticket), amount_minor=open_minor, loads=fields)


def _describe_tap(tap: SignedTap, amount: Callable[[int], str]) -> str:
    return (
        f"{tap.device.name} ({amount(tap.tap.fact.amount_minor)}, log {tap.entry.log_id.hex()} seq {tap.entry.seq}, "
        f"entry {tap.entry.id.hex()})"
    )


def _tap_fields(tap: SignedTap) -> dict[str, Json]:
    return {
        "reader": tap.device.name,
        "amount_minor": tap.tap.fact.amount_minor,
        "log": tap.entry.log_id.hex(),
        "seq": tap.entry.seq,
        "entry": tap.entry.id.hex(),
        "tap": tap.tap.fact.tap_id.hex(),
        "time_ms": tap.entry.time_ms,
    }


def amount_formatter(device: Device) -> Callable[[int], str]:
    """Return a formatter for the venue's currency, or for minor units if the currency is unknown."""
    document = device.venue.document()
    return (lambda amount: f"{amount} minor units") if document is None else document.currency.format
