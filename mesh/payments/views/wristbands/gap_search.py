"""The search for a wristband's missing taps, which tills, reports, payouts and write-offs all use.

Each witnessed record that no trusted entry wrote ends one gap, which begins after the nearest known earlier record.
:mod:`.views.wristbands.gaps` derives the amounts. A gap is *filled* once adjustments account for all its writes.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from msgspec import Struct

from mesh.core.kinds import Operation
from mesh.payments.entries.manager_adjustment import GapExtent, Reason
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, is_parent, is_writer, key_id
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.aborted_writes import find_on_chip, possibly_cancelled_minor
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import settled_records
from mesh.payments.views.wristbands.disputes import disputes_missing_writes
from mesh.payments.views.wristbands.gaps import (
    BLANK_WRISTBAND,
    Gap,
    KnownRecord,
    balance_fall,
    counted_debits,
    gap_ending_at,
    known_record,
    overstated_fall,
    record_before,
    rival_debits,
    without_continued,
    without_disowned,
)
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS
from mesh.payments.views.wristbands.witnesses import WitnessedRecord, Wristbands, WriterProof
from mesh.values import replace


class HistoryGap(Struct, frozen=True, kw_only=True):
    """Consecutive writes to a wristband that have no trusted entries."""

    card: bytes
    record: KnownRecord
    """The last write. Only its writer is known."""
    witness: WitnessedRecord
    """The best evidence for that record."""
    extent: GapExtent
    amounts: Gap
    change_minor: int
    """The net change of the balance. Only an estimate unless `is_change_exact`."""
    is_change_exact: bool
    """False if a clone makes it unknown where the gap begins."""
    is_corroborated: bool
    """False if the record, or the one at which the gap begins, rests only on taps that a thief may have invented."""
    is_aborted: bool
    """True if the writer aborted the last write, although it had reached the wristband."""
    is_untrusted: bool
    """True if the last write's entry is stored, but after a cutoff or a fork."""
    is_disputed: bool
    """True if a till or a manager has decided that the writes were not the guest's."""
    is_filled: bool
    posted_minor: int
    """What adjustments for writes within the gap have added to the account."""
    cancelled_minor: int = 0
    """The debits among these writes that may have been cancelled."""
    counted_debits_minor: int = 0
    """The debits that the last record counts, even if `amounts` has none."""
    overstated_minor: int = 0
    """What `change_minor` lacks, if the last record rules out the clone's record from which it is measured."""
    own_history_minor: tuple[int, int] = (0, 0)
    """What the change and the counted debits gain if the gap follows the history that was named as the guest's."""
    rival_debits_minor: int = 0
    """The most that the debits can be, whichever known copy the gap continues."""

    def from_own_history(self) -> HistoryGap:
        change_minor, debits_minor = self.own_history_minor
        return replace(
            self,
            change_minor=self.change_minor + change_minor,
            counted_debits_minor=self.counted_debits_minor + debits_minor,
        )

    @property
    def credit_minor(self) -> int:
        """The sum of the credits, or the least that explains the change of the balance if that sum is unknown."""
        if self.amounts.credited_minor is not None:
            return self.amounts.credited_minor
        return max(0, self.change_minor + self.counted_debits_minor)

    @property
    def hidden_minor(self) -> int:
        """The further debits that the gap has if it continues another copy than it is measured from."""
        return max(0, self.rival_debits_minor - (self.credit_minor - self.change_minor))

    @property
    def data(self) -> bytes:
        """The 42 bytes of `record`."""
        return self.witness.sealed[:RECORD_BYTES]

    @property
    def writes(self) -> int:
        return self.extent.last_seq - self.extent.first_seq + 1

    @property
    def begins_blank(self) -> bool:
        """True if the gap includes the wristband's first write: its issue, or a reissue to it."""
        return self.extent.first_seq == 1

    @property
    def is_estimate(self) -> bool:
        """True if `change_minor` may differ from what the missing entries would post."""
        return self.is_aborted or not self.is_change_exact

    @property
    def is_cancelled(self) -> bool:
        """True if the gap is only an aborted write, so that no entry is missing."""
        return self.is_aborted and self.writes == 1


class _Location(NamedTuple):
    start: KnownRecord
    """The record after which a gap begins."""
    extent: GapExtent
    is_certain: bool


class _Coverage(NamedTuple):
    open_seq: int
    """A gap's first write that no adjustment accounts for; beyond the gap if there is none."""
    posted_minor: int
    """What the adjustments that end within the gap have added to the account."""


