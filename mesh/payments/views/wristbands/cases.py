"""Double spends as *cases* for people: named branches, their signed taps, and the resolution.

A case is a fork in a wristband's history, or one account that was reissued from different records. Case ids
and branch names derive from wristband records, so they are the same on every device and in the ledger.
"""

import hashlib
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, Protocol

from msgspec import Struct

from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis
from mesh.core.device_name import folded_name
from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Operation
from mesh.limits import DOUBLE_SPEND_TAPS_MAX
from mesh.messages import _
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, WristbandRecord, decode_record, record_hash
from mesh.payments.remedies import ListCases, Refusal, ShowWristband, option
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.account import (
    ConflictBranches,
    Reimbursement,
    SignedAdjustment,
    SignedDecision,
    WristbandAccount,
    index_by_record_read,
    walk_branch,
)
from mesh.payments.views.wristbands.case_status import CaseStatus, Resolution, find_resolution
from mesh.payments.views.wristbands.decisions import blocking_conflicts
from mesh.payments.views.wristbands.evidence import DoubleSpendProof, prove_double_spend
from mesh.payments.views.wristbands.number import DIGITS, wristband_number
from mesh.payments.views.wristbands.reimbursements import credits_for, net_debit
from mesh.payments.views.wristbands.reissues import conflicting_reissues, outgoing_reissues, record_after_reissue
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.payments.views.wristbands.risk import Risk, assess_wristband
from mesh.payments.views.wristbands.top_up_voids import is_top_up_void
from mesh.payments.views.wristbands.use_after_block import Doubts
from mesh.payments.views.wristbands.witnesses import WristbandSource

_ID_SUFFIX_DIGITS: Final = 8
_BRANCH_NAME_DIGITS: Final = 6
_CASES_SUGGESTED_MAX: Final = 8
_UNASSESSED: Final = Risk()


class NoSuchCase(Refusal):
    """The name of a case or branch is unknown or ambiguous."""


class NoProof(Refusal):
    """The stored entries are not sufficient for a proof."""


class CaseSource(Protocol):
    """The accounts and entries of a device or of the ledger. `log` is the local number in `Transaction.log`."""

    @property
    def root(self) -> VenueRoot: ...

    def document(self) -> VenueConfig | None: ...

    def disputed_wristbands(self) -> Iterable[bytes]:
        """Return at least the wristbands that have a double spend."""
        ...

    def wristbands(self) -> Iterable[bytes]:
        """Return the ids of all known wristbands."""
        ...

    def account(self, card: bytes) -> WristbandAccount: ...

    def has_gaps(self, card: bytes) -> bool:
        """Return True if entries of the wristband are missing (:mod:`.views.wristbands.missing_writes`)."""
        ...

    def blocked_ms(self, card: bytes) -> int | None:
        """Return since when the wristband is blocked as lost. None if it is not, or if this source ignores blocks."""
        ...

    def doubts(self, card: bytes) -> Doubts:
        """Return the other reasons to think that a tap was not the owner's, if this source has the evidence."""
        ...

    def is_replaced_by_override(self, card: bytes) -> bool:
        """Return True if this source knows that a manager's PIN stood in for the ledger's approval of its reissue."""
        ...

    def genesis(self, log: int) -> Genesis: ...

    def entries_at(self, log: int, seq: int, last_seq: int | None = None) -> Iterable[Entry]:
        """Return the stored entries at a position, or from there to `last_seq`. A forked log has several at each."""
        ...

    def wristband_source(self) -> WristbandSource: ...

    def product_name(self, catalogue: bytes, product: int) -> str:
        """Return a product's name in the price list with this digest; empty if it is unknown."""
        ...


class BranchTap(Struct, frozen=True):
    transaction: Transaction
    genesis: Genesis
    entry: Entry | None
    """None if the tap is known only from a proof, and its log has not arrived."""
    is_credit: bool = False
    """True for a credit without receipt, which has the same operation as the payment for returned deposits."""

    @property
    def device(self) -> str:
        return self.genesis.certificate.name

    @property
    def time_ms(self) -> int | None:
        return None if self.entry is None else self.entry.time_ms

    @property
    def record(self) -> WristbandRecord | None:
        """The record that the tap wrote. For a reissue, that is the new wristband's."""
        if self.entry is None or self.transaction.is_stand_in:
            return None
        return decode_record(decode_tap(self.entry.body).written[:RECORD_BYTES])

    @property
    def is_top_up_void(self) -> bool:
        is_payout = self.transaction.operation == Operation.PAYOUT
        return is_payout and self.entry is not None and is_top_up_void(decode_tap(self.entry.body))

    @property
    def moved_to(self) -> bytes | None:
        """The id of the new wristband, if this is the debit side of a reissue."""
        record = self.record if self.transaction.operation == MOVED_AWAY else None
        return None if record is None else record.card


