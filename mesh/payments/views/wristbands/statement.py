"""A wristband's balance and what is uncertain about it, for tills, the office, the guest page and payouts.

A failed reader may lose the entries of its last taps, but the records that it signed remain on the wristbands, and
their amounts can be reconstructed (:mod:`.views.wristbands.gap_search`). For each gap that no adjustment fills:

* The amount is debited provisionally, until the entry arrives.
* Nothing is debited if the writer aborted the tap, because the guest was not served.
* Nothing is debited if a till or a manager has attributed the write, or the one before it, to someone else,
  or if a manager has disputed all missing writes.
* A top-up that a manager has credited is not credited again.
* A record with a MAC is never debited, because any device could have made it. Its writer can still abort it.
* If the amount is unknown, the signature invalid or the writer untrusted, the write is listed as missing and nothing is
  debited. A reissue then withholds the fall in the balance that such records show, and is limited to the balance of
  the newest record, so that money already spent is not moved.

A reissue also takes in the replacements that stay blocked after a double reissue, and deducts what was spent from an
untrusted reissue, and bank payouts that are in doubt.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from mesh.core.entry import decode_entry
from mesh.payments.entries.rules import RULES_GUEST_ACCOUNTS
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import BLANK, CORRECTED, HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import credited_top_ups
from mesh.payments.views.wristbands.carry import spent_from_invalid_reissues
from mesh.payments.views.wristbands.evidence import is_tap
from mesh.payments.views.wristbands.gap_search import HistoryGap, search_history
from mesh.payments.views.wristbands.gaps import Gap
from mesh.payments.views.wristbands.payouts import in_doubt_minor, paid_out_minor
from mesh.payments.views.wristbands.reissues import outgoing_reissues, paid_before_reissue_minor
from mesh.payments.views.wristbands.replacements import (
    held_back_minor,
    rejected_reissues,
    replacements,
    with_successors,
)
from mesh.payments.views.wristbands.standing import TapRef
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.payments.views.wristbands.witnesses import WitnessedRecord, Wristbands, WristbandSource


@dataclass(frozen=True, slots=True)
class MissingWrite:
    """A record that was seen without its entry, and whose amount is uncertain."""

    record: bytes
    """The 42-byte record, which names its writer."""
    said: Gap
    """The gap that the record implies if it is genuine."""
    is_untrusted: bool = False
    """True if its entry is stored, but after a cutoff or a fork."""


@dataclass(frozen=True, slots=True)
class AccountStatement:
    balance_minor: int
    """Credits minus posted and provisional debits."""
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

    @property
    def held_back_minor(self) -> int:
        """The part of the balance that cannot be paid out or reissued until then."""
        return min(self.owed_minor, self.undecided_minor)

    @property
    def owed_minor(self) -> int:
        """The balance to show and to pay out. It is never negative: the venue bears an overdraft."""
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
    account, gaps = cards.account(card), list(search_history(cards, card, witnesses, trusted_only=True))
    provisional, withheld, missing = list[int](), list[int](), list[MissingWrite]()
    for gap in gaps:
        if gap.is_filled or gap.is_disputed or _is_lone_abort(gap):
            continue
        spent, credited = gap.amounts.spent_minor, gap.amounts.credited_minor
        if gap.is_aborted or gap.is_untrusted or gap.witness.log_key is None or spent is None or credited is None:
            fall = gap.posted_minor - gap.change_minor
            missing.append(MissingWrite(gap.witness.sealed[:RECORD_BYTES], gap.amounts, gap.is_untrusted))
            withheld.append(max(0, fall) if gap.is_untrusted else fall)  # An untrusted top-up pays for nothing.
        else:
            provisional += [spent + min(0, gap.posted_minor), max(0, gap.posted_minor) - credited]
    shown = {gap.witness.sealed[:RECORD_BYTES] for gap in gaps}
    # A reissue that named an undeducted write would make it count as known, should it prove to be the guest's.
    undeducted = (gap for gap in gaps if gap.is_disputed and account.rules >= RULES_GUEST_ACCOUNTS)
    deducted = shown.difference(gap.witness.sealed[:RECORD_BYTES] for gap in undeducted)
    newest = _newest(deducted.union(written for txn, written in cards.taps(card) if txn.operation != MOVED_AWAY))
    provisional_minor, withheld_minor = _net_of_credited(provisional, account), _net_of_credited(withheld, account)
    proven = balance = account.balance_minor - provisional_minor
    if missing:
        on_chip = decode_record(_newest(shown | cards.trusted_records(card))).balance
        proven = min(balance - max(0, withheld_minor), on_chip + _not_on_chip_minor(account, gaps))
    available = proven + _rejected_replacements_minor(cards, card) - spent_from_invalid_reissues(cards, card)
    available -= in_doubt_minor(account.payouts)
    return AccountStatement(
        balance,
        provisional_minor,
        tuple(missing),
        newest,
        movable_minor=max(0, available) if newest or credited_top_ups(account) else 0,
        available_minor=available,
        paid_before_minor=paid_before_reissue_minor(cards.predecessors(card)),
        unposted_minor=proven - account.balance_minor,
        unconfirmed_minor=max(0, -withheld_minor),
        undecided_minor=held_back_minor(cards, card),
    )


def direct_amounts(account: WristbandAccount) -> list[int]:
    """Return the adjusted and carried amounts that stand for no tap, so that the chip's balance lacks them."""
    adjusted = (one.body.wristband_minor for one in account.adjustments if not one.body.posts_taps)
    return [*adjusted, *(one.amount_minor for one in account.carried)]


