"""What a till looks up before it moves an account: `reissue` after a loss or a copy, `correct` after a mistake.

Both read the entries in which a record without an entry of its own was seen, and check its seal, so that what was paid
at a reader that has died is taken off, and what that reader gave up is not (mesh.views.wristbands.statement).

`reissue 3f9a-77c2 not 2` also says that the second side of a double spend is not the guest's (reader.disown). That is
signed before anything is moved. So a power cut between the two loses nothing, and the command can be typed again.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import TypeAlias

from mesh.core.currency import Currency
from mesh.core.kinds import Operation
from mesh.entries.transaction import HASH_PREFIX_BYTES
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, is_writer, key_id, record_hash
from mesh.errors import LocalError
from mesh.shell.devices.device import Device
from mesh.shell.service.notice_text import author_name
from mesh.views.wristbands.number import find_wristband, wristband_number
from mesh.views.wristbands.reissues import outgoing_reissues, record_after_reissue
from mesh.views.wristbands.statement import (
    AccountStatement,
    account_statement,
    identify_signer,
    missing_writes,
    records_read,
    records_replaced,
)
from reader.display import assistance
from reader.register.dispute import reimburse_side, reimbursement_text
from reader.tap.commands import NewOrder
from reader.tap.events import Balance, Red
from reader.tap.venue_views import NO_CURRENCY
from reader.wristbands.statement import REISSUE_REASONS, side_lines

LastPresented: TypeAlias = "Balance | Red | None"
"""What was said of the wristband that was held to this till last."""


class CannotReissue(LocalError):
    """A wristband's account cannot be moved, or not now; nothing was changed."""


async def parse_account_command(line: str, device: Device, last: LastPresented) -> NewOrder | None:
    """The order for a command that needs a wristband's account; None for every other command."""
    match line.lower().split():
        case ["reissue", *number, "not", side]:
            card = _select_wristband(number, device, last)
            await reimburse_side(device, card, side)
            return await _reissue(device, card)
        case ["reissue", *number]:
            return await _reissue(device, _select_wristband(number, device, last))
        case ["correct"]:
            if not isinstance(last, Balance) or not last.account.signed_record:
                raise CannotReissue(
                    "hold the wristband to this till first, without an order, then 'correct' it. Nothing was changed"
                )
            return await _correct(device, last.card, last.account.signed_record)
        case _:
            return None


def _select_wristband(number: Sequence[str], device: Device, last: LastPresented) -> bytes:
    """The wristband with this number; without one, that which was refused here last, and never a good one."""
    if number:
        return find_wristband("".join(number), device.cards.cards())
    is_of_no_use = isinstance(last, Red) and last.refusal.reason in REISSUE_REASONS
    if last is None or not is_of_no_use or last.card not in device.cards.cards():
        raise CannotReissue(
            "type the number of the wristband whose money is to be moved, like reissue 3f9a-77c2. Nothing was changed"
        )
    return last.card


async def _reissue(device: Device, card: bytes) -> NewOrder:
    _refuse_if_moved_twice(device, card)
    found, number = await _statement(device, card), wristband_number(card)
    missing = _missing_text(device, found)
    if not found.movable_minor:
        why = f"there is no money left in the account of wristband {number}"
        if outgoing_reissues(device.cards.account(card)):
            why = f"the money of wristband {number} was moved to another one already"
        raise CannotReissue(". ".join(filter(None, (why, missing, "Nothing was changed"))))
    currency = _currency(device)
    paid = side_lines(device.cards, card, partial(author_name, device))
    borne = reimbursement_text(device, card, currency)
    choice = "" if borne else assistance.choice_text(number, paid, currency)
    whose = f"It is the money of wristband {number}, and goes onto a NEW one"
    note = ". ".join(filter(None, (whose, borne, choice, missing))) + "."
    return NewOrder(Operation.REISSUE, found.movable_minor, await _record_to_consume(device, card, found), note=note)


def _refuse_if_moved_twice(device: Device, card: bytes) -> None:
    """Another new wristband would be held as well."""
    doubled = [one for one in device.cards.standing(card, bytes(32), bytes(8), bytes(16)).conflicts if one.card != card]
    if doubled:
        tills = " and ".join(sorted({author_name(device, tap.log_id) for tap in doubled[0].taps}))
        raise CannotReissue(
            f"the money of wristband {wristband_number(card)} came from wristband {wristband_number(doubled[0].card)}, which was "
            f"replaced twice, at {tills}. One of the new wristbands has money that is not there, so both are held, and "
            f"another new one would be held too: ask a manager. Nothing was changed"
        )


async def _record_to_consume(device: Device, card: bytes, found: AccountStatement) -> bytes:
    """The record that a reissue names: the newest one known, or what an earlier reissue left behind."""
    account = device.cards.account(card)
    left = []
    for move in outgoing_reissues(account):
        tap = device.cards.ref(card, move)
        left += [
            record_after_reissue(record)
            for record in records_replaced(await device.read_entry(tap.log_id, tap.seq), tap)
        ]
    consumed = {move.consumed for move in outgoing_reissues(account)}
    last = [record for record in left if record_hash(record)[:HASH_PREFIX_BYTES] not in consumed]
    return min(last, default=found.newest)


async def _correct(device: Device, card: bytes, shown: bytes) -> NewOrder:
    found, number = await _statement(device, card, shown), wristband_number(card)
    if found.missing:
        raise CannotReissue(
            f"wristband {number} cannot be corrected yet. {_missing_text(device, found)}. Nothing was changed"
        )
    if found.balance_minor <= decode_record(shown[:RECORD_BYTES]).balance:
        raise CannotReissue(f"wristband {number} shows all that the venue's ledger has for it. Nothing was changed")
    return NewOrder(Operation.REISSUE, found.balance_minor, shown[:RECORD_BYTES], card)


async def _statement(device: Device, card: bytes, shown: bytes = b"") -> AccountStatement:
    sealed = [shown] if shown else []
    for tap in missing_writes(device.cards, card):
        entries = await device.read_entry(tap.log_id, tap.seq)
        sealed += records_read(entries, tap)
    return account_statement(device.cards, card, [identify_signer(data, device.devices) for data in sealed])


def _missing_text(device: Device, found: AccountStatement) -> str:
    """Whose entries are missing; a record names its writer by the beginning of its key id, so it may be several."""

    def writer_name(record: bytes) -> str:
        names = [one.name for one in device.devices.all() if is_writer(record, key_id(one.log_key))]
        return " or ".join(names) or "an unknown device"

    return assistance.missing_text(found.missing, writer_name, _currency(device))


def _currency(device: Device) -> Currency:
    document = device.views.venue.document()
    return NO_CURRENCY if document is None else document.currency
