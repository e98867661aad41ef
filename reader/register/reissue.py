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
from mesh.views.wristbands.number import find_card, number_of
from mesh.views.wristbands.reissues import moves, record_after
from mesh.views.wristbands.statement import (
    Statement,
    account_statement,
    missing_writes,
    records_read,
    replaced_in,
    witness_of,
)
from reader.display import assistance
from reader.register.dispute import borne_text, disown
from reader.tap.commands import Ring
from reader.tap.events import Balance, Red
from reader.tap.venue_views import NO_CURRENCY
from reader.wristbands.statement import HELPED, side_lines

Held: TypeAlias = "Balance | Red | None"
"""What was said of the wristband that was held to this till last."""


class NothingToMove(LocalError):
    """A wristband's account cannot be moved, or not now; nothing was changed."""


async def looked_up(line: str, device: Device, last: Held) -> Ring | None:
    """The order for a command that needs a wristband's account; None for every other command."""
    match line.lower().split():
        case ["reissue", *number, "not", side]:
            card = _named(number, device, last)
            await disown(device, card, side)
            return await _reissue(device, card)
        case ["reissue", *number]:
            return await _reissue(device, _named(number, device, last))
        case ["correct"]:
            if not isinstance(last, Balance) or not last.account.shown:
                raise NothingToMove(
                    "hold the wristband to this till first, without an order, then 'correct' it. Nothing was changed"
                )
            return await _correct(device, last.card, last.account.shown)
        case _:
            return None


def _named(number: Sequence[str], device: Device, last: Held) -> bytes:
    """The wristband with this number; without one, that which was refused here last, and never a good one."""
    if number:
        return find_card("".join(number), device.cards.cards())
    is_of_no_use = isinstance(last, Red) and last.refusal.reason in HELPED
    if last is None or not is_of_no_use or last.card not in device.cards.cards():
        raise NothingToMove(
            "type the number of the wristband whose money is to be moved, like reissue 3f9a-77c2. Nothing was changed"
        )
    return last.card


async def _reissue(device: Device, card: bytes) -> Ring:
    _refuse_if_moved_twice(device, card)
    found, number = await _statement(device, card), number_of(card)
    missing = _missing_text(device, found)
    if not found.movable_minor:
        why = f"there is no money left in the account of wristband {number}"
        if moves(device.cards.account(card)):
            why = f"the money of wristband {number} was moved to another one already"
        raise NothingToMove(". ".join(filter(None, (why, missing, "Nothing was changed"))))
    currency = _currency(device)
    paid = side_lines(device.cards, card, partial(author_name, device))
    borne = borne_text(device, card, currency)
    choice = "" if borne else assistance.choice_text(number, paid, currency)
    whose = f"It is the money of wristband {number}, and goes onto a NEW one"
    note = ". ".join(filter(None, (whose, borne, choice, missing))) + "."
    return Ring(Operation.REISSUE, found.movable_minor, await _newest(device, card, found), note=note)


def _refuse_if_moved_twice(device: Device, card: bytes) -> None:
    """Another new wristband would be held as well."""
    doubled = [one for one in device.cards.standing(card, bytes(32), bytes(8), bytes(16)).conflicts if one.card != card]
    if doubled:
        tills = " and ".join(sorted({author_name(device, tap.log_id) for tap in doubled[0].taps}))
        raise NothingToMove(
            f"the money of wristband {number_of(card)} came from wristband {number_of(doubled[0].card)}, which was "
            f"replaced twice, at {tills}. One of the new wristbands has money that is not there, so both are held, and "
            f"another new one would be held too: ask a manager. Nothing was changed"
        )


async def _newest(device: Device, card: bytes, found: Statement) -> bytes:
    """The record that a reissue names: the newest one known, or what an earlier reissue left behind."""
    account = device.cards.account(card)
    left = []
    for move in moves(account):
        tap = device.cards.ref(card, move)
        left += [record_after(record) for record in replaced_in(await device.read_entry(tap.log_id, tap.seq), tap)]
    consumed = {move.consumed for move in moves(account)}
    last = [record for record in left if record_hash(record)[:HASH_PREFIX_BYTES] not in consumed]
    return min(last, default=found.newest)


async def _correct(device: Device, card: bytes, shown: bytes) -> Ring:
    found, number = await _statement(device, card, shown), number_of(card)
    if found.missing:
        raise NothingToMove(
            f"wristband {number} cannot be corrected yet. {_missing_text(device, found)}. Nothing was changed"
        )
    if found.balance_minor <= decode_record(shown[:RECORD_BYTES]).balance:
        raise NothingToMove(f"wristband {number} shows all that the venue's ledger has for it. Nothing was changed")
    return Ring(Operation.REISSUE, found.balance_minor, shown[:RECORD_BYTES], card)


async def _statement(device: Device, card: bytes, shown: bytes = b"") -> Statement:
    sealed = [shown] if shown else []
    for tap in missing_writes(device.cards, card):
        entries = await device.read_entry(tap.log_id, tap.seq)
        sealed += records_read(entries, tap)
    return account_statement(device.cards, card, [witness_of(data, device.devices) for data in sealed])


def _missing_text(device: Device, found: Statement) -> str:
    """Whose entries are missing; a record names its writer by the beginning of its key id, so it may be several."""

    def writer_name(record: bytes) -> str:
        names = [one.name for one in device.devices.all() if is_writer(record, key_id(one.log_key))]
        return " or ".join(names) or "an unknown device"

    return assistance.missing_text(found.missing, writer_name, _currency(device))


def _currency(device: Device) -> Currency:
    document = device.views.venue.document()
    return NO_CURRENCY if document is None else document.currency
