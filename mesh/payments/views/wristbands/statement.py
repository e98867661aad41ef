"""A wristband's balance (:mod:`.views.wristbands.balance`), with what the guest's other wristbands add or hold back."""

from collections import Counter
from collections.abc import Collection, Iterable

from msgspec import Struct

from mesh.core.entry import decode_entry
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import BLANK, HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.wristbands.adjustments import credited_top_ups
from mesh.payments.views.wristbands.allowance import crew_allowance_minor
from mesh.payments.views.wristbands.balance import compute_balance, newest_record
from mesh.payments.views.wristbands.evidence import is_tap
from mesh.payments.views.wristbands.gaps import Gap
from mesh.payments.views.wristbands.reissues import paid_before_reissue_minor
from mesh.payments.views.wristbands.replacements import (
    held_back_minor,
    rejected_reissues,
    replacements,
    with_successors,
)
from mesh.payments.views.wristbands.standing import TapRef
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.payments.views.wristbands.witnesses import WitnessedRecord, Wristbands, WristbandSource


class MissingWrite(Struct, frozen=True):
    """A record that was seen without its entry, and whose amount is uncertain."""

    record: bytes
    """The 42-byte record, which names its writer."""
    said: Gap
    """The gap that the record implies if it is genuine."""
    is_untrusted: bool = False
    """True if its entry is stored, but after a cutoff or a fork."""


class AccountStatement(Struct, frozen=True):
    balance_minor: int
    """The posted balance, less `provisional_minor`. What the guest is owed is `owed_minor`."""
    provisional_minor: int
    missing: tuple[MissingWrite, ...]
    newest: bytes
    """The newest known 42-byte record, other than a disputed one without an entry; empty if there is none."""
    movable_minor: int
    """The amount that a till may reissue onto another wristband now."""
    available_minor: int = 0
    """The same amount, but negative if more than that has been spent, moved or paid out."""
    paid_before_minor: int = 0
    """What an offline till moved here, although the office had paid it out for the previous wristband."""
    unposted_minor: int = 0
    """The net amount that the gaps add to the posted balance; negative for spending."""
    unconfirmed_minor: int = 0
    """The net credit that only unproven records show. It is not owed until an entry or a manager confirms it."""
    undecided_minor: int = 0
    """Spending with a previous wristband that a manager may still charge to this one."""
    crew_allowance_minor: int = 0
    """The part of `movable_minor` that only buys goods."""
    in_doubt_minor: int = 0
    """The payouts that a revoked or untrusted manager may have made."""
    invalid_replacements_minor: int = 0
    """What was spent with replacements whose reissue has become invalid."""
    rejected_replacements_minor: int = 0
    """What is left on replacements that a manager has rejected."""

    @property
    def posted_minor(self) -> int:
        return self.balance_minor + self.provisional_minor

    @property
    def held_back_minor(self) -> int:
        """The part of the balance that cannot be paid out or reissued until then."""
        return min(self.owed_minor, self.undecided_minor)

    @property
    def own_minor(self) -> int:
        """The balance without the crew allowance. Only this may be paid out."""
        return max(0, self.owed_minor - self.crew_allowance_minor)

    @property
    def owed_minor(self) -> int:
        """The balance to show. It is never negative: the venue bears an overdraft."""
        return max(0, self.movable_minor - self.paid_before_minor)

    @property
    def signed_minor(self) -> int:
        """The same balance for the office, which also sees an overdraft."""
        return self.owed_minor or min(0, self.balance_minor)

    @property
    def has_gaps(self) -> bool:
        return bool(self.missing or self.provisional_minor)

    @property
    def unclear(self) -> int:
        """The number of gaps whose amount is uncertain."""
        return len(self.missing)


def records_read(entries: Iterable[bytes], tap: TapRef) -> list[bytes]:
    """Return the authenticated record that `tap` read, if the tap is among these encoded entries."""
    return [decode_tap(decode_entry(data).body).witness for data in entries if is_tap(data, tap.tap_id)]


