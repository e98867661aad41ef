"""The search for a wristband's missing taps, which tills, reports, payouts and write-offs all use.

Each witnessed record that no trusted entry wrote ends one gap, which begins after the nearest known earlier record.
:mod:`.views.wristbands.gaps` derives the amounts. A gap is *filled* once adjustments account for all its writes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from mesh.payments.entries.manager_adjustment import GapExtent, Reason
from mesh.payments.entries.transaction import MOVED_AWAY
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, is_parent, is_writer, key_id
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import settled_records
from mesh.payments.views.wristbands.disputes import disputes_missing_writes
from mesh.payments.views.wristbands.gaps import (
    BLANK_WRISTBAND,
    Gap,
    KnownRecord,
    balance_fall,
    gap_ending_at,
    known_record,
    record_before,
)
from mesh.payments.views.wristbands.witnesses import WitnessedRecord, Wristbands, WriterProof


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryGap:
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
    """False if only invalid taps show the record, or the one at which the gap begins."""
    is_aborted: bool
    """True if the writer aborted the last write, although it had reached the wristband."""
    is_untrusted: bool
    """True if the last write's entry is stored, but after a cutoff or a fork."""
    is_disputed: bool
    """True if a till or a manager has decided that the writes were not the guest's."""
    is_filled: bool
    posted_minor: int
    """What adjustments for writes within the gap have added to the account."""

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


def find_gaps(cards: Wristbands, card: bytes, witnesses: Collection[WitnessedRecord]) -> list[HistoryGap]:
    """Return the gaps that are not filled, oldest first."""
    return [gap for gap in search_history(cards, card, witnesses) if not gap.is_filled]


def search_history(
    cards: Wristbands, card: bytes, witnesses: Collection[WitnessedRecord], *, trusted_only: bool = False
) -> Iterator[HistoryGap]:
    """Yield all gaps, oldest first. With `trusted_only`, the records that only invalid taps show are ignored."""
    if not witnesses:
        return
    account, taps, trusted = cards.account(card), cards.taps(card), cards.trusted_records(card)
    logged = {data: known_record(decode_record(data)) for txn, data in taps if txn.operation != MOVED_AWAY}
    valid = [one for one in witnesses if _is_valid(cards, account, one)]
    best = _best_witnesses(valid if trusted_only else witnesses, {decode_record(data).event for _, data in taps})
    ends = {data: known_record(decode_record(data)) for data in best.keys() - trusted}
    ends = {data: one._replace(hash=best[data].inferred_hash or one.hash) for data, one in ends.items()}
    records = logged | ends
    sound = trusted | {one.sealed[:RECORD_BYTES] for one in valid}
    corroborated = {record for data, record in records.items() if data in sound}
    known = sorted(corroborated if trusted_only else records.values())
    disputed, disputes_all = _disputed_records(account, ends.values(), known), disputes_missing_writes(account)
    for data, record in sorted(ends.items(), key=lambda item: (item[1].seq, item[0])):
        witness, change_minor = best[data], -balance_fall(record, known)
        start, extent, is_exact = _locate(record, known)
        open_seq, posted_minor = _adjusted(account, record, extent, {one.hash: one.seq for one in logged.values()})
        is_aborted = _is_aborted(witness, cards.given_up_by(record.hash))
        is_signed_credit = witness.log_key is not None and data not in logged and change_minor > 0
        yield HistoryGap(
            card=card,
            record=record,
            witness=witness,
            extent=extent,
            amounts=gap_ending_at(record, known),
            change_minor=change_minor,
            is_change_exact=is_exact,
            is_corroborated={start, record} <= {BLANK_WRISTBAND, *corroborated},
            is_aborted=is_aborted,
            is_untrusted=data in logged,
            is_disputed=record.hash in disputed or (disputes_all and not is_signed_credit),
            is_filled=open_seq > extent.last_seq or (is_aborted and extent.first_seq < open_seq == extent.last_seq),
            posted_minor=posted_minor,
        )