def find_gaps(cards: Wristbands, card: bytes, witnesses: Collection[WitnessedRecord]) -> list[HistoryGap]:
    """Return the gaps that these witnesses end and that are not filled, oldest first."""
    return [gap for gap in search_history(cards, card, witnesses) if not gap.is_filled and gap.witness in witnesses]


def search_history(
    cards: Wristbands, card: bytes, witnesses: Collection[WitnessedRecord], *, trusted_only: bool = False
) -> Iterator[HistoryGap]:
    """Yield all gaps, oldest first. With `trusted_only`, the records that only invalid taps show are ignored."""
    if not witnesses:
        return
    account = cards.account(card)
    taps = cards.taps(card)
    trusted = cards.trusted_records(card)
    valid = [witness for witness in witnesses if _is_valid(cards, account, witness)]
    events = {decode_record(data).event for _, data in taps}
    best = _best_witnesses(valid if trusted_only else witnesses, events)

    # Records are keyed by their 42 bytes. One that an untrusted tap wrote can be both logged and the end of a gap.
    logged = {data: known_record(decode_record(data)) for txn, data in taps if txn.operation != MOVED_AWAY}
    ends = {data: _record_of(best[data]) for data in best.keys() - trusted}
    aborted_writes = cards.aborted_writes(card)
    # An aborted write that the chip provably had is a gap of its own, so that no other gap includes its amount.
    for data in find_on_chip(aborted_writes, [*logged.values(), *ends.values()]):
        best[data] = WitnessedRecord(data, None, WriterProof.MAC)
        ends[data] = _record_of(best[data])
        valid.append(best[data])
    records = logged | ends
    corroborated_data = trusted | {witness.sealed[:RECORD_BYTES] for witness in valid}
    if not trusted_only:
        # Balances ignore what an aborted tap has read, but it is as good evidence for a manager as any other reading.
        aborted = (witness for witness in witnesses if witness.tap and is_trusted_but_aborted(cards, witness.tap))
        corroborated_data.update(witness.sealed[:RECORD_BYTES] for witness in aborted)
    corroborated = {record for data, record in records.items() if data in corroborated_data}
    known = sorted(corroborated if trusted_only else records.values())
    disputed = _disputed_records(account, ends.values(), known)
    disputes_all = disputes_missing_writes(account)
    reissues = {logged[data] for txn, data in taps if txn.operation == Operation.REISSUE}
    is_by_branch = rules_of(account.rules).measures_gaps_by_branch
    attributes_lost_taps = rules_of(account.rules).attributes_lost_taps

    for data in sorted(ends, key=lambda data: (ends[data].seq, data)):
        record = ends[data]
        witness = best[data]
        branch: Collection[KnownRecord] = _without_other_branches(record, known, reissues) if is_by_branch else known
        if attributes_lost_taps:
            branch = without_continued(record, branch, known)
        change_minor = -balance_fall(record, branch)
        location = _locate(record, known, branch)
        # Only on a blank wristband is it certain where two branches have diverged.
        amounts = gap_ending_at(record, branch if location.start == BLANK_WRISTBAND else known)
        coverage = _find_coverage(account, record, location.extent, logged.values())
        is_aborted = _is_aborted(witness, cards.given_up_by(record.hash))
        # Only such a credit still counts if all missing writes are disputed (spec/money.md, "Balances").
        is_signed_credit = witness.log_key is not None and data not in logged and change_minor > 0
        # A trusted device that signed the next record has read this one, whoever wrote it.
        is_start_read = (
            attributes_lost_taps and witness.log_key is not None and is_parent(record.parent, location.start.hash)
        )
        needed = {record} if is_start_read else {location.start, record}
        yield HistoryGap(
            card=card,
            record=record,
            witness=witness,
            extent=location.extent,
            amounts=amounts,
            change_minor=change_minor,
            is_change_exact=location.is_certain,
            is_corroborated=needed <= {BLANK_WRISTBAND, *corroborated},
            is_aborted=is_aborted,
            is_untrusted=data in logged,
            is_disputed=record.hash in disputed or (disputes_all and not is_signed_credit),
            is_filled=_is_filled(location.extent, coverage.open_seq, is_aborted=is_aborted),
            posted_minor=coverage.posted_minor,
            cancelled_minor=possibly_cancelled_minor(aborted_writes, location.start, record),
            counted_debits_minor=counted_debits(record, branch) if location.extent.first_seq < record.seq else 0,
            overstated_minor=overstated_fall(record, branch),
            own_history_minor=_measure_own_history(account, witness, record, branch),
            rival_debits_minor=_measure_rivals(account, witness, record, corroborated),
        )