def off_chip_minor(account: WristbandAccount) -> int:
    """Return the net amount of :func:`direct_amounts` that no balance sync has written to the chip."""
    amounts = direct_amounts(account)
    synced_minor = sum(txn.amount_minor for txn in account.counted if txn.operation == CORRECTED)
    return sum(amounts) - min(synced_minor, sum(max(0, amount_minor) for amount_minor in amounts))


def _is_lone_abort(gap: HistoryGap) -> bool:
    """Return True if the last write was aborted, and the records prove no other."""
    return gap.is_aborted and gap.amounts.writes == 1


def _not_on_chip_minor(account: WristbandAccount, gaps: Sequence[HistoryGap]) -> int:
    """Return an upper bound on the net amount by which the account exceeds its newest record for known reasons."""
    moved = sum(reissue.amount_minor for reissue in outgoing_reissues(account)) + paid_out_minor(account.payouts)
    disputed = (gap for gap in gaps if gap.is_disputed and not (gap.is_filled or _is_lone_abort(gap)))
    restored = sum(max(0, -gap.change_minor) for gap in disputed) + sum(credit.amount_minor for credit in account.borne)
    written_off = sum(gap.posted_minor - gap.change_minor for gap in gaps if gap.is_filled)
    direct = sum(direct_amounts(account))
    for_taps = sum(one.body.wristband_minor for one in account.adjustments if one.body.posts_taps)
    for_later_taps = max(0, for_taps - sum(gap.posted_minor for gap in gaps))
    return restored + written_off + direct + for_later_taps - moved


def _rejected_replacements_minor(cards: Wristbands, card: bytes) -> int:
    """Sum the accounts that stay blocked because a manager unblocked another reissue of this one.

    Their money cannot be spent any more, so it is released to a further reissue of the original account.
    """
    blocked = with_successors(cards, replacements(cards, card, rejected_reissues(cards.account(card))), card)
    return sum(cards.account(replacement).balance_minor for replacement in blocked)


def _net_of_credited(debits: Sequence[int], account: WristbandAccount) -> int:
    """Sum unposted debits. The negative ones are top-ups, which count only as far as no manager has credited them."""
    credited = sum(credit.amount_minor for credit in account.borne if credit.is_top_up)
    credited += sum(credited_top_ups(account).values())
    return sum(debits) + min(credited, -sum(debit for debit in debits if debit < 0))


def _newest(records: Iterable[bytes]) -> bytes:
    return max(records, key=lambda data: (decode_record(data).seq, data), default=b"")
