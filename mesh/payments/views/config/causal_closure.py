"""Select the configuration changes to apply: the largest valid, causally closed subset of those received.

A change is included if

* no other change has the same actor and seq (if an author signed two, both are excluded);
* all its dependencies are included, and its author's previous change is among its ancestors;
* its operation counters continue directly from its ancestors', so that no author can exhaust the counters; and
* its device stays within `DOCUMENT_CHANGES_MAX` changes and `DOCUMENT_OPERATIONS_MAX` operations.

Changes are sorted topologically (Kahn's algorithm) with ties broken by hash, so all devices agree. Excluded changes are
called *stranded*. They are kept and reported, and included later if their missing dependencies arrive.
"""

import heapq
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from enum import Enum

from msgspec import Struct

from mesh.limits import DOCUMENT_CHANGES_MAX, DOCUMENT_OPERATIONS_MAX
from mesh.payments.entries.automerge_change import Change


class ExclusionReason(Enum):
    """The reason why a change is not applied."""

    MISSING = "it depends on a change that has not been received"
    FOLLOWS = "it depends on an excluded change"
    CONTESTED = "its author signed another change with the same sequence number"
    OUT_OF_ORDER = "its author skipped a change or a sequence number"
    FULL = "the venue configuration has reached its size limit"
    UNREADABLE = "its operations cannot be applied"
    REVOKED = "its author was revoked, and it is after the cutoff"


class CausalClosure(Struct, frozen=True):
    """The included changes in causal `order`, their `heads`, and the reason for each `stranded` change by hash."""

    order: tuple[Change, ...]
    stranded: Mapping[bytes, ExclusionReason]
    heads: tuple[bytes, ...]


class _CausalPast(Struct, frozen=True):
    """The vector clock and the highest operation counter of a set of changes."""

    clock: Mapping[bytes, int]
    max_op: int


def causal_closure(
    changes: Mapping[bytes, Change],
    unreadable: Collection[bytes] = (),
    cut_off: Collection[bytes] = (),
    device_of: Callable[[bytes], int | None] = lambda actor: None,
) -> CausalClosure:
    """Apply the rules to `changes`, keyed by hash, excluding the hashes in `unreadable` and `cut_off` (revoked).

    `device_of` maps an actor to its device's serial. Actors of unknown devices share one size limit.
    """
    stranded = _excluded(changes, unreadable, cut_off)
    waiting = {digest: len(set(change.dependencies)) for digest, change in changes.items()}
    dependents: dict[bytes, list[bytes]] = {}
    for digest, change in changes.items():
        for dependency in set(change.dependencies):
            dependents.setdefault(dependency, []).append(digest)
    ready = [digest for digest, count in waiting.items() if count == 0]
    heapq.heapify(ready)
    order: list[Change] = []
    pasts: dict[bytes, _CausalPast] = {}
    counts: Counter[int | None] = Counter()
    operations: Counter[int | None] = Counter()
    while ready:
        change = changes[heapq.heappop(ready)]
        past = _causal_past(change, pasts)
        device = device_of(change.actor)
        reason = stranded.get(change.hash) or _violated_rule(change, past, counts[device], operations[device])
        if reason is not None:
            stranded[change.hash] = reason
            continue
        pasts[change.hash] = _CausalPast({**past.clock, change.actor: change.seq}, max(past.max_op, change.max_op))
        order.append(change)
        counts[device] += 1
        operations[device] += change.operations
        for dependent in dependents.get(change.hash, ()):
            waiting[dependent] -= 1
            if waiting[dependent] == 0:
                heapq.heappush(ready, dependent)
    for digest, change in changes.items():
        if digest not in pasts and digest not in stranded:
            missing = any(dependency not in changes for dependency in change.dependencies)
            stranded[digest] = ExclusionReason.MISSING if missing else ExclusionReason.FOLLOWS
    depended_on = {dependency for change in order for dependency in change.dependencies}
    heads = tuple(sorted(change.hash for change in order if change.hash not in depended_on))
    return CausalClosure(tuple(order), stranded, heads)


def _excluded(
    changes: Mapping[bytes, Change], unreadable: Collection[bytes], cut_off: Collection[bytes]
) -> dict[bytes, ExclusionReason]:
    positions = Counter((change.actor, change.seq) for digest, change in changes.items() if digest not in cut_off)
    excluded = dict.fromkeys(unreadable, ExclusionReason.UNREADABLE)
    for digest, change in changes.items():
        if digest in cut_off:
            excluded[digest] = ExclusionReason.REVOKED
        elif positions[change.actor, change.seq] > 1:
            excluded[digest] = ExclusionReason.CONTESTED
    return excluded


def _causal_past(change: Change, pasts: Mapping[bytes, _CausalPast]) -> _CausalPast:
    clock: dict[bytes, int] = {}
    max_op = 0
    for dependency in change.dependencies:
        max_op = max(max_op, pasts[dependency].max_op)
        for actor, seq in pasts[dependency].clock.items():
            clock[actor] = max(seq, clock.get(actor, 0))
    return _CausalPast(clock, max_op)


def _violated_rule(change: Change, past: _CausalPast, count: int, operations: int) -> ExclusionReason | None:
    if change.seq != past.clock.get(change.actor, 0) + 1 or change.start_op != past.max_op + 1:
        return ExclusionReason.OUT_OF_ORDER
    if count >= DOCUMENT_CHANGES_MAX or operations + change.operations > DOCUMENT_OPERATIONS_MAX:
        return ExclusionReason.FULL
    return None