def records_replaced(entries: Iterable[bytes], reissue: TapRef) -> list[bytes]:
    """Return the 42-byte record that `reissue` replaced, if the reissue is among these encoded entries."""
    return [decode_tap(decode_entry(data).body).about for data in entries if is_tap(data, reissue.tap_id)]


def identify_signer(sealed: bytes, devices: DevicesView) -> WitnessedRecord:
    """Verify a signed record against the venue's devices."""
    signer = devices.sealer(sealed)
    return WitnessedRecord(sealed, None if signer is None else signer.log_key)


def missing_writes(cards: WristbandsView, card: bytes) -> list[TapRef]:
    """Return the valid taps of the wristband `card` that read a record which no trusted entry wrote."""
    written = {record_hash(record)[:HASH_PREFIX_BYTES] for record in cards.trusted_records(card)}
    counted = cards.account(card).counted
    by_consumed = {txn.consumed: txn for txn in counted if txn.operation != MOVED_AWAY and txn.consumed != BLANK}
    return [cards.ref(card, txn) for consumed, txn in sorted(by_consumed.items()) if consumed not in written]


def wristband_statement(source: WristbandSource, card: bytes, seen: Iterable[bytes] = ()) -> AccountStatement:
    """Compute the statement of the wristband `card`. `seen` are records that were read from its chip."""
    return account_statement(source.cards, card, source.witnesses(card, seen))


def account_statement(cards: Wristbands, card: bytes, witnesses: Collection[WitnessedRecord]) -> AccountStatement:
    """Like :func:`wristband_statement`, for records that are already loaded and verified."""
    account = cards.account(card)
    balance = compute_balance(cards, card, witnesses)
    # A reissue that named an undeducted write would make it count as known, should it prove to be the guest's.
    skips_disputed = rules_of(account.rules).reissues_from_deducted_records
    deducted = {gap.data for gap in balance.gaps if not (gap.is_disputed and skips_disputed)}
    newest = newest_record(deducted.union(written for txn, written in cards.taps(card) if txn.operation != MOVED_AWAY))
    rejected_replacements_minor = _rejected_replacements_minor(cards, card)
    available_minor = balance.available_minor + rejected_replacements_minor
    # A wristband whose first top-up was interrupted has no record, and is known once a manager has credited that.
    is_known = bool(newest or credited_top_ups(account))
    return AccountStatement(
        balance_minor=balance.posted_minor - balance.provisional_minor,
        provisional_minor=balance.provisional_minor,
        missing=tuple(MissingWrite(gap.data, gap.amounts, gap.is_untrusted) for gap in balance.unproven),
        newest=newest,
        movable_minor=max(0, available_minor) if is_known else 0,
        available_minor=available_minor,
        paid_before_minor=paid_before_reissue_minor(cards.predecessors(card)),
        unposted_minor=balance.proven_minor - balance.posted_minor,
        unconfirmed_minor=balance.unconfirmed_minor,
        undecided_minor=held_back_minor(cards, card),
        crew_allowance_minor=min(max(0, available_minor), crew_allowance_minor(cards, card)),
        in_doubt_minor=balance.in_doubt_minor,
        invalid_replacements_minor=balance.invalid_replacements_minor,
        rejected_replacements_minor=rejected_replacements_minor,
    )


def unspent_allowances(source: WristbandSource, recipients: Iterable[bytes]) -> Counter[bytes]:
    """Return the crew allowances that are left on these wristbands and their replacements. No guest is owed them."""
    holders = with_successors(source.cards, recipients, origin=b"")
    return Counter({card: wristband_statement(source, card).crew_allowance_minor for card in holders})


def _rejected_replacements_minor(cards: Wristbands, card: bytes) -> int:
    """Sum the accounts that stay blocked because a manager unblocked another reissue of this one.

    Their money cannot be spent any more, so it is released to a further reissue of the original account.
    """
    blocked = with_successors(cards, replacements(cards, card, rejected_reissues(cards.account(card))), card)
    return sum(cards.account(replacement).balance_minor for replacement in blocked)
