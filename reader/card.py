"""Wristband state: interpret a chip's two slots and build the next record. No I/O; docs/spec/card.md is normative.

In this module's API, *card* means wristband and a *seal* is a record's Ed25519 signature or MAC.

The slots form a double buffer. A write goes to the idle slot, so a torn (interrupted) write leaves the current record
intact, and the previous record stays on the chip as evidence. Reading applies these rules in order:

1. A slot is *blank* (all zeros), *valid* (signed by an enrolled device's log key, or the parent of a valid record),
   from an *unknown writer* (the signer's key is not known here), or *broken* (anything else, including the all-zero
   signature that a torn write to a blank slot leaves).
2. Two valid slots: the child is current. If neither is the other's child, the wristband is *inconsistent*.
3. One valid slot: it is current, unless the other slot has its child from an unknown writer. Falling back would then
   spend a state twice, so the wristband is *unreadable* until that writer's certificate arrives.
4. No valid slot: the wristband is *blank* if one slot is blank and the other is blank or broken (its first write was
   torn). Otherwise it is *unreadable*.

A torn slot is erased before reuse, because a mix of two sibling records can look like a child from an unknown writer.
NTAG21x chips store packed records with a MAC (:mod:`.entries.packed_record`), expanded here to 50 bytes. The same
rules apply, but with one shared key there are no unknown writers and nothing needs erasing.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from mesh.core.kinds import Operation
from mesh.core.signing import Domain
from mesh.errors import LocalError
from mesh.limits import AMOUNT_MINOR_MAX, CARD_SEQ_MAX
from mesh.messages import _
from mesh.payments.entries.packed_record import MAC_RECORD_BYTES, has_valid_mac, mac
from mesh.payments.entries.transaction import CREDITS
from mesh.payments.entries.wristband_record import (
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
from mesh.payments.formats.currency import Currency
from mesh.ports import StatementSigner

type KeysById = Callable[[bytes], Sequence[bytes]]
"""Maps a 4-byte key id to the matching 32-byte log keys of enrolled devices. Key ids can collide."""

BLANK_SLOT: Final = bytes(SIGNED_RECORD_BYTES)
BLANK_HASH: Final = bytes(32)
"""Placeholder for the record hash of a blank wristband."""
FIRST_SEQ: Final = 1
_WORN_OUT: Final = _("replace this wristband at a till: it is worn out. Nothing was charged.").vary(
    at_till="replace this wristband: it is worn out. Nothing was changed."
)


class NotEnoughBalance(LocalError):
    """The sale is above the balance; nothing was written."""


class BalanceTooHigh(LocalError):
    """The balance or the offline spend would overflow its record field; nothing was written."""


class CardWornOut(LocalError):
    """The sequence number is exhausted and the wristband must be replaced; nothing was written."""


class AllowanceUsedUp(LocalError):
    """A packed record's offline tap counter or period would overflow; nothing was written."""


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
    """A wristband that has never stored money. The next write goes to slot `idle`: the torn slot if any, else 0."""

    idle: int = 0
    is_torn: bool = False
    """True if the idle slot must be erased before it is written."""
    version: int = RECORD_VERSION
    """The record version that this chip stores."""


@dataclass(frozen=True, slots=True)
class ValidWristband:
    """A wristband with a valid current record."""

    record: WristbandRecord
    sealed: bytes
    """The record with its signature (106 bytes) or MAC (50 bytes), as read. The next tap logs it as evidence."""
    idle: int
    """The slot to write next."""
    previous: WristbandRecord | None
    """The valid record in the idle slot, the parent of `record`; `None` after a tear or on the first record."""
    is_torn: bool = False
    """True if the idle slot must be erased before it is written."""


@dataclass(frozen=True, slots=True)
class InconsistentWristband:
    """Two valid records that are not parent and child. Readers never produce this state."""

    slots: tuple[WristbandRecord, WristbandRecord]