def _is_disowned(account: WristbandAccount, witness: WitnessedRecord, end: KnownRecord) -> bool:
    return end.hash in account.disputed or (witness.tap is not None and witness.tap.written in account.disputed)


def _measure_rivals(
    account: WristbandAccount, witness: WitnessedRecord, end: KnownRecord, known: Collection[KnownRecord]
) -> int:
    """A gap that the guest has disowned continues a disputed record, and any other gap does not."""
    if not account.conflicts or not rules_of(account.rules).attributes_lost_taps:
        return 0
    # A gap on no branch is reimbursed only on a presumption, and may still continue the guest's history.
    placed = {*(tap.written for tap in account.history), *(signed.body.consumed for signed in account.decisions)}
    is_disowned = end.hash in placed and _is_disowned(account, witness, end)
    debits = rival_debits(end, known).items()
    return max((minor for start, minor in debits if (start in account.disputed) == is_disowned), default=0)


def _measure_own_history(
    account: WristbandAccount, witness: WitnessedRecord, end: KnownRecord, branch: Collection[KnownRecord]
) -> tuple[int, int]:
    """Measure a gap that the guest has not disowned without the records that were decided to be a clone's.

    The standard outcome only guesses that the cheapest history is the guest's. So this applies only if the guest's is
    the poorer one by its spending, and not by the other one's top-ups, which takes a person's decision.
    """
    if _is_disowned(account, witness, end) or not account.disputed or not rules_of(account.rules).attributes_lost_taps:
        return 0, 0
    own = without_disowned(end, branch, account.disputed)
    fall_minor, own_fall_minor = (balance_fall(end, known) - overstated_fall(end, known) for known in (branch, own))
    has_top_ups = any(tap.operation in TOP_UPS and tap.written in account.disputed for tap in account.counted)
    if has_top_ups or own_fall_minor >= fall_minor:
        return 0, 0
    return fall_minor - own_fall_minor, counted_debits(end, own) - counted_debits(end, branch)


def is_trusted_but_aborted(cards: Wristbands, tap: Transaction) -> bool:
    """Return True if a tap was cancelled, but follows no cutoff or fork, so that its device is believed."""
    return cards.is_tap_aborted(tap.tap_id) and cards.trust.counts(cards.log_id(tap), tap.seq, tap.entry_id)


def _is_valid(cards: Wristbands, account: WristbandAccount, witness: WitnessedRecord) -> bool:
    """Return True if a witness's record counts for the balance."""
    tap = witness.tap
    if tap is None or tap in account.counted:
        return True
    # An untrusted tap that a manager has decided may show an aborted write, which no adjustment would ever fill.
    is_decided = rules_of(account.rules).closes_aborted_gaps and tap.written in settled_records(account)
    return is_decided and _is_aborted(witness, cards.given_up_by(tap.consumed))


def _record_of(witness: WitnessedRecord) -> KnownRecord:
    record = known_record(decode_record(witness.sealed[:RECORD_BYTES]))
    if witness.inferred_hash:
        return record._replace(hash=witness.inferred_hash)
    return record


def _best_witnesses(witnesses: Iterable[WitnessedRecord], events: Collection[bytes]) -> dict[bytes, WitnessedRecord]:
    """Return the first of the best witnesses of each 42-byte record. A record of another event may be forged."""
    best: dict[bytes, WitnessedRecord] = {}
    for witness in sorted(witnesses, key=lambda witness: (witness.log_key is None, -witness.proof)):
        data = witness.sealed[:RECORD_BYTES]
        is_of_this_event = decode_record(data).event in events
        is_proven_without_taps = not events and witness.proof >= WriterProof.MAC
        if is_of_this_event or is_proven_without_taps:
            best.setdefault(data, witness)
    return best


def _without_other_branches(
    end: KnownRecord, known: Collection[KnownRecord], reissues: Iterable[KnownRecord]
) -> list[KnownRecord]:
    """Leave out the writes that cannot have led to `end`: a clone's, or one that never reached the wristband."""
    others = {reissue for reissue in reissues if _lacks_reissue(end, reissue)}
    for record in _rivals_of_parent(end, known):
        # The end of a longer gap stays, or the writes that both gaps share would count twice.
        if is_parent(record.parent, record_before(record, known).hash):
            others.add(record)
    return [record for record in known if record not in others]


def _lacks_reissue(end: KnownRecord, reissue: KnownRecord) -> bool:
    """Return True if the wristband has received less in all than this reissue moved to it when it was blank."""
    has_gap_between = reissue.seq == 1 and end.seq > 2
    shows_all_spending = end.allowance_seq == reissue.allowance_seq
    return has_gap_between and shows_all_spending and end.balance + end.spent < reissue.balance


