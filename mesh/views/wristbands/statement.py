"""What a wristband's account comes to where entries are missing: the provisional debits. Pure.

A reader that died took the entries of its last taps with it, and the wristbands it wrote show what they were: another
device read such a record under the dead one's seal. From the records before and after, the amount follows
(mesh.views.wristbands.gaps). So, per record that was seen and whose entry is not held:

* it is debited *provisionally*, until its entry comes and takes its place;
* if its own device gave it up (ABORT), it is not: the guest was not served, and the account has the money again;
* a record under a MAC debits nothing, because every device could have made it; but who wrote it may give it up;
* if the records do not say how much, or the seal does not verify, it is *missing*: nothing is debited, and nobody is
  accused. A till then moves no more than the newest record shows, so that what is spent already is not moved.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from mesh.core.entry import decode_entry
from mesh.entries.tap_body import decode_tap
from mesh.entries.transaction import BLANK, HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.entries.wristband_record import PACKED_VERSION, RECORD_BYTES, decode_record, is_writer, key_id, record_hash
from mesh.views.membership.devices import DevicesView
from mesh.views.wristbands.evidence import is_tap
from mesh.views.wristbands.gaps import Gap, gap_ending_at, known_record
from mesh.views.wristbands.reissues import outgoing_reissues
from mesh.views.wristbands.view import TapRef, WristbandsView


@dataclass(frozen=True, slots=True)
class WitnessedRecord:
    """A record that a wristband showed, and the log key whose seal on it verifies; None: nobody's that is known."""

    sealed: bytes
    log_key: bytes | None


@dataclass(frozen=True, slots=True)
class MissingWrite:
    """A record that was seen, whose entry is not held and whose amount is not certain."""

    record: bytes
    """42 bytes; it names the device that wrote it."""
    said: Gap
    """What it says of the hole that it ends, if it is true."""


@dataclass(frozen=True, slots=True)
class AccountStatement:
    """One wristband's account; amounts in minor units."""

    balance_minor: int
    """Credits less counted and provisional debits."""
    provisional_minor: int
    missing: tuple[MissingWrite, ...]
    newest: bytes
    """The 42 bytes of the newest record that is known, empty where none is."""
    movable_minor: int
    """What a till may put on another wristband now."""

    @property
    def unclear(self) -> int:
        """Holes of uncertain amount."""
        return len(self.missing)


def records_read(entries: Iterable[bytes], tap: TapRef) -> list[bytes]:
    """The record that a tap read, sealed, from the raw entries at its place: one, or none where they are others."""
    return [decode_tap(decode_entry(data).body).witness for data in entries if is_tap(data, tap.tap_id)]


def records_replaced(entries: Iterable[bytes], reissue: TapRef) -> list[bytes]:
    """The same for the record that a reissue replaced, 42 bytes."""
    return [decode_tap(decode_entry(data).body).about for data in entries if is_tap(data, reissue.tap_id)]


def identify_signer(sealed: bytes, devices: DevicesView) -> WitnessedRecord:
    """A record with whoever sealed it."""
    sealer = devices.sealer(sealed)
    return WitnessedRecord(sealed, None if sealer is None else sealer.log_key)


def missing_writes(cards: WristbandsView, card: bytes) -> list[TapRef]:
    """The taps that read a record whose entry is not held; in each is that record, as it was read."""
    taps = cards.taps(card)
    written = {fact.written for fact, _ in taps if fact.operation != MOVED_AWAY}
    counted = cards.account(card).counted
    holes = {fact.consumed: fact for fact in counted if fact.operation != MOVED_AWAY and fact.consumed != BLANK}
    return [cards.ref(card, fact) for consumed, fact in sorted(holes.items()) if consumed not in written]


def account_statement(cards: WristbandsView, card: bytes, witnesses: Collection[WitnessedRecord]) -> AccountStatement:
    """The account of a card. `witnesses` are what :func:`missing_writes` found, and what the wristband itself shows."""
    entries = {written for fact, written in cards.taps(card) if fact.operation != MOVED_AWAY}
    seen = {witness.sealed[:RECORD_BYTES]: witness for witness in witnesses}
    known = {data: known_record(decode_record(data)) for data in entries | seen.keys()}
    provisional, missing = 0, list[MissingWrite]()
    for data in sorted(seen.keys() - entries):
        gap, writer = gap_ending_at(known[data], list(known.values())), seen[data].log_key
        given_up = _is_aborted_write(data, writer, cards.given_up_by(record_hash(data)[:HASH_PREFIX_BYTES]))
        if given_up and gap.writes == 1:
            continue
        if given_up or writer is None or gap.spent_minor is None or gap.credited_minor is None:
            missing.append(MissingWrite(data, gap))
        else:
            provisional += gap.spent_minor - gap.credited_minor
    newest = max(known, key=lambda data: (known[data].seq, data), default=b"")
    account = cards.account(card)
    movable = balance = account.balance_minor - provisional
    if missing:
        moved = sum(move.amount_minor for move in outgoing_reissues(account))
        borne = sum(one.amount_minor for one in account.borne)
        movable = min(balance, known[newest].balance + borne - moved)
    return AccountStatement(balance, provisional, tuple(missing), newest, max(0, movable) if newest else 0)


def _is_aborted_write(record: bytes, writer: bytes | None, by: Collection[bytes]) -> bool:
    """Whether the device that wrote a record gave it up; `by` are the log keys of those that say so."""
    if record[0] == PACKED_VERSION:
        return any(is_writer(record, key_id(key)) for key in by)
    return writer in by
