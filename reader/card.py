"""What a wristband shows and what may be written to it next. Pure; docs/spec/card.md is the normative text.

The rules of the two slots, in the order in which they are applied:

1. A slot is *blank* (all zeros), *valid* (a record of this version whose seal verifies under an enrolled device's
   log key), *of an unknown writer* (a record whose writer's key is not held here), or *broken* (anything else;
   a seal of zeros is a write over an empty slot that was torn before it was through with the record). The record that
   a valid one names as its parent is valid too.
2. Two valid slots: the higher seq is the card, if its parent is the record in the other slot; else *disagreeing*.
3. One valid slot: it is the card, unless the other slot holds its child by an unknown writer: falling back there
   would spend a state twice, so the card is *unreadable* until that writer's certificate has arrived.
4. No valid slot: *blank* if both are blank, or if one is blank and the other is broken (the first write ever was
   torn; nothing was on the card). Otherwise *unreadable*.

A write goes to the slot that does not hold the card, so a torn write leaves the card as it was (rule 3), and the
record before the newest one stays on the card as evidence. A slot that a torn write left is erased first: the beginning
of one record and the end of another over the same parent may look like a child by an unknown writer.

Small chips hold packed records under a MAC (mesh.entries.packed_record), which come here as 50 bytes. The same rules
hold. There is one key and no unknown writer, so that nothing has to be erased.
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final, TypeAlias

from mesh.core.currency import Currency
from mesh.core.kinds import Operation
from mesh.core.signing import Domain
from mesh.entries.packed_record import MAC_RECORD_BYTES, has_valid_mac, mac
from mesh.entries.transaction import CREDITS
from mesh.entries.wristband_record import (
    NO_PARENT,
    PACKED_AMOUNT_MINOR_MAX,
    PACKED_PERIOD_MAX,
    PACKED_SEQ_MAX,
    PACKED_TAPS_MAX,
    PACKED_VERSION,
    RECORD_BYTES,
    RECORD_VERSION,
    SIGNED_RECORD_BYTES,
    BadWristbandRecord,
    WristbandRecord,
    decode_record,
    is_signed_by,
    parent_field,
    reader_field,
    record_hash,
)
from mesh.errors import LocalError
from mesh.limits import AMOUNT_MINOR_MAX, CARD_SEQ_MAX
from mesh.ports import StatementSigner

KeysById: TypeAlias = Callable[[bytes], Sequence[bytes]]
"""From a 4-byte key id to the 32-byte log keys of enrolled devices that have it (two by chance, at most)."""

BLANK_SLOT: Final = bytes(SIGNED_RECORD_BYTES)
BLANK_HASH: Final = bytes(32)
"""Stands for the record before the first one, where a hash is asked for."""
FIRST_SEQ: Final = 1


class NotEnoughBalance(LocalError):
    """The sale is above the balance; nothing was written."""


class BalanceTooHigh(LocalError):
    """The balance, or what was spent in all, would pass the largest amount a record holds; nothing was written."""


class CardWornOut(LocalError):
    """The record's seq is at its end; the wristband must be replaced. Nothing was written."""


class AllowanceUsedUp(LocalError):
    """The wristband cannot count further from the tap that last renewed its allowance. Nothing was written."""


class SlotState(Enum):
    """Rule 1 of the module's docstring."""

    BLANK = "blank"
    VALID = "valid"
    UNKNOWN_WRITER = "unknown writer"
    BROKEN = "broken"


@dataclass(frozen=True, slots=True)
class Slot:
    """One slot as read: its bytes, and the record if they parse as one."""

    state: SlotState
    sealed: bytes
    record: WristbandRecord | None


@dataclass(frozen=True, slots=True)
class BlankWristband:
    """No money has ever been on this card; the next write goes to slot 0, or to the one that a tear left."""

    idle: int = 0
    is_torn: bool = False
    """Whether the idle slot is neither blank nor valid, as a torn write leaves it: it is erased before a write."""
    version: int = RECORD_VERSION
    """Of the records that this chip takes."""


@dataclass(frozen=True, slots=True)
class ValidWristband:
    """A card that shows one valid record."""

    record: WristbandRecord
    sealed: bytes
    """The record and its seal as read, 106 bytes or 50: the witness of the next tap."""
    idle: int
    """The slot to write next."""
    previous: WristbandRecord | None
    """The valid record in the idle slot, the parent of `record`; `None` after a tear or on the first record."""
    is_torn: bool = False
    """Whether the idle slot is neither blank nor valid, as a torn write leaves it: it is erased before a write."""


@dataclass(frozen=True, slots=True)
class InconsistentWristband:
    """Two valid slots that are not parent and child: something other than a reader put them there."""

    slots: tuple[WristbandRecord, WristbandRecord]


