"""The order of configuration changes, and each reason for excluding one."""

from itertools import permutations

import pytest

from mesh.limits import DOCUMENT_CHANGES_MAX, DOCUMENT_OPERATIONS_MAX
from mesh.payments.entries.automerge_change import Change
from mesh.payments.views.config.causal_closure import CausalClosure, ExclusionReason, causal_closure


def change(name, actor, seq, start_op, *dependencies, operations=1):
    """Return a change whose hash is its name."""
    return Change(name.encode(), actor.encode(), seq, start_op, operations, tuple(map(str.encode, dependencies)), b"")


def evaluate(*changes, unreadable="", cut_off=""):
    """Return the applied changes, the exclusion reasons and the heads, which must not depend on arrival order."""
    unreadable, cut_off = ([name.encode() for name in names] for names in (unreadable, cut_off))
    closure, *others = (
        causal_closure({item.hash: item for item in order}, unreadable, cut_off) for order in permutations(changes)
    )
    assert all(other == closure for other in others)
    excluded = {digest.decode(): reason.name for digest, reason in closure.stranded.items()}
    return b"".join(item.hash for item in closure.order).decode(), excluded, b"".join(closure.heads).decode()


# -- Order and heads -----------------------------------------------------------------------------------------------


def test_empty_set_has_an_empty_closure():
    assert causal_closure({}) == CausalClosure((), {}, ())


def test_ancestors_come_first_and_then_the_smaller_hash():
    changes = (
        change("m", "A", 1, 1),
        change("z", "A", 2, 2, "m"),
        change("c", "B", 1, 2, "m"),
        change("a", "C", 1, 3, "z", "c"),
        change("b", "D", 1, 1),
    )
    assert evaluate(*changes) == ("bmcza", {}, "ab")


def test_duplicate_dependency_is_allowed():
    assert evaluate(change("b", "A", 1, 1), change("a", "B", 1, 2, "b", "b")) == ("ba", {}, "a")


def test_heads_ignore_excluded_changes():
    changes = (change("a", "A", 1, 1), change("b", "B", 1, 2, "a"), change("c", "C", 1, 9, "a"))
    assert evaluate(*changes) == ("ab", {"c": "OUT_OF_ORDER"}, "b")
    assert evaluate(*changes[:2], unreadable="b") == ("a", {"b": "UNREADABLE"}, "a")


# -- Exclusion reasons -------------------------------------------------------------------------------------------------


def test_missing_dependency_excludes_a_change_and_its_descendants():
    first, second, third = change("a", "A", 1, 1, "x"), change("b", "B", 1, 2, "a"), change("c", "C", 1, 1)
    assert evaluate(first, second, third) == ("c", {"a": "MISSING", "b": "FOLLOWS"}, "c")
    both = change("d", "D", 1, 2, "a", "x", "c")
    assert evaluate(first, both, third) == ("c", {"a": "MISSING", "d": "MISSING"}, "c")


def test_equivocation_excludes_both_changes():
    base, follower = change("a", "A", 1, 1), change("d", "D", 1, 3, "b")
    twins = change("b", "B", 1, 2, "a"), change("c", "B", 1, 2, "a")
    assert evaluate(base, *twins, follower) == ("a", {"b": "CONTESTED", "c": "CONTESTED", "d": "FOLLOWS"}, "a")
    others = change("b", "B", 1, 2, "a"), change("c", "C", 1, 2, "a"), change("e", "B", 2, 3, "b")
    assert evaluate(base, *others) == ("abce", {}, "ce")


@pytest.mark.proves("M7")
def test_revoked_change_does_not_conflict_with_another():
    base, twins = change("a", "A", 1, 1), (change("b", "B", 1, 2, "a"), change("c", "B", 1, 2, "a"))
    assert evaluate(base, *twins, cut_off="c") == ("ab", {"c": "REVOKED"}, "b")
    assert evaluate(base, *twins, cut_off="bc") == ("a", {"b": "REVOKED", "c": "REVOKED"}, "a")


