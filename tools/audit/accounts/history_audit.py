"""Wristband histories and disputes under accounting rules version 4, implemented from docs/spec/money.md."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from hashlib import sha256
from math import inf
from typing import NamedTuple

from signed_logs import DEPOSIT_RETURN, ISSUE, REISSUE, SALE, TOP_UP, VOID, Record, Tap

BLANK = bytes(16)


class Reimbursement(NamedTuple):
    """A till's reimbursement of a clone's purchases (money.md)."""

    wristband: bytes
    consumed: bytes
    tap_id: bytes
    amount: int


class Decision(NamedTuple):
    """A manager's decision or ruling (cases.md)."""

    wristband: bytes
    consumed: bytes
    number: int
    action: int
    kept: bytes
    revived_taps: int
    amount: int
    cap: int
    seen: list[bytes]
    own: Iterable[bytes] = ()


class TopUpCredit(NamedTuple):
    """A manager's statement that a till made at least `times` top-ups of one amount."""

    wristband: bytes
    till: bytes
    amount: int
    times: int
    number: int


def effective_decisions(decisions: list[Decision]) -> list[Decision]:
    """Return the effective decisions in the order in which they apply. The input must be sorted by entry id."""
    effective: dict[tuple[bytes, bytes], int] = {}
    for index, decision in sorted(enumerate(decisions), key=lambda pair: (-pair[1].number, -pair[1].amount)):
        effective.setdefault(decision[:2], index)
    return sorted((decisions[index] for index in sorted(effective.values())), key=lambda one: (one.cap, len(one.seen)))


# -- Histories ------------------------------------------------------------------------------------------------------


class Step(NamedTuple):
    """A valid tap or a link. Records are named by the first 16 bytes of their hashes."""

    consumed: bytes
    written: bytes | None
    """None for the debit side of a reissue."""
    entry_id: bytes
    """The tap's entry. For a link, that of the stored tap whose id it has."""
    is_link: bool = False


def name(record: Record | None) -> bytes:
    return record.hash[:16] if record else BLANK


def seq(record: Record | None) -> int:
    return record.number(13, 17) if record else 0


def find_links(wristband: bytes, valid: list[Tap], stored: list[Tap]) -> Iterator[Step]:
    """Yield a link for each record that was on the wristband although no valid tap wrote it."""
    replaced = [tap.replaces for tap in valid if tap.replaces and tap.replaces.wristband == wristband]
    valid, stored = ([tap for tap in taps if tap.written.wristband == wristband] for taps in (valid, stored))
    writers = {tap.written: tap for tap in reversed(stored)}
    readers = {tap.read: tap for tap in (*reversed(stored), *reversed(valid)) if tap.read}
    known = [None, *writers, *readers, *replaced]
    present: set[Record | None] = {None, *(tap.written for tap in valid)}
    pending, orphans = [tap.read for tap in valid], []
    for record in pending:
        if record is None or record in present or (record not in writers and record not in readers):
            continue
        present.add(record)
        if writer := writers.get(record):
            pending.append(writer.read)
            yield Step(name(writer.read), name(record), writer.entry.id, is_link=True)
        elif parents := [parent for parent in known if record.follows(name(parent))]:
            pending.append(parents[0])
            yield Step(name(parents[0]), name(record), readers[record].entry.id, is_link=True)
        else:
            orphans.append(record)
    for record in orphans:
        earlier = [other for other in present if seq(other) <= seq(record) - 2]
        if earlier and len(set(map(seq, earlier))) == len(earlier):
            yield Step(name(max(earlier, key=seq)), name(record), readers[record].entry.id, is_link=True)