@dataclass(frozen=True, slots=True)
class UnreadableWristband:
    """A wristband whose state cannot be verified. `unproven` is set if the cause is an unknown writer's record."""

    unproven: WristbandRecord | None
    version: int = RECORD_VERSION
    """The record version that this chip stores."""
    slots: tuple[bytes, bytes] | None = field(default=None, compare=False, repr=False)
    """What was read, if the writer's certificate could make it valid."""

    def names_card(self, card: bytes) -> bool:
        """Return True if an unknown writer's record is for this wristband id, and was not copied from another chip."""
        return self.unproven is not None and self.unproven.card == card


type CardView = BlankWristband | ValidWristband | InconsistentWristband | UnreadableWristband


def seal(record: WristbandRecord, signer: StatementSigner, card_mac_key: bytes | None = None) -> bytes:
    """Return the encoded record with its signature (106 bytes), or with its MAC if it is packed (50 bytes)."""
    encoded = record.encode()
    if record.version == PACKED_VERSION:
        assert card_mac_key is not None, "NTAG21x chips are rejected earlier if there is no MAC key"
        return encoded + mac(card_mac_key, encoded)
    return encoded + signer.sign(Domain.CARD, encoded)


def open_slot(data: bytes, keys_by_id: KeysById, card_mac_key: bytes | None = None) -> Slot:
    """Parse, verify and classify one slot (rule 1). Never raises."""
    if not any(data):
        return Slot(SlotState.BLANK, data, None)
    is_packed = len(data) == MAC_RECORD_BYTES
    if not is_packed and (len(data) != SIGNED_RECORD_BYTES or not any(data[RECORD_BYTES:])):
        return Slot(SlotState.BROKEN, data, None)
    try:
        record = decode_record(data[:RECORD_BYTES])
    except BadWristbandRecord:
        return Slot(SlotState.BROKEN, data, None)
    if record.version != (PACKED_VERSION if is_packed else RECORD_VERSION):
        return Slot(SlotState.BROKEN, data, None)
    if is_packed:
        return _open_packed(data, record, card_mac_key)
    keys = keys_by_id(record.reader)
    if not keys:
        return Slot(SlotState.UNKNOWN_WRITER, data, record)
    is_signed = any(is_signed_by(data, key) for key in keys)
    return Slot(SlotState.VALID if is_signed else SlotState.BROKEN, data, record)


def _open_packed(data: bytes, record: WristbandRecord, card_mac_key: bytes | None) -> Slot:
    if card_mac_key is None:
        return Slot(SlotState.UNKNOWN_WRITER, data, record)
    return Slot(SlotState.VALID if has_valid_mac(card_mac_key, data) else SlotState.BROKEN, data, record)


def is_child(child: WristbandRecord, parent: WristbandRecord) -> bool:
    """Return True if `child` is the direct successor of `parent`."""
    return (
        child.card == parent.card
        and child.event == parent.event
        and child.seq == parent.seq + 1
        and child.version == parent.version
        and child.parent == parent_field(child.version, record_hash(parent.encode()))
    )


def read_card(slots: tuple[bytes, bytes], keys_by_id: KeysById, card_mac_key: bytes | None = None) -> CardView:
    """Determine a wristband's state from the raw bytes of its two slots (rules 2 to 4)."""
    linked = _read_linked_slots(slots, keys_by_id)
    if linked is not None:
        return linked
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
    """Fast path: verify only the child's signature, because the child's writer has already verified the parent.

    Not used for packed records: a MAC is cheap, and their 4-byte parent hash is too short to authenticate the parent.
    """
    if {len(data) for data in slots} != {SIGNED_RECORD_BYTES}:
        return None
    try:
        first, second = (decode_record(data[:RECORD_BYTES]) for data in slots)
    except BadWristbandRecord:
        return None
    for child, parent, position in ((first, second, 0), (second, first, 1)):
        if is_child(child, parent) and open_slot(slots[position], keys_by_id).state is SlotState.VALID:
            return ValidWristband(child, slots[position], idle=1 - position, previous=parent)
    return None


