"""Name the taps that were made while a wristband, or its only working copy, was in someone else's hands.

No double spend need show them: a finder uses the genuine wristband, and a clone that pays first leaves the genuine one
with an older state that no reader accepts. The manager's decision then creates the case.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from mesh.core.device_name import folded_name
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.remedies import ShowCase, ShowWristband, option, replace_at_till
from mesh.payments.views.wristbands.account import (
    Basis,
    WristbandAccount,
    describe_fork,
    index_by_record_read,
    walk_branch,
)
from mesh.payments.views.wristbands.cases import (
    Branch,
    BranchTap,
    CaseSource,
    DoubleSpendCase,
    NoSuchCase,
    branch_name,
    build_case,
    cases_of,
    match_cases,
    read_tap,
    select_branch,
    select_case,
    select_wristband,
)
from mesh.payments.views.wristbands.disputes import find_neighbour, unknown_successor
from mesh.payments.views.wristbands.number import wristband_number
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class Selection:
    """What a manager's arguments refer to."""

    case: DoubleSpendCase
    kept: Branch | None
    disputed: frozenset[bytes] | None = None
    """The disputed taps, by the record that they wrote. None for all other branches."""


def list_taps(source: CaseSource, card: bytes) -> list[BranchTap]:
    """Return a wristband's taps in the order of its counter, with invalid ones and missing ones that a tap has read."""
    account = source.account(card)
    posted = {tap.written for tap in account.counted}
    unposted = {tap.written: tap.as_unposted() for tap in account.uncounted if tap.written not in posted}
    unposted |= {link.written: link for link in account.links}

    def position(tap: BranchTap) -> tuple[bool, int, int, bytes]:
        if tap.transaction.operation == MOVED_AWAY or tap.entry is None:
            return True, 0, tap.time_ms or 0, tap.transaction.written
        seq = decode_record(decode_tap(tap.entry.body).written[:RECORD_BYTES]).seq
        if tap.transaction.is_stand_in:
            seq -= 1  # Its entry is that of the next tap.
        return False, seq, tap.time_ms or 0, tap.transaction.written

    return sorted((read_tap(source, tap) for tap in (*account.counted, *unposted.values())), key=position)


def select_dispute(
    source: CaseSource, name: str, keep: str | None, first: str | None = None, last: str | None = None
) -> Selection:
    """Resolve the arguments of `tapmesh cases resolve`, or raise :class:`NoSuchCase`.

    Args:
        name: A case id or a wristband's number.
        keep: The guest's branch, or else the guest's last tap. Without a case, that tap's bar will do.
        first: The first tap that was not the guest's.
        last: The last such tap, if the guest got the wristband back.
    """
    card = select_wristband(source, name)
    cases = list(cases_of(source, card))
    taps = list_taps(source, card)
    _refuse_reissue(first, taps)
    taps = [tap for tap in taps if tap.transaction.operation != MOVED_AWAY]
    if first is not None:
        start = _select_tap(first, taps)
    elif keep is None or (cases and not _is_later_tap(keep, taps, cases)):
        case = select_case(name, cases)
        return Selection(case, None if keep is None else select_branch(keep, case))
    else:
        start = _write_after(keep, taps)
        keep = None  # It named the guest's last tap, and no branch.
    account = _with_link(source.account(card), start)
    end = None if last is None else _select_tap(last, taps)
    named = _span(account, start, end)
    named_cases = match_cases(name, cases) if cases else []
    case = _find_case(named_cases, start, keep) or _open_case(source, card, account, start)
    return choose_guest_branch(source, replace(case, account=account), start, named, keep)


def case_before(source: CaseSource, card: bytes, start: Transaction) -> DoubleSpendCase:
    """Return the case that forks directly before a tap, or draft one. Raise :class:`NoSuchCase` if that fails."""
    forking = (case for case in cases_of(source, card) if case.conflict.consumed == start.consumed)
    return next(forking, None) or _open_case(source, card, source.account(card), start)


def choose_guest_branch(
    source: CaseSource, case: DoubleSpendCase, start: Transaction, named: frozenset[bytes], keep: str | None = None
) -> Selection:
    """Decide about the case's other branches, given that the `named` taps from `start` on are disputed."""
    rest = [branch for branch in case.branches if start.written not in branch.records]
    if keep is not None:
        kept = select_branch(keep, case)
        if kept not in rest:
            raise NoSuchCase(f"tap {branch_name(start.written)} is on the guest's branch {kept.name}. Leave out --keep")
        return Selection(case, kept, named.union(*(branch.records for branch in rest if branch != kept)))
    # Branches that were disputed before stay so, because none of them need be the guest's.
    earlier = case.account.disputed.intersection(record for branch in rest for record in branch.records)
    undisputed = [branch for branch in rest if branch.first_record not in earlier]
    kept = undisputed[0] if len(undisputed) == 1 else untapped_branch(source, case.account, case.conflict.facts[0])
    return Selection(case, kept, named | earlier.difference(kept.records))