class Branch(Struct, frozen=True):
    """One of the conflicting writes, followed by its descendants."""

    taps: tuple[BranchTap, ...]
    """The writes that have an entry. A branch without any has one placeholder instead."""
    records: tuple[bytes, ...]
    """The hash prefixes of all its records."""

    @property
    def first_record(self) -> bytes:
        return self.records[0]

    @property
    def name(self) -> str:
        return branch_name(self.first_record)

    @property
    def is_reissue(self) -> bool:
        return self.taps[0].transaction.operation == MOVED_AWAY

    @property
    def spent_minor(self) -> int:
        return net_debit(tap.transaction for tap in self.taps)


class DoubleSpendCase(Struct, frozen=True):
    card: bytes
    conflict: ConflictBranches
    account: WristbandAccount
    branches: tuple[Branch, ...]
    """Oldest first, by the devices' clocks."""
    resolution: Resolution | None
    """None while the case is open."""
    decision: SignedDecision | None
    """The decision that resolves the case, which may be that of an enclosing case. In an open case, an outdated one."""
    risk: Risk

    @property
    def id(self) -> str:
        return case_id(self.card, self.conflict.consumed)

    @property
    def at_risk_minor(self) -> int:
        return self.risk.at_risk_minor

    @property
    def credited_minor(self) -> int:
        """The sum that tills and managers have credited for this case."""
        return sum(credit.amount_minor for credit in credits_for(self.account, self.conflict.consumed))

    @property
    def is_deferred(self) -> bool:
        """True if the undisputed balance was released, and the reimbursement left undecided."""
        return self.decision is not None and self.decision.body.is_deferred

    @property
    def is_refused(self) -> bool:
        """True if the latest decision refuses a reimbursement, even if later taps have reopened the case."""
        return self.decision is not None and self.decision.body.action is CaseAction.WRITE_OFF and not self.is_deferred

    @property
    def guest_branch(self) -> Branch | None:
        """The branch that a manager has kept, or else the only copy that the guest has not disputed at a till."""
        kept = b"" if self.decision is None else self.decision.body.kept
        copies = (branch for branch in self.branches if not branch.is_reissue)
        undisputed = [branch for branch in copies if self.account.disputed.isdisjoint(branch.records)]
        only = undisputed[0] if len(undisputed) == 1 and self.credited_minor else None
        return next((branch for branch in self.branches if kept in branch.records), only)

    @property
    def is_replaced(self) -> bool:
        """True if the account was moved to another wristband."""
        return bool(outgoing_reissues(self.account))

    @property
    def is_use_after_reissue(self) -> bool:
        """True if there was no clone: the only wristband was used at a reader that did not know of its reissue."""
        return len(self.branches) == 2 and len(self._reissues) == 1

    @property
    def is_double_reissue(self) -> bool:
        return len(self._reissues) > 1

    @property
    def _reissues(self) -> list[Branch]:
        return [branch for branch in self.branches if branch.is_reissue]

    @property
    def is_blocked(self) -> bool:
        """True if no copy of the wristband can pay, because of this case or another one."""
        return self.is_replaced or bool(blocking_conflicts(self.account))


def case_id(card: bytes, consumed: bytes) -> str:
    """Return a case's id, which begins with its wristband's number, as in ``3f9a-77c2-5d1e90ab``."""
    return f"{wristband_number(card)}-{hashlib.sha256(card + consumed).hexdigest()[:_ID_SUFFIX_DIGITS]}"


def branch_name(first_record: bytes) -> str:
    """Return a branch's name, given the hash of the record that its first tap wrote."""
    return first_record.hex()[:_BRANCH_NAME_DIGITS]


def find_cases(source: CaseSource, cards: Sequence[bytes] = ()) -> list[DoubleSpendCase]:
    """Return the cases of these wristbands, or of all: the open ones first, then the largest."""
    cases = [case for card in cards or source.disputed_wristbands() for case in cases_of(source, card)]
    return sorted(cases, key=lambda case: (case.resolution is not None, -sum(case.risk), case.id))