def _rivals_of_parent(end: KnownRecord, known: Iterable[KnownRecord]) -> set[KnownRecord]:
    """A record that has the parent's counter, but is not the parent, is on another branch."""
    return {record for record in known if record.seq == end.seq - 1 and not is_parent(end.parent, record.hash)}


def _locate(end: KnownRecord, known: Collection[KnownRecord], branch: Iterable[KnownRecord]) -> _Location:
    """Find the record of `branch` that precedes the gap whose last write made the record `end`."""
    rivals = _rivals_of_parent(end, known)
    start = record_before(end, (record for record in branch if record not in rivals))
    is_single_write = start.seq >= end.seq - 1
    if is_single_write:
        return _Location(start, GapExtent(end.seq, end.seq), is_certain=is_parent(end.parent, start.hash))
    others = tuple(record.hash for record in known if start.seq < record.seq < end.seq)
    is_one_chain = not others and len({record.seq for record in known}) == len(known)
    return _Location(start, GapExtent(start.seq + 1, end.seq, others), is_certain=is_one_chain)


def _find_coverage(
    account: WristbandAccount, end: KnownRecord, extent: GapExtent, logged: Iterable[KnownRecord]
) -> _Coverage:
    """Find how much of a gap the adjustments in effect account for (spec/money.md, "Adjustments").

    For example, the gap has writes 3 to 6, and an adjustment has posted writes 3 and 4 as -7.00. The gap is then open
    from write 5, and -7.00 of its change is already in the balance.
    """
    logged_seqs = {record.hash: record.seq for record in logged}
    spans: list[GapExtent] = []
    posted_minor = 0
    for body in (signed.body for signed in account.adjustments):
        if body.gap is not None:
            span = body.gap
        elif body.reason is Reason.UNTRUSTED_TAP and body.subject in logged_seqs:
            span = GapExtent(logged_seqs[body.subject], logged_seqs[body.subject])
        else:
            continue
        ends_at_last_write = body.subject == end.hash
        ends_at_earlier_write = (
            extent.first_seq <= span.last_seq < extent.last_seq and body.subject not in extent.others
        )
        if ends_at_last_write or ends_at_earlier_write:
            posted_minor += body.wristband_minor
            spans.append(span)
        elif body.covers(end.hash, end.seq):
            spans.append(span)  # Its amount counts with the later gap in which it ends.
    open_seq = extent.first_seq
    for span in sorted(spans):
        if span.first_seq <= open_seq <= span.last_seq:
            open_seq = span.last_seq + 1
    return _Coverage(open_seq, posted_minor)


def _is_filled(extent: GapExtent, open_seq: int, *, is_aborted: bool) -> bool:
    if open_seq > extent.last_seq:
        return True
    # An aborted last write needs no adjustment, so it is enough that the writes before it have theirs.
    has_earlier_writes = extent.first_seq < extent.last_seq
    return is_aborted and has_earlier_writes and open_seq == extent.last_seq


def _is_aborted(witness: WitnessedRecord, aborting_keys: Collection[bytes]) -> bool:
    """Return True if the record's writer is among the devices whose aborts name it."""
    if witness.log_key is None:
        return any(witness.inferred_hash or is_writer(witness.sealed, key_id(key)) for key in aborting_keys)
    return witness.log_key in aborting_keys


def _disputed_records(
    account: WristbandAccount, unposted: Collection[KnownRecord], known: Collection[KnownRecord]
) -> set[bytes]:
    """Return the disputed records, and the unposted ones that count as disputed (spec/money.md, "Balances")."""
    disputed = set(account.disputed)
    parents = {txn.written: txn.consumed for txn in account.history}
    for decision in (signed.body for signed in account.decisions):
        names_guests_last_record = decision.kept and decision.kept == decision.consumed and not decision.own
        if names_guests_last_record:
            guests_records = _with_ancestors(decision.kept, parents)
            disputed.update(record.hash for record in unposted if record.hash not in guests_records)
    if not disputed:
        return disputed
    own_writes = {record for signed in account.decisions for record in signed.body.own}
    for record in sorted(unposted, key=lambda record: record.seq):
        follows_disputed = record_before(record, known).hash in disputed
        if follows_disputed and record.hash not in own_writes:
            disputed.add(record.hash)
    return disputed


def _with_ancestors(record: bytes, parents: Mapping[bytes, bytes]) -> set[bytes]:
    found = set[bytes]()
    while record not in found:
        found.add(record)
        record = parents.get(record, record)
    return found