@dataclass(frozen=True, slots=True)
class UnreadableWristband:
    """No slot can be believed here; `unproven` is the record of an unknown writer, if that is the reason."""

    unproven: WristbandRecord | None
    version: int = RECORD_VERSION
    """Of the records that this chip takes."""


CardView: TypeAlias = BlankWristband | ValidWristband | InconsistentWristband | UnreadableWristband


def card_id(card_id_key: bytes, uid: bytes, serial: bytes) -> bytes:
    """The 8 bytes that stand for one chip at one event: no serial number leaves the reader (docs/spec/card.md).

    `uid` is the chip's anticollision identifier, empty where the chip makes up a new one each time; `serial` is
    what the applet on the chip answers, empty where there is none.
    """
    message = bytes([len(uid)]) + uid + serial
    return hmac.new(card_id_key, b"tapmesh/card-id/1" + message, hashlib.sha256).digest()[:8]


def seal(record: WristbandRecord, signer: StatementSigner, card_mac_key: bytes | None = None) -> bytes:
    """Return the record with the writing device's signature over it, 106 bytes; a packed one with its MAC, 50."""
    encoded = record.encode()
    if record.version == PACKED_VERSION:
        assert card_mac_key is not None, "a chip that needs the key is refused where there is none"
        return encoded + mac(card_mac_key, encoded)
    return encoded + signer.sign(Domain.CARD, encoded)


def open_slot(data: bytes, keys_by_id: KeysById, card_mac_key: bytes | None = None) -> Slot:
    """Judge one slot by rule 1; never raises, whatever the bytes are."""
    if not any(data):
        return Slot(SlotState.BLANK, data, None)
    if len(data) == MAC_RECORD_BYTES:
        return _open_packed(data, card_mac_key)
    if len(data) != SIGNED_RECORD_BYTES or not any(data[RECORD_BYTES:]):
        return Slot(SlotState.BROKEN, data, None)
    try:
        record = decode_record(data[:RECORD_BYTES])
    except BadWristbandRecord:
        return Slot(SlotState.BROKEN, data, None)
    if record.version != RECORD_VERSION:
        return Slot(SlotState.BROKEN, data, None)
    keys = keys_by_id(record.reader)
    if not keys:
        return Slot(SlotState.UNKNOWN_WRITER, data, record)
    sealed_by_one = any(is_signed_by(data, key) for key in keys)
    return Slot(SlotState.VALID if sealed_by_one else SlotState.BROKEN, data, record)


def _open_packed(data: bytes, card_mac_key: bytes | None) -> Slot:
    try:
        record = decode_record(data[:RECORD_BYTES])
    except BadWristbandRecord:
        return Slot(SlotState.BROKEN, data, None)
    if record.version != PACKED_VERSION:
        return Slot(SlotState.BROKEN, data, None)
    if card_mac_key is None:
        return Slot(SlotState.UNKNOWN_WRITER, data, record)
    return Slot(SlotState.VALID if has_valid_mac(card_mac_key, data) else SlotState.BROKEN, data, record)


def is_child(child: WristbandRecord, parent: WristbandRecord) -> bool:
    """Whether `child` is a record written directly over `parent`."""
    return (
        child.card == parent.card
        and child.event == parent.event
        and child.seq == parent.seq + 1
        and child.version == parent.version
        and child.parent == parent_field(child.version, record_hash(parent.encode()))
    )


def read_card(slots: tuple[bytes, bytes], keys_by_id: KeysById, card_mac_key: bytes | None = None) -> CardView:
    """Apply rules 2 to 4 to the two slots as read."""
    shown = _read_linked_slots(slots, keys_by_id)
    if shown is not None:
        return shown
    opened = [open_slot(data, keys_by_id, card_mac_key) for data in slots]
    valid = [index for index in (0, 1) if opened[index].state is SlotState.VALID]
    match valid:
        case [0, 1]:
            return _resolve_two_valid(opened[0], opened[1])
        case [index]:
            return _resolve_one_valid(opened[index], opened[1 - index], idle=1 - index)
        case _:
            return _resolve_none_valid(opened[0], opened[1])


def _read_linked_slots(slots: tuple[bytes, bytes], keys_by_id: KeysById) -> ValidWristband | None:
    """The usual case, in which one seal is enough: whoever wrote a valid child had read its parent and checked it.

    Under a MAC, which costs nothing, a record has 4 bytes of its parent's hash, and they vouch for nobody.
    """
    if {len(data) for data in slots} != {SIGNED_RECORD_BYTES}:
        return None
    try:
        first, second = (decode_record(data[:RECORD_BYTES]) for data in slots)
    except BadWristbandRecord:
        return None
    for child, parent, at in ((first, second, 0), (second, first, 1)):
        if is_child(child, parent) and open_slot(slots[at], keys_by_id).state is SlotState.VALID:
            return ValidWristband(child, slots[at], idle=1 - at, previous=parent)
    return None