def record_of(sealed: bytes) -> WristbandRecord:
    """Decode an already verified slot without checking its seal. Raises `BadWristbandRecord`."""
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
    """Return the record that results from applying an operation. Pass the final record to :func:`check_capacity`.

    `current` is None for a blank wristband, and only then is `version` used. `reader` is the writer's 4-byte key id.
    Raises :class:`NotEnoughBalance`, :class:`BalanceTooHigh` or :class:`CardWornOut`.
    """
    version = current.version if current else version
    balance = current.balance if current else 0
    spent = current.offline_spent if current else 0
    if operation in CREDITS:
        balance += amount_minor
    else:
        check_balance(balance, amount_minor, currency)
        balance -= amount_minor
        spent += amount_minor
    if max(balance, spent) > AMOUNT_MINOR_MAX:
        maximum = currency.format(AMOUNT_MINOR_MAX)
        text = _("enter a smaller amount: a wristband's limit is {amount}. Nothing was charged.").vary(
            no_charge="enter a smaller amount: a wristband's limit is {amount}. Nothing was changed."
        )
        raise BalanceTooHigh(text.format(amount=maximum))
    if current is not None and current.seq >= CARD_SEQ_MAX:
        raise CardWornOut(_WORN_OUT)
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


def check_balance(balance_minor: int, debit_minor: int, currency: Currency) -> None:
    """Raise :class:`NotEnoughBalance` unless the balance covers the debit."""
    if debit_minor > balance_minor:
        text = _("not enough balance: has {balance}, needs {amount}. Nothing was charged.")
        raise NotEnoughBalance(text.format(balance=currency.format(balance_minor), amount=currency.format(debit_minor)))


def check_capacity(record: WristbandRecord, currency: Currency) -> None:
    """Raise :class:`BalanceTooHigh`, :class:`CardWornOut` or :class:`AllowanceUsedUp` if a packed field overflows."""
    if record.version != PACKED_VERSION:
        return
    if max(record.balance, record.offline_spent) > PACKED_AMOUNT_MINOR_MAX:
        maximum = currency.format(PACKED_AMOUNT_MINOR_MAX)
        text = _("enter a smaller amount: the limit for this type of wristband is {amount}. Nothing was charged.").vary(
            no_charge="enter a smaller amount: a wristband's limit is {amount}. Nothing was changed."
        )
        raise BalanceTooHigh(text.format(amount=maximum))
    if record.seq > PACKED_SEQ_MAX:
        raise CardWornOut(_WORN_OUT)
    if record.seq - record.allowance_seq > PACKED_TAPS_MAX or record.period > PACKED_PERIOD_MAX:
        raise AllowanceUsedUp(
            _(
                "try again when online, or replace this wristband: it has been offline for {taps} payments or "
                "{periods} periods. Nothing was charged."
            ).format(taps=PACKED_TAPS_MAX, periods=PACKED_PERIOD_MAX)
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
    if other.state is SlotState.UNKNOWN_WRITER and other.record is not None and is_child(other.record, valid.record):
        slots = (valid.sealed, other.sealed) if idle else (other.sealed, valid.sealed)
        return UnreadableWristband(other.record, slots=slots)
    return ValidWristband(valid.record, valid.sealed, idle=idle, previous=None, is_torn=_needs_erase(other))


def _resolve_none_valid(first: Slot, second: Slot) -> CardView:
    states = {first.state, second.state}
    version = PACKED_VERSION if len(first.sealed) == MAC_RECORD_BYTES else RECORD_VERSION
    if states <= {SlotState.BLANK, SlotState.BROKEN} and SlotState.BLANK in states:
        idle, other = (0, first) if second.state is SlotState.BLANK else (1, second)
        return BlankWristband(idle, _needs_erase(other), version)
    for slot in (first, second):
        if slot.state is SlotState.UNKNOWN_WRITER and slot.record is not None:
            slots = (first.sealed, second.sealed) if version == RECORD_VERSION else None
            return UnreadableWristband(slot.record, version, slots)
    return UnreadableWristband(None, version)


def _needs_erase(slot: Slot) -> bool:
    return slot.state is not SlotState.BLANK and len(slot.sealed) != MAC_RECORD_BYTES
