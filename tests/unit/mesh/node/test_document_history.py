"""Members agree on a document, whatever a faulty member writes."""

import subprocess
import sys
from copy import replace
from itertools import permutations

import pytest
from automerge.core import extract

from mesh.node.documents import edit_index, history
from mesh.node.documents.columns import Column
from mesh.node.documents.graph import ChangeGraph
from mesh.node.documents.history import History
from mesh.node.documents.versions import VersionError, encode_version, resolve_version
from tests.support.document_fuzz import deliver, edit, entry_of, rewrite
from tests.support.paths import TREE


def put(member, **values):
    entry, changes = edit(member, lambda root: root.update(values))
    return entry, changes[-1]


def assert_in_any_order(entries, contents, rejected):
    for order in permutations(entries):
        member = History("observer")
        for entry in order:
            deliver(member, entry)
        assert (extract(member.automerge), member.rejected()) == (contents, rejected)


def test_change_may_not_replace_a_value_outside_its_causal_past():
    honest, _ = put(History("a"), key="honest")
    unrelated, other = put(History("b"), other=1)
    _, change = put(deliver(History("faulty"), honest), key="forged")
    forged = entry_of("faulty", rewrite(change, dependencies=[other.hash]))
    assert_in_any_order([honest, unrelated, forged], {"key": "honest", "other": 1}, [forged])


@pytest.mark.parametrize("value", ["scalar", []], ids=["member", "shared"])
def test_member_cannot_displace_a_change_by_taking_its_actor(value):
    _, original = put(History("a"), key=value)
    _, change = put(History("faulty"), key="forged")
    forged = entry_of("faulty", rewrite(change, actor=original.actor))
    assert_in_any_order([forged, entry_of("a", original.raw)], {"key": value}, [forged])


def test_first_of_two_changes_with_one_sequence_number_wins():
    first, original = put(History("faulty"), key=1)
    _, change = put(History("faulty"), key=2)
    second = entry_of("faulty", rewrite(change, actor=original.actor))
    assert_in_any_order([first, second], {"key": 1}, [second])


@pytest.mark.parametrize(
    "altered",
    [{Column.VALUE_TYPE: b"\x7f\x18"}, {Column.ACTION: b"\x7f\x05"}, {Column.ACTION: b"\xff\xff\xff\xff\x0f\x01"}],
    ids=["counter", "increment", "billions of operations"],
)
def test_unsupported_change_is_rejected(altered):
    _, change = put(History("faulty"), key=1)
    entry = entry_of("faulty", rewrite(change, lambda columns: columns.update(altered)))
    assert_in_any_order([entry], {}, [entry])


def test_change_on_which_the_binding_fails_is_rejected(monkeypatch):
    entries, changes = zip(*(put(History(name), **{name: 1}) for name in "abc"), strict=True)
    apply = history._try_to_apply
    monkeypatch.setattr(history, "_try_to_apply", lambda into, batch: apply(into, batch) and changes[1] not in batch)
    assert_in_any_order(entries, {"a": 1, "c": 1}, [entries[1]])


def test_incomplete_edits_are_not_decoded_again(monkeypatch):
    incomplete = replace(entry_of("faulty"), body=b"\0\2" + bytes(33))
    member = deliver(History("a"), incomplete)
    decoded = set()
    decode = edit_index.decode_part
    monkeypatch.setattr(edit_index, "decode_part", lambda entry: decoded.add(entry) or decode(entry))
    entry, _ = put(member, key=1)
    assert decoded == {entry}
    assert member.waiting() == [incomplete]


def test_ancestors_take_little_memory_after_a_long_partition():
    """On each side, two members always write concurrently. A bit set for each change would take 1,400 bytes here."""
    _, template = put(History("a"), key=1)
    graph = ChangeGraph()
    heads = [(), ()]
    for step in range(5000):
        for side in (0, 1):
            hashes = tuple(b"%d %d %d" % (step, side, member) for member in (0, 1))
            for digest in hashes:
                graph.restore(template._replace(hash=digest, dependencies=heads[side]), [], ())
            heads[side] = hashes
    changes = list(graph.applied.values())
    assert [changes[-1].has_seen(change) for change in changes[:4] + changes[-2:-1]] == [0, 0, 1, 1, 0]
    bit_sets = {id(bits): bits for change in changes for bits in (change.older, change.recent)}
    assert sum(map(sys.getsizeof, bit_sets.values())) < 100 * len(changes)