def cases_of(source: CaseSource, card: bytes) -> Iterator[DoubleSpendCase]:
    """Yield the cases of one wristband."""
    account = source.account(card)
    for conflict, risk in assess_cases(source, card, account):
        yield build_case(source, card, account, conflict, risk)


def assess_cases(source: CaseSource, card: bytes, account: WristbandAccount) -> list[tuple[ConflictBranches, Risk]]:
    """Return the cases of a wristband with their amounts, without reading the entries of their branches."""
    conflicts = (*account.conflicts, *_reissues_of_different_records(source, account))
    if not conflicts:
        return []
    # An overdraft with a gap is in suspense, and not lost (spec/money.md, "Postings").
    is_overdrawn_with_gaps = account.balance_minor < 0 and source.has_gaps(card)
    risks = assess_wristband(account, conflicts, has_gaps=is_overdrawn_with_gaps)
    return [(conflict, risks[conflict.consumed]) for conflict in conflicts]


def build_case(
    source: CaseSource, card: bytes, account: WristbandAccount, conflict: ConflictBranches, risk: Risk = _UNASSESSED
) -> DoubleSpendCase:
    """Read a case's taps. A case that a manager is only drafting has no `risk` yet."""
    children = index_by_record_read(account.history)
    branches = []
    for first in conflict.facts:
        writes = list(walk_branch(first, children))
        taps = [write for write in writes if not write.is_stand_in] or [first]
        branches.append(Branch(tuple(read_tap(source, tap) for tap in taps), tuple(write.written for write in writes)))
    branches.sort(key=lambda branch: (branch.taps[0].time_ms or 0, branch.first_record))
    status = status_of(source, card, account, conflict)
    return DoubleSpendCase(
        card=card,
        conflict=conflict,
        account=account,
        branches=tuple(branches),
        resolution=status.resolution,
        decision=status.decision,
        risk=risk,
    )


def status_of(source: CaseSource, card: bytes, account: WristbandAccount, conflict: ConflictBranches) -> CaseStatus:
    """Like :func:`find_resolution`, but a charge that has become too high reopens the case."""
    status = find_resolution(account, conflict)
    if status.resolution is Resolution.CHARGED:
        replaced = assess_replaced(source.wristband_source().cards, card, account)
        if replaced is not None and replaced.overcharged_minor:
            return CaseStatus(None, status.decision)
    return status


def read_entry(
    source: CaseSource, position: Transaction | SignedDecision | SignedAdjustment | Reimbursement
) -> Entry | None:
    entries = source.entries_at(position.log, position.seq)
    return next((entry for entry in entries if entry.id.startswith(position.entry_id)), None)


def read_tap(source: CaseSource, transaction: Transaction) -> BranchTap:
    entry = read_entry(source, transaction)
    is_refund = entry is not None and transaction.named_operation in {Operation.REFUND, Operation.DEPOSIT_RETURN}
    is_credit = is_refund and not _has_receipt(source, transaction)
    return BranchTap(transaction, source.genesis(transaction.log), entry, is_credit)


def _has_receipt(source: CaseSource, tap: Transaction) -> bool:
    """Return True if the tap settled an order. The SALE entry then follows it, after at most a supplement."""
    following = (entry for offset in (1, 2) for entry in source.entries_at(tap.log, tap.seq + offset))
    return any(entry.kind == Kind.SALE and tap.tap_id in entry.body for entry in following)


def _reissues_of_different_records(source: CaseSource, account: WristbandAccount) -> list[ConflictBranches]:
    if len(outgoing_reissues(account)) < 2:
        return []
    after = {
        reissue.consumed: record_hash(record_after_reissue(decode_tap(entry.body).about))[:HASH_PREFIX_BYTES]
        for reissue in outgoing_reissues(account)
        if (entry := read_entry(source, reissue)) is not None
    }
    return [conflict for conflict in conflicting_reissues(account, after) if not conflict.consumed]


def _digits(name: str) -> str:
    return re.sub(r"[\W_]", "", name).lower().removeprefix("0x")