def _refuse_reissue(name: str | None, taps: Iterable[BranchTap]) -> None:
    for tap in taps:
        new = tap.moved_to
        if new and branch_name(tap.transaction.written) == (name or "").strip().lower():
            raise NoSuchCase(
                f"tap {name} moved the balance to wristband {wristband_number(new)}. If someone else has that one, ",
                replace_at_till(wristband_number(new)),
                " at a till blocks it and returns the rest. Then dispute its ",
                ShowWristband(wristband_number(new)).phrase("purchases: see '{}'", "purchases"),
            )


def _select_tap(name: str, taps: Sequence[BranchTap]) -> Transaction:
    matches = [tap.transaction for tap in taps if branch_name(tap.transaction.written) == name.strip().lower()]
    if len(matches) != 1:
        hint = option(". 'tapmesh cases history' lists its taps")
        raise NoSuchCase(f"{name!r} does not match exactly one tap of this wristband", hint)
    return matches[0]


def _is_later_tap(name: str, taps: Sequence[BranchTap], cases: Iterable[DoubleSpendCase]) -> bool:
    """Return True if this is the name of a tap, but not of a branch."""
    branches = {branch.name for case in cases for branch in case.branches}
    return name.strip().lower() in {branch_name(tap.transaction.written) for tap in taps} - branches


def _write_after(name: str, taps: Sequence[BranchTap]) -> Transaction:
    """Return the write after the guest's last tap, which is given by its name or its bar.

    If a name is given and no write is known, a placeholder stands for the writes that only the wristband shows.
    """
    at_bar = [tap for tap in taps if tap.transaction.is_posted and folded_name(tap.device) == folded_name(name)]
    own = at_bar[-1].transaction if at_bar else _select_tap(name, taps)
    later = [tap.transaction for tap in taps if tap.transaction.consumed == own.written]
    if later:
        return max(later, key=lambda tap: tap.is_posted)
    if at_bar:
        raise NoSuchCase(
            f"no tap after {branch_name(own.written)} was found. Wait until the devices have synced. If their data is "
            f"lost, use --keep {branch_name(own.written)} to dispute whatever the wristband shows after that tap"
        )
    return own.as_stand_in(own.written, unknown_successor(own.written))


def _with_link(account: WristbandAccount, tap: Transaction) -> WristbandAccount:
    """Add an unposted write that no valid tap has read: the manager says that it reached the wristband."""
    return account if tap in account.history else replace(account, links=(*account.links, tap))


def _span(account: WristbandAccount, start: Transaction, end: Transaction | None) -> frozenset[bytes]:
    children = index_by_record_read(account.history)
    records = {tap.written for tap in walk_branch(start, children)}
    if end is None:
        return frozenset(records)
    if end.written not in records:
        raise NoSuchCase(f"tap {branch_name(end.written)} does not follow tap {branch_name(start.written)}")
    after_end = {tap.written for tap in walk_branch(end, children)} - {end.written}
    return frozenset(records - after_end)


def _find_case(cases: Iterable[DoubleSpendCase], start: Transaction, keep: str | None) -> DoubleSpendCase | None:
    """Find the innermost case that has the tap, and that forks there, is a lost wristband's, or is named by `keep`."""
    candidates = [
        case
        for case in cases
        if any(start.written in branch.records for branch in case.branches)
        and (keep is not None or start.consumed == case.conflict.consumed or _is_of_lost_wristband(case))
    ]
    if keep is not None and not candidates:
        raise NoSuchCase(f"tap {branch_name(start.written)} is not on any branch of that case. Leave out --keep")
    return min(candidates, key=lambda case: sum(len(branch.records) for branch in case.branches), default=None)


def _is_of_lost_wristband(case: DoubleSpendCase) -> bool:
    return bool(case.conflict.consumed) and any(branch.is_reissue for branch in case.branches)


def _open_case(source: CaseSource, card: bytes, account: WristbandAccount, start: Transaction) -> DoubleSpendCase:
    """Fork the history before a tap."""
    if any(tap.consumed == start.consumed and tap != start for tap in account.history):
        problem = f"tap {branch_name(start.written)} is invalid, or is part of another case"
        raise NoSuchCase(problem, ShowCase(wristband_number(card)).phrase(". See '{}'", ""))
    (untapped,) = untapped_branch(source, account, start).taps
    fork = describe_fork([untapped.transaction, start], index_by_record_read(account.history), Basis.CLAIM)
    return build_case(source, card, account, fork)


def untapped_branch(source: CaseSource, account: WristbandAccount, rival: Transaction) -> Branch:
    """Return the branch of a guest who made no tap after the record that `rival` consumed."""
    record = rival.consumed
    stand_in = (find_neighbour(account, record) or rival).as_stand_in(record, record)
    return Branch((read_tap(source, stand_in),), (record,))
