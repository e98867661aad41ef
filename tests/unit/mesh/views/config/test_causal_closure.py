"""The order of configuration changes, and each reason for excluding one."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import permutations

import pytest

from mesh.entries.automerge_change import Change
from mesh.limits import DOCUMENT_CHANGES_MAX, DOCUMENT_OPERATIONS_MAX
from mesh.views.config.causal_closure import CausalClosure, ExclusionReason, causal_closure


def change(
    name: str, actor: str, seq: int, start_op: int, *builds_on: str, operations: int = 1, tag: str = ""
) -> Change:
    """A change whose hash is its name; `builds_on` are the names of others."""
    dependencies = tuple(one.encode() for one in builds_on)
    return Change(name.encode(), actor.encode(), seq, start_op, operations, dependencies, tag.encode())


def evaluated(
    *changes: Change, unreadable: Sequence[str] = (), cut_off: Sequence[str] = ()
) -> tuple[str, dict[str, ExclusionReason], str]:
    """Names in order, why the others are stranded, and the heads; the same however the changes came."""
    found: list[CausalClosure] = []
    orders = list(permutations(changes)) if len(changes) < 6 else [changes, changes[::-1]]
    for order in orders:
        by_hash = {one.hash: one for one in order}
        found.append(causal_closure(by_hash, [one.encode() for one in unreadable], [one.encode() for one in cut_off]))
    assert all(one == found[0] for one in found)
    order_of = "".join(one.hash.decode() for one in found[0].order)
    stranded = {digest.decode(): why for digest, why in found[0].stranded.items()}
    return order_of, stranded, "".join(head.decode() for head in found[0].heads)


# -- Order and heads -----------------------------------------------------------------------------------------------


def test_empty_set_has_an_empty_closure() -> None:
    assert causal_closure({}) == CausalClosure((), {}, ())


def test_ancestors_come_first_and_then_the_smaller_hash() -> None:
    changes = (
        change("m", "A", 1, 1),
        change("z", "A", 2, 2, "m"),
        change("c", "B", 1, 2, "m"),
        change("a", "C", 1, 3, "z", "c"),
        change("b", "D", 1, 1),
    )
    assert evaluated(*changes) == ("bmcza", {}, "ab")


def test_change_may_name_what_it_builds_on_twice() -> None:
    assert evaluated(change("b", "A", 1, 1), change("a", "B", 1, 2, "b", "b")) == ("ba", {}, "a")


def test_heads_are_what_no_counted_change_builds_on() -> None:
    changes = (change("a", "A", 1, 1), change("b", "B", 1, 2, "a"), change("c", "C", 1, 9, "a"))
    assert evaluated(*changes) == ("ab", {"c": ExclusionReason.OUT_OF_ORDER}, "b")
    assert evaluated(*changes[:2], unreadable="b") == ("a", {"b": ExclusionReason.UNREADABLE}, "a")


# -- Exclusion reasons -------------------------------------------------------------------------------------------------


def test_change_waits_for_what_has_not_arrived_and_its_followers_with_it() -> None:
    first, second, third = change("a", "A", 1, 1, "x"), change("b", "B", 1, 2, "a"), change("c", "C", 1, 1)
    assert evaluated(first, second, third) == ("c", {"a": ExclusionReason.MISSING, "b": ExclusionReason.FOLLOWS}, "c")
    both = change("d", "D", 1, 2, "a", "x", "c")
    assert evaluated(first, both, third) == ("c", {"a": ExclusionReason.MISSING, "d": ExclusionReason.MISSING}, "c")


def test_where_an_author_wrote_two_changes_for_one_place_neither_counts() -> None:
    base, follower = change("a", "A", 1, 1), change("d", "D", 1, 3, "b")
    twins = change("b", "B", 1, 2, "a"), change("c", "B", 1, 2, "a")
    assert evaluated(base, *twins, follower) == (
        "a",
        {"b": ExclusionReason.CONTESTED, "c": ExclusionReason.CONTESTED, "d": ExclusionReason.FOLLOWS},
        "a",
    )
    others = change("b", "B", 1, 2, "a"), change("c", "C", 1, 2, "a"), change("e", "B", 2, 3, "b")
    assert evaluated(base, *others) == ("abce", {}, "ce")


@pytest.mark.proves("M7")
def test_revoked_change_does_not_conflict_with_another() -> None:
    base, twins = change("a", "A", 1, 1), (change("b", "B", 1, 2, "a"), change("c", "B", 1, 2, "a"))
    assert evaluated(base, *twins, cut_off="c") == ("ab", {"c": ExclusionReason.REVOKED}, "b")
    assert evaluated(base, *twins, cut_off="bc") == (
        "a",
        {"b": ExclusionReason.REVOKED, "c": ExclusionReason.REVOKED},
        "a",
    )


def test_most_permanent_exclusion_reason_is_reported() -> None:
    base, twins = change("a", "A", 1, 1), (change("b", "B", 1, 2, "a"), change("c", "B", 1, 2, "a"))
    stranded = evaluated(base, *twins, unreadable="abc", cut_off="a")[1]
    assert stranded == {"a": ExclusionReason.REVOKED, "b": ExclusionReason.CONTESTED, "c": ExclusionReason.CONTESTED}
    assert evaluated(base, unreadable="a") == ("", {"a": ExclusionReason.UNREADABLE}, "")


@pytest.mark.parametrize(("seq", "start_op"), [(2, 2), (0, 2), (1, 1), (1, 3)])
def test_first_change_has_seq_one_and_continues_the_operation_counter(seq: int, start_op: int) -> None:
    base = change("a", "A", 1, 1)
    assert evaluated(base, change("b", "B", seq, start_op, "a")) == ("a", {"b": ExclusionReason.OUT_OF_ORDER}, "a")


def test_the_first_of_all_operations_is_number_one() -> None:
    assert evaluated(change("a", "A", 1, 2)) == ("", {"a": ExclusionReason.OUT_OF_ORDER}, "")
    assert evaluated(change("a", "A", 1, 0)) == ("", {"a": ExclusionReason.OUT_OF_ORDER}, "")


def test_author_knows_its_change_before_through_any_path_of_ancestors() -> None:
    changes = [change("a", "A", 1, 1), change("b", "A", 2, 2, "a"), change("c", "C", 1, 2, "a")]
    assert evaluated(*changes, change("d", "A", 3, 3, "b", "c")) == ("abcd", {}, "d")
    assert evaluated(*changes, change("d", "A", 3, 3, "c", "b")) == ("abcd", {}, "d")
    assert evaluated(*changes, change("d", "A", 3, 3, "c")) == ("abc", {"d": ExclusionReason.OUT_OF_ORDER}, "bc")
    assert evaluated(*changes, change("d", "C", 2, 3, "c", "b")) == ("abcd", {}, "d")
    assert evaluated(*changes, change("d", "A", 2, 3, "b", "c"))[1]["d"] is ExclusionReason.CONTESTED


def test_operations_are_numbered_after_the_highest_of_all_ancestors() -> None:
    long, short = change("a", "A", 1, 1, operations=7), change("b", "B", 1, 1, operations=2)
    for builds_on in (("a", "b"), ("b", "a")):
        assert evaluated(long, short, change("c", "C", 1, 8, *builds_on)) == ("abc", {}, "c")
        stranded = evaluated(long, short, change("c", "C", 1, 3, *builds_on))[1]
        assert stranded == {"c": ExclusionReason.OUT_OF_ORDER}
    empty = change("b", "B", 1, 8, "a", operations=0)
    assert evaluated(long, empty, change("c", "C", 1, 8, "b")) == ("abc", {}, "c")


def test_the_document_takes_operations_up_to_its_limit_and_smaller_changes_after_a_large_one() -> None:
    half = DOCUMENT_OPERATIONS_MAX // 2
    parts = [change(name, name, 1, 1, operations=half) for name in "ab"]
    assert evaluated(*parts) == ("ab", {}, "ab")
    assert evaluated(*parts, change("c", "C", 1, 1)) == ("ab", {"c": ExclusionReason.FULL}, "ab")
    assert evaluated(*parts, change("c", "C", 1, 1, operations=0)) == ("abc", {}, "abc")
    less = [parts[0], change("b", "B", 1, 1, operations=half - 1)]
    assert evaluated(*less, change("c", "C", 1, 1, operations=2), change("d", "D", 1, 1)) == (
        "abd",
        {"c": ExclusionReason.FULL},
        "abd",
    )


def test_the_document_takes_changes_up_to_its_limit() -> None:
    changes = {
        one.hash: one
        for seq in range(1, DOCUMENT_CHANGES_MAX + 2)
        for one in [change(f"{seq:05}", "A", seq, 1, *([f"{seq - 1:05}"] if seq > 1 else []), operations=0)]
    }
    found = causal_closure(changes)
    assert len(found.order) == DOCUMENT_CHANGES_MAX
    assert found.stranded == {f"{DOCUMENT_CHANGES_MAX + 1:05}".encode(): ExclusionReason.FULL}
    assert found.heads == (f"{DOCUMENT_CHANGES_MAX:05}".encode(),)