def test_most_permanent_exclusion_reason_is_reported():
    base, twins = change("a", "A", 1, 1), (change("b", "B", 1, 2, "a"), change("c", "B", 1, 2, "a"))
    stranded = evaluate(base, *twins, unreadable="abc", cut_off="a")[1]
    assert stranded == {"a": "REVOKED", "b": "CONTESTED", "c": "CONTESTED"}
    assert evaluate(base, unreadable="a") == ("", {"a": "UNREADABLE"}, "")


@pytest.mark.parametrize(("seq", "start_op"), [(2, 2), (0, 2), (1, 1), (1, 3)])
def test_first_change_has_seq_one_and_continues_the_operation_counter(seq, start_op):
    base = change("a", "A", 1, 1)
    assert evaluate(base, change("b", "B", seq, start_op, "a")) == ("a", {"b": "OUT_OF_ORDER"}, "a")


def test_operation_counter_starts_at_one():
    assert evaluate(change("a", "A", 1, 2)) == ("", {"a": "OUT_OF_ORDER"}, "")
    assert evaluate(change("a", "A", 1, 0)) == ("", {"a": "OUT_OF_ORDER"}, "")


def test_previous_change_of_an_actor_may_be_any_ancestor():
    changes = [change("a", "A", 1, 1), change("b", "A", 2, 2, "a"), change("c", "C", 1, 2, "a")]
    assert evaluate(*changes, change("d", "A", 3, 3, "b", "c")) == ("abcd", {}, "d")
    assert evaluate(*changes, change("d", "A", 3, 3, "c", "b")) == ("abcd", {}, "d")
    assert evaluate(*changes, change("d", "A", 3, 3, "c")) == ("abc", {"d": "OUT_OF_ORDER"}, "bc")
    assert evaluate(*changes, change("d", "C", 2, 3, "c", "b")) == ("abcd", {}, "d")
    assert evaluate(*changes, change("d", "A", 2, 3, "b", "c"))[1]["d"] == "CONTESTED"


def test_operations_are_numbered_after_the_highest_of_all_ancestors():
    long, short = change("a", "A", 1, 1, operations=7), change("b", "B", 1, 1, operations=2)
    for dependencies in (("a", "b"), ("b", "a")):
        assert evaluate(long, short, change("c", "C", 1, 8, *dependencies)) == ("abc", {}, "c")
        stranded = evaluate(long, short, change("c", "C", 1, 3, *dependencies))[1]
        assert stranded == {"c": "OUT_OF_ORDER"}
    empty = change("b", "B", 1, 8, "a", operations=0)
    assert evaluate(long, empty, change("c", "C", 1, 8, "b")) == ("abc", {}, "c")


def test_operation_limit_skips_only_changes_that_do_not_fit():
    half = DOCUMENT_OPERATIONS_MAX // 2
    parts = [change(name, name, 1, 1, operations=half) for name in "ab"]
    assert evaluate(*parts) == ("ab", {}, "ab")
    assert evaluate(*parts, change("c", "C", 1, 1)) == ("ab", {"c": "FULL"}, "ab")
    assert evaluate(*parts, change("c", "C", 1, 1, operations=0)) == ("abc", {}, "abc")
    less = [parts[0], change("b", "B", 1, 1, operations=half - 1)]
    assert evaluate(*less, change("c", "C", 1, 1, operations=2), change("d", "D", 1, 1)) == (
        "abd",
        {"c": "FULL"},
        "abd",
    )


def test_change_limit():
    changes = {
        item.hash: item
        for seq in range(1, DOCUMENT_CHANGES_MAX + 2)
        for item in [change(f"{seq:05}", "A", seq, 1, *([f"{seq - 1:05}"] if seq > 1 else []), operations=0)]
    }
    closure = causal_closure(changes)
    assert len(closure.order) == DOCUMENT_CHANGES_MAX
    assert closure.stranded == {f"{DOCUMENT_CHANGES_MAX + 1:05}".encode(): ExclusionReason.FULL}
    assert closure.heads == (f"{DOCUMENT_CHANGES_MAX:05}".encode(),)