def test_batch_from_a_known_actor_is_applied_without_a_replay():
    author = History("a")
    first, *batch = (put(author, key=number)[0] for number in range(41))
    member = deliver(History("b"), first)
    automerge = member.automerge
    member.receive(batch, {entry.id: True for entry in batch})
    assert member.can_merge_quickly()
    member.merge()
    assert member.automerge is automerge
    assert extract(automerge) == {"key": 40}


def test_shared_change_keeps_its_bytes():
    """Otherwise, the lists that two releases create would not merge."""
    _, change = put(History("a"), days={"monday": []})
    assert change.hash.hex() == "7ba8e55175078c53b219c04363bc916b44a2e6238d605acd646bce7141086607"


@pytest.mark.parametrize(
    "seeds", [pytest.param(10, marks=pytest.mark.full), pytest.param(2000, marks=pytest.mark.soak)]
)
def test_members_converge_on_random_and_corrupted_changes(seeds):
    subprocess.run([sys.executable, "-m", "tests.support.document_fuzz", "0", str(seeds)], cwd=TREE, check=True)


@pytest.mark.parametrize(
    "undos", [pytest.param(200, marks=pytest.mark.full), pytest.param(2000, marks=pytest.mark.soak)]
)
def test_random_undos_change_only_what_their_edits_touched(undos):
    subprocess.run([sys.executable, "-m", "tests.support.undo_fuzz", "0", str(undos)], cwd=TREE, check=True)


def test_old_version_is_edited_like_an_offline_members_copy():
    member = History("a")
    _, first = put(member, key=1)
    put(member, later=2)
    past = member.at([first.hash])
    assert extract(past.automerge) == {"key": 1}
    entry, change = put(past, other=3)
    assert change.dependencies == (first.hash,)
    assert extract(past.automerge) == {"key": 1, "other": 3}
    assert extract(deliver(member, entry).automerge) == {"key": 1, "later": 2, "other": 3}
    assert extract(member.at([]).automerge) == {}


def test_version_error_tells_why_a_change_is_not_applied():
    author = History("a")
    (first, applied), (_, missing), (third, waiting) = (put(author, key=number) for number in range(3))
    stolen, revoked = put(History("thief"), key="stolen")
    member = deliver(History("b"), first, third, stolen)
    member.receive([], {stolen.id: False})
    member.merge()
    assert resolve_version("notes", encode_version("notes", [applied.hash], member), member) == [applied.hash]
    for change, reason in (missing, "unknown"), (waiting, "unknown"), (revoked, "revoked"):
        with pytest.raises(VersionError) as raised:
            resolve_version("notes", encode_version("notes", [change.hash], member), member)
        assert raised.value.reason == reason
    assert extract(member.at(member.hashes_of(stolen)).automerge) == {"key": "stolen"}
    with pytest.raises(ValueError, match="missing or malformed"):
        member.at(member.hashes_of(third))


def test_edits_follow_their_dependencies_despite_a_slow_clock():
    author = History("a")
    first, one = put(author, key=1)
    second, two = put(author, items=[1])
    second = replace(second, time_ms=0)
    concurrent, three = put(History("b"), other=1)
    expected = [(first, [], [one.hash]), (second, [one.hash], [two.hash]), (concurrent, [], [three.hash])]
    for order in permutations([first, second, concurrent]):
        assert deliver(History("c"), *order).edits() == expected


def test_old_version_is_applied_in_batches(monkeypatch):
    writer, reader = History("a"), History("b")
    for number in range(25):
        deliver(reader, put(writer, **{str(number): number})[0])
    monkeypatch.setattr(history, "_BATCH_CHANGES_MIN", 10)
    changes = [applied.change for applied in reader.graph.applied.values()]
    assert list(map(len, history._split_into_batches(changes))) == [10, 10, 5]
    assert extract(reader.at([changes[-2].hash]).automerge) == {str(number): number for number in range(24)}