def select_wristband(source: CaseSource, name: str) -> bytes:
    """Return the wristband of a case, or else any wristband with this number. Raise :class:`NoSuchCase` otherwise."""
    digits = _digits(name)
    disputed = (card for card in source.disputed_wristbands() if card.hex().startswith(digits[:DIGITS]))
    cases = [case for card in disputed for case in cases_of(source, card)]
    if len(digits) < DIGITS or any(_is_named(case, digits) for case in cases):
        return match_cases(name, cases)[0].card
    matches = sorted(card for card in source.wristbands() if card.hex().startswith(digits))
    if not matches:
        message = _("no case or wristband matches {name}. Check the number, or wait until its taps have synced")
        raise NoSuchCase(message.format(name=repr(name)))
    if len(matches) > 1:
        ids = ", ".join(card.hex() for card in matches)
        message = _("{name} matches {count} wristbands. Give one of their ids: {ids}")
        raise NoSuchCase(message.format(name=repr(name), count=len(matches), ids=ids))
    return matches[0]


def _is_named(case: DoubleSpendCase, digits: str) -> bool:
    return bool(digits) and (case.id.replace("-", "").startswith(digits) or case.card.hex().startswith(digits))


def match_cases(name: str, cases: Iterable[DoubleSpendCase]) -> list[DoubleSpendCase]:
    """Return the cases of one wristband that `name` selects, or raise :class:`NoSuchCase`.

    `name` is a prefix of a case id or of a wristband id. Case, spaces and separators are ignored.
    """
    matches = [case for case in cases if _is_named(case, _digits(name))]
    if not matches:
        raise NoSuchCase(
            _(
                "no case or double-spent wristband matches {name}. Its taps may not have synced yet, or one of them "
                "was aborted or revoked"
            ).format(name=repr(name)),
            ListCases().phrase(". '{}' shows the known cases", ""),
            option(", and 'tapmesh cases history' the taps of any wristband"),
        )
    if len({case.card for case in matches}) > 1:
        raise _ambiguous(name, matches)
    return matches


def select_case(name: str, cases: Iterable[DoubleSpendCase]) -> DoubleSpendCase:
    """Return the only case that `name` selects, or raise :class:`NoSuchCase`."""
    first, *others = matches = match_cases(name, cases)
    if others:
        raise _ambiguous(name, matches)
    return first


def _ambiguous(name: str, matches: Sequence[DoubleSpendCase]) -> NoSuchCase:
    ids = ", ".join(case.id for case in matches[:_CASES_SUGGESTED_MAX])
    more = ", ..." if len(matches) > _CASES_SUGGESTED_MAX else ""
    return NoSuchCase(f"{name!r} matches {len(matches)} cases. Give one of their ids: {ids}{more}")


def select_branch(name: str, case: DoubleSpendCase) -> Branch:
    """Find a branch by its name, or by the device of its first tap. Raise :class:`NoSuchCase` otherwise."""
    matches = [branch for branch in case.branches if branch.name == name.strip().lower()] or [
        branch for branch in case.branches if folded_name(branch.taps[0].device) == folded_name(name)
    ]
    if len(matches) != 1:
        problem = "matches several branches" if matches else "is not a branch"
        raise NoSuchCase(f"{name!r} {problem} of case {case.id}. Give one of these ids: {branch_choices(case)}")
    return matches[0]


def branch_choices(case: DoubleSpendCase) -> str:
    return ", ".join(f"{branch.name} (at {branch.taps[0].device})" for branch in case.branches)


def prove_case(case: DoubleSpendCase, root: VenueRoot) -> DoubleSpendProof:
    """Build a case's proof from the first tap of each branch, or raise :class:`NoProof`."""
    if not case.conflict.consumed:
        raise NoProof(
            f"case {case.id} has no proof: its replacements named different records of the wristband, and a proof "
            "shows one record spent twice. 'tapmesh log show' prints the signed entries"
        )
    starts = (branch.taps[0] for branch in case.branches)
    firsts = [tap for tap in starts if tap.transaction in case.conflict.facts and not tap.transaction.is_stand_in]
    if len(firsts) < 2:
        problem = f"case {case.id} has no proof, because only one of its histories starts with a signed tap"
        history = ShowWristband(wristband_number(case.card))
        raise NoProof(problem, history.phrase(". '{}' lists the signed taps", ""))
    signed = [(tap.genesis.entry, tap.entry.data) for tap in firsts if tap.entry is not None][:DOUBLE_SPEND_TAPS_MAX]
    proof = prove_double_spend(root, signed)[0] if len(signed) > 1 else None
    if proof is None:
        raise NoProof(
            f"fewer than two correctly signed taps of case {case.id} are stored here. Wait until this device has "
            "synced, or export the case from a gateway or from the ledger"
        )
    return proof