def _is_valid(cards: Wristbands, account: WristbandAccount, witness: WitnessedRecord) -> bool:
    """An untrusted tap that a manager has decided may show an aborted write, which no adjustment would ever fill."""
    if (tap := witness.tap) is None or tap in account.counted:
        return True
    is_decided = rules_of(account.rules).closes_aborted_gaps and tap.written in settled_records(account)
    return is_decided and _is_aborted(witness, cards.given_up_by(tap.consumed))


def _best_witnesses(witnesses: Iterable[WitnessedRecord], events: Collection[bytes]) -> dict[bytes, WitnessedRecord]:
    """Return the first of the best witnesses of each 42-byte record. A record of another event may be forged."""
    best: dict[bytes, WitnessedRecord] = {}
    for witness in sorted(witnesses, key=lambda one: (one.log_key is None, -one.proof)):
        data = witness.sealed[:RECORD_BYTES]
        if decode_record(data).event in events or (not events and witness.proof >= WriterProof.MAC):
            best.setdefault(data, witness)
    return best


def _locate(record: KnownRecord, known: Collection[KnownRecord]) -> tuple[KnownRecord, GapExtent, bool]:
    """Return the record after which the gap begins, the gap's counters, and whether both are certain."""
    strangers = {one for one in known if one.seq == record.seq - 1 and not is_parent(record.parent, one.hash)}
    start = record_before(record, (one for one in known if one not in strangers))
    if start.seq >= record.seq - 1:
        return start, GapExtent(record.seq, record.seq), is_parent(record.parent, start.hash)
    others = tuple(one.hash for one in known if start.seq < one.seq < record.seq)
    is_one_chain = not others and len({one.seq for one in known}) == len(known)
    return start, GapExtent(start.seq + 1, record.seq, others), is_one_chain


def _adjusted(
    account: WristbandAccount, record: KnownRecord, extent: GapExtent, logged_seqs: Mapping[bytes, int]
) -> tuple[int, int]:
    """Return the first write of a gap that no adjustment accounts for, and the amount of those that end within it."""
    spans, posted_minor = [], 0
    for body in (signed.body for signed in account.adjustments):
        if body.gap is not None:
            first, last = body.gap.first_seq, body.gap.last_seq
        elif body.reason is Reason.UNTRUSTED_TAP and body.subject in logged_seqs:
            first = last = logged_seqs[body.subject]
        else:
            continue
        ends_within = body.subject == record.hash or (
            extent.first_seq <= last < extent.last_seq and body.subject not in extent.others
        )
        posted_minor += body.wristband_minor if ends_within else 0
        if ends_within or body.covers(record.hash, record.seq):
            spans.append((first, last))
    open_seq = extent.first_seq
    for first, last in sorted(spans):
        if first <= open_seq <= last:
            open_seq = last + 1
    return open_seq, posted_minor


def _is_aborted(witness: WitnessedRecord, aborting_keys: Collection[bytes]) -> bool:
    """Return True if the record's writer is among the devices whose aborts name it."""
    if witness.log_key is None:
        return any(witness.inferred_hash or is_writer(witness.sealed, key_id(key)) for key in aborting_keys)
    return witness.log_key in aborting_keys


def _disputed_records(
    account: WristbandAccount, unposted: Collection[KnownRecord], known: Collection[KnownRecord]
) -> set[bytes]:
    """Return the disputed records, and the unposted ones that follow them or do not lead to the guest's last tap."""
    disputed, parents = set(account.disputed), {txn.written: txn.consumed for txn in account.history}
    for decision in (signed.body for signed in account.decisions):
        if decision.kept and decision.kept == decision.consumed and not decision.own:
            own, ancestor = set[bytes](), decision.kept
            while ancestor not in own:
                own.add(ancestor)
                ancestor = parents.get(ancestor, ancestor)
            disputed.update(record.hash for record in unposted if record.hash not in own)
    own_writes = {record for signed in account.decisions for record in signed.body.own}
    for record in sorted(unposted, key=lambda record: record.seq) if disputed else ():
        if record_before(record, known).hash in disputed and record.hash not in own_writes:
            disputed.add(record.hash)
    return disputed