class History:
    """A wristband's valid taps and links. Both lists of taps must be sorted by entry id."""

    def __init__(self, wristband: bytes, valid: list[Tap], stored: list[Tap]) -> None:
        self.wristband = wristband
        self.stored = {tap.entry.id: tap for tap in stored}
        self.taps = {
            Step(
                tap.sides[wristband][1], name(tap.written) if tap.written.wristband == wristband else None, tap.entry.id
            ): tap
            for tap in valid
        }
        self.steps = [*self.taps, *find_links(wristband, valid, stored)]
        self.consumers = defaultdict[bytes | None, list[Step]](list)
        for step in self.steps:
            self.consumers[step.consumed].append(step)

    def double_spends(self) -> dict[bytes, list[Step]]:
        return {steps[0].consumed: steps for steps in self.consumers.values() if len(steps) > 1}

    def children(self, record: bytes | None) -> list[Step]:
        """Return the steps that read this record, which excludes a reissue to another wristband."""
        return [step for step in self.consumers.get(record, ()) if step.written]

    def with_descendants(self, steps: Iterable[Step]) -> set[Step]:
        found, pending = set[Step](), list(steps)
        for step in pending:
            if step not in found:
                found.add(step)
                pending += self.children(step.written)
        return found

    def top_ups(self, steps: Iterable[Step]) -> set[Step]:
        return {step for step in steps if step in self.taps and self.taps[step].operation in (ISSUE, TOP_UP)}

    def with_voids(self, steps: set[Step]) -> set[Step]:
        taps = [self.taps[step] for step in steps if step in self.taps]
        sales = {(tap.log.device.key, tap.id) for tap in taps if tap.operation == SALE}
        voids = {step: (tap.log.device.key, tap.voids) for step, tap in self.taps.items() if tap.operation == VOID}
        return steps | {step for step, sale in voids.items() if sale in sales}

    def branch_of(self, claim: Reimbursement) -> set[Step]:
        """Return the branch that has the reimbursement's tap id, or an empty set."""
        for first in self.children(claim.consumed):
            branch = self.with_descendants([first])
            if any(self.stored[step.entry_id].id == claim.tap_id for step in branch):
                return branch
        return set()

    def exempt_from(self, claim: Reimbursement) -> set[Step]:
        is_reissued = any(step.written is None for step in self.consumers.get(claim.consumed, ()))
        return self.top_ups(self.branch_of(claim)) if is_reissued else set()

    def disputed_by_till(self, claim: Reimbursement) -> set[Step]:
        branch = self.branch_of(claim)
        return self.with_voids(branch - self.exempt_from(claim)) if branch & self.taps.keys() else set()

    def disputed_by_manager(self, decision: Decision) -> set[Step]:
        records = set(decision.seen) - {decision.consumed, *decision.own}
        named = {step for step in self.steps if step.written in records}
        children = (child for step in named for child in self.children(step.written))
        later = self.with_descendants(child for child in children if child.written not in decision.seen)
        for first in self.children(decision.consumed):
            branch = self.with_descendants([first])
            if (
                first.written not in decision.seen
                and branch & named
                and all(s.written != decision.kept for s in branch)
            ):
                later |= {step for step in branch if step.written not in decision.seen}
        return self.with_voids(named | (later - self.top_ups(later)))


# -- Claims ---------------------------------------------------------------------------------------------------------


def find_uncorroborated(
    history: History, revoked: set[int], claims: list[Reimbursement], decisions: list[Decision], rules: int
) -> set[bytes]:
    """Return the entry ids of the taps on uncorroborated branches that no exception keeps valid."""
    records = {record for decision in decisions for record in (decision.kept, *decision.own)}
    guests = {step for step in history.steps if step.written in records}
    for claim in claims:
        if branch := history.branch_of(claim):
            guests |= set(history.consumers[claim.consumed]) - branch
    invalid = set[bytes]()
    for rivals in history.double_spends().values():
        if rules >= 8 and sum(step.written is not None for step in rivals) < 2:
            continue  # A reissue to another wristband contradicts no tap.
        for first in rivals:
            branch = history.with_descendants([first])
            taps = [history.taps[step] for step in branch if not step.is_link]
            is_corroborated = any(tap.log.device.serial not in revoked or tap.operation == REISSUE for tap in taps)
            is_renewed = len({tap.written.number(25, 29) for tap in taps}) > 1
            is_at_till = any(tap.operation not in (SALE, VOID, DEPOSIT_RETURN) for tap in taps)
            if not (is_corroborated or is_renewed or is_at_till or branch & guests):
                invalid |= {tap.entry.id for tap in taps}
    return invalid


def reimburse(
    history: History, claims: list[Reimbursement], decisions: list[Decision], refunded: Counter[bytes]
) -> int:
    """Return the credit for disputed taps: that of the tills first, then that of the effective decisions."""
    credited, owners = Counter[bytes](), dict[Step, bytes]()

    def credit(case: bytes, disputed: set[Step], amount: int, cap: float) -> None:
        taps = [history.taps[s] for s in disputed if not s.is_link and owners.setdefault(s, case) == case]
        debit = -sum(tap.sides[history.wristband][0] + refunded[name(tap.written)] for tap in taps)
        credited[case] += int(max(0, min(min(amount, debit) - credited[case], cap - credited.total())))

    for claim in claims:
        if claim.consumed not in credited and (disputed := history.disputed_by_till(claim)):
            credit(claim.consumed, disputed, claim.amount, inf)
    for decision in decisions:
        if decision.amount:
            credit(decision.consumed, history.disputed_by_manager(decision), decision.amount, decision.cap)
    return credited.total()


def credit_missing_top_ups(history: History, claims: list[TopUpCredit], adjusted: int) -> Counter[tuple[bytes, int]]:
    """Return the credits by till and amount, less the amount `adjusted`. The claims must be sorted by entry id."""
    top_ups = (history.taps[step] for step in history.top_ups(history.steps))
    posted = Counter((sha256(tap.log.device.key).digest()[:4], tap.amount) for tap in top_ups)
    stated, by_till = dict[tuple[bytes, int], int](), Counter[tuple[bytes, int]]()
    for one in sorted(claims, key=lambda one: (-one.number, -one.times)):
        stated.setdefault((one.till, one.amount), one.times)
    for (till, amount), times in stated.items():
        missing = amount * max(0, times - posted[till, amount])
        by_till[till, amount] += max(0, missing - adjusted)
        adjusted = max(0, adjusted - missing)
    return by_till