def record_of(sealed: bytes) -> WristbandRecord:
    """The record inside bytes that were verified before they were kept, or `BadWristbandRecord`."""
    return decode_record(sealed[:RECORD_BYTES])


def next_record(
    current: WristbandRecord | None,
    operation: Operation,
    amount_minor: int,
    *,
    card: bytes,
    event: bytes,
    reader: bytes,
    currency: Currency,
    version: int = RECORD_VERSION,
) -> WristbandRecord:
    """The record after this operation, or :class:`NotEnoughBalance`, :class:`BalanceTooHigh`, :class:`CardWornOut`.

    `current` is `None` on a blank card, which takes records of this `version`; `reader` is the writing device's 4-byte
    key id. Whether a packed record has room for it all is for :func:`check_capacity` to say, when it is finished.
    """
    version = current.version if current else version
    balance = current.balance if current else 0
    spent = current.offline_spent if current else 0
    if operation in CREDITS:
        balance += amount_minor
    elif amount_minor > balance:
        has, needs = currency.format(balance), currency.format(amount_minor)
        raise NotEnoughBalance(f"not enough balance: has {has}, needs {needs}. Nothing was charged.")
    else:
        balance -= amount_minor
        spent += amount_minor
    if max(balance, spent) > AMOUNT_MINOR_MAX:
        most = currency.format(AMOUNT_MINOR_MAX)
        raise BalanceTooHigh(f"a wristband holds and spends at most {most}. Nothing was charged.")
    if current is not None and current.seq >= CARD_SEQ_MAX:
        raise CardWornOut("this wristband has been written as often as it can be: replace it. Nothing was charged.")
    return WristbandRecord(
        card=card,
        event=event,
        seq=current.seq + 1 if current else FIRST_SEQ,
        balance=balance,
        offline_spent=spent,
        allowance_seq=current.allowance_seq if current else FIRST_SEQ,
        period=current.period if current else 0,
        reader=reader_field(version, reader),
        parent=parent_field(version, record_hash(current.encode())) if current else NO_PARENT,
        version=version,
    )


def check_capacity(record: WristbandRecord, currency: Currency) -> None:
    """Raise :class:`BalanceTooHigh`, :class:`CardWornOut` or :class:`AllowanceUsedUp` where its chip cannot hold it."""
    if record.version != PACKED_VERSION:
        return
    if max(record.balance, record.offline_spent) > PACKED_AMOUNT_MINOR_MAX:
        most = currency.format(PACKED_AMOUNT_MINOR_MAX)
        raise BalanceTooHigh(f"a wristband of this kind holds and spends at most {most}. Nothing was charged.")
    if record.seq > PACKED_SEQ_MAX:
        raise CardWornOut("this wristband has been written as often as it can be: replace it. Nothing was charged.")
    if record.seq - record.allowance_seq > PACKED_TAPS_MAX or record.period > PACKED_PERIOD_MAX:
        raise AllowanceUsedUp(
            f"this wristband was used {PACKED_TAPS_MAX} times, or for {PACKED_PERIOD_MAX} periods, without the venue's "
            "office, and counts no further: try again when the network is back, or replace it. Nothing was charged."
        )


def _resolve_two_valid(first: Slot, second: Slot) -> CardView:
    assert first.record is not None and second.record is not None
    if is_child(second.record, first.record):
        return ValidWristband(second.record, second.sealed, idle=0, previous=first.record)
    if is_child(first.record, second.record):
        return ValidWristband(first.record, first.sealed, idle=1, previous=second.record)
    return InconsistentWristband((first.record, second.record))


def _resolve_one_valid(valid: Slot, other: Slot, *, idle: int) -> CardView:
    assert valid.record is not None
    if (
        other.state is SlotState.UNKNOWN_WRITER
        and other.record is not None
        and not is_child(valid.record, other.record)
        and is_child(other.record, valid.record)
    ):
        return UnreadableWristband(other.record)
    return ValidWristband(valid.record, valid.sealed, idle=idle, previous=None, is_torn=_needs_erase(other))


def _resolve_none_valid(first: Slot, second: Slot) -> CardView:
    states = {first.state, second.state}
    version = PACKED_VERSION if len(first.sealed) == MAC_RECORD_BYTES else RECORD_VERSION
    if states <= {SlotState.BLANK, SlotState.BROKEN} and SlotState.BLANK in states:
        idle, other = (0, first) if second.state is SlotState.BLANK else (1, second)
        return BlankWristband(idle, _needs_erase(other), version)
    for slot in (first, second):
        if slot.state is SlotState.UNKNOWN_WRITER and slot.record is not None:
            return UnreadableWristband(slot.record, version)
    return UnreadableWristband(None, version)


def _needs_erase(slot: Slot) -> bool:
    """Whether a slot that does not hold the card has to be erased before it is written."""
    return slot.state is not SlotState.BLANK and len(slot.sealed) != MAC_RECORD_BYTES
