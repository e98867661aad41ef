"""A default from `setdefault` never hides a real value."""

from dataclasses import dataclass
from itertools import count, permutations
from operator import setitem
from random import Random

import pytest
from automerge import core

from mesh.node import Text, Whole
from mesh.node.documents.history import History
from tests.support.document_fuzz import contents_of, deliver, edit
from tests.support.documents import merge, mesh, notes, put

__all__ = ["mesh"]

SHIFT = {"lead": None, "crew": []}


def plain(value):
    return value.value if isinstance(value, Whole) else value


def busy(name, edits=1):
    """Return a member whose next operations have greater ids than those of a new one, and its entries."""
    member = History(name)
    return member, [edit(member, lambda root, n=n: root.update(dict.fromkeys("pqrstu", n)))[0] for n in range(edits)]


def conflicts_of(history):
    return dict(history.contents().conflicts())


async def change(node, function):
    document = await notes(node)
    async with document.edit() as root:
        function(root)
    return next(edit.entry for edit in reversed(document.history()) if edit.author == node.name)


async def name_a_lead_while_the_other_joins(a, b):
    naming = await change(a, lambda root: setitem(root.setdefault("shift", SHIFT), "lead", "Dee"))
    await put(b, supplies=list(range(9)))
    await change(b, lambda root: root.setdefault("shift", SHIFT)["crew"].append("Eli"))
    return naming


@pytest.mark.parametrize("default", [None, 0, "", Whole([1, {"a": Text("b")}]), [], Text(), {"lead": None, "crew": []}])
@pytest.mark.parametrize("real", [False, "Dee", Whole([2]), ["Dee"], Text("Dee"), {"lead": "Dee", "crew": []}])
@pytest.mark.parametrize("earlier_edits", [0, 1])
def test_real_value_wins_in_any_order(default, real, earlier_edits):
    for names in permutations("ab"):
        colleague, entries = busy(names[0], earlier_edits)
        entries.append(edit(colleague, lambda root: root.setdefault("key", default))[0])
        entries.append(edit(History(names[1]), lambda root: root.update(key=real))[0])
        for order in permutations(entries):
            reader = History("c")
            for entry in order:
                contents_of(deliver(reader, entry))
            assert repr(contents_of(reader)["key"]) == repr(
                dict(sorted(real.items())) if isinstance(real, dict) else plain(real)
            )
            if not isinstance(default, list | dict | Text) or type(default) is type(real):
                assert conflicts_of(reader) == {}


@pytest.mark.parametrize(("first", "second"), [(0, False), ("a", "b"), (Whole([1]), Whole([2]))])
def test_only_different_defaults_conflict(first, second):
    entries = [
        edit(History(name), lambda root, value=value: root.setdefault("key", value))[0]
        for name, value in zip("abcd", [first, first, second, second], strict=True)
    ]
    assert conflicts_of(deliver(History("e"), *entries[:2])) == {}
    reader = deliver(History("e"), *entries)
    values = [contents_of(reader)["key"], *conflicts_of(reader)["key",]]
    assert sorted(map(repr, values)) == sorted(repr(plain(value)) for value in (first, second))


def test_whole_default_becomes_real_once_it_is_edited():
    colleague, entries = busy("a")
    entries.append(edit(colleague, lambda root: root.setdefault("key", Whole({"tags": ["new"]})))[0])
    author = History("b")
    entries.append(edit(author, lambda root: root.setdefault("key", Whole({"tags": ["new"]})))[0])
    reader = deliver(History("c"), *entries)
    assert contents_of(reader)["key"] == {"tags": ["new"]}
    deliver(reader, edit(author, lambda root: root["key"]["tags"].append("urgent"))[0])
    deliver(reader, edit(reader, lambda root: root["key"]["tags"].append("seen"))[0])
    assert (contents_of(reader)["key"], conflicts_of(reader)) == ({"tags": ["new", "urgent", "seen"]}, {})


def test_defaults_need_no_actors():
    _, changes = edit(History("a"), lambda root: root.setdefault("counts", dict.fromkeys(map(str, range(50)), 0)))
    assert [change.is_shared for change in changes] == [True, False]


async def test_real_value_shows_in_edits_old_versions_and_exports(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await name_a_lead_while_the_other_joins(a, b)
        document = await merge(a, b)
        contents, version = dict(document), document.version
        assert (contents["shift"], document.conflicts()) == ({"lead": "Dee", "crew": ["Eli"]}, {})
        assert core.extract(core.Document.load(document.save())) == contents
        async with document.edit() as root:
            root["shift"]["lead"] = "Dee"
        assert document.version == version
        async with document.edit() as root:
            root["other"] = 1
            assert root["shift"]["lead"] == root["shift"].copy()["lead"] == document["shift"]["lead"] == "Dee"
            root["shift"]["lead"] = None
        assert (await merge(a, b))["shift"]["lead"] is None
        assert await document.as_of(version) == contents
        async with document.edit(at=version) as root:
            assert root == contents


async def test_default_returns_if_the_real_value_is_undone_or_revoked(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        naming = await name_a_lead_while_the_other_joins(a, b)
        document = await merge(b, a)
        await mesh.authority.revoke("a", b, keep=[])
        assert document["shift"]["lead"] is None
        await mesh.authority.accept_entries("a", b)
        assert document["shift"]["lead"] == "Dee"
        assert await document.undo([naming]) == {}
        assert document["shift"] == {"lead": None, "crew": ["Eli"]}
        assert await document.undo([document.history()[-1].entry]) == {}
        assert document["shift"] == {"lead": "Dee", "crew": ["Eli"]}


async def test_undo_restores_the_real_value_and_not_a_default(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await name_a_lead_while_the_other_joins(a, b)
        document = await merge(a, b)
        deletion = await change(a, lambda root: root["shift"].pop("lead"))
        await change(a, lambda root: root["shift"].setdefault("lead", "nobody"))
        assert await document.undo([deletion]) == {}
        assert document["shift"]["lead"] == "Dee"


@dataclass(frozen=True, eq=False)
class Write:
    key: str
    value: object
    is_default: bool
    seen: frozenset


def current_writes(writes, key):
    on_key = [write for write in writes if write.key == key]
    return [write for write in on_key if write.value is not ... and not any(write in other.seen for other in on_key)]


def check_against_model(history, writes):
    shift, conflicts = contents_of(history).get("shift", {}), conflicts_of(history)
    for key in "xy":
        current = current_writes(writes, key)
        real = [write.value for write in current if not write.is_default]
        expected = real or list({write.value for write in current})
        found = [shift[key], *conflicts.get(("shift", key), [])] if key in shift else []
        assert sorted(found, key=repr) == sorted(expected, key=repr)


@pytest.mark.parametrize("seed", range(8))
def test_members_match_a_model_now_and_at_each_version(seed):
    random, numbers = Random(seed), count(1)
    members = {History(name): set() for name in "abc"}
    versions = []
    for _ in range(50):
        member, other = random.sample(list(members), 2)
        if random.random() < 0.4:
            entries = list(other.index.received.values())
            for entry in random.sample(entries, len(entries)):
                deliver(member, entry)
            members[member] |= members[other]
        key, seen = random.choice("xy"), frozenset(members[member])
        check_against_model(member, seen)
        versions.append((member, member.automerge.get_heads(), contents_of(member)))
        is_absent = not current_writes(seen, key)
        if is_absent and random.random() < 0.6:
            write = Write(key, random.choice([None, "open"]), is_default=True, seen=seen)
            edit(member, lambda root, w=write: root.setdefault("shift", {}).setdefault(w.key, w.value))
        elif is_absent or random.random() < 0.2:
            write = Write(key, next(numbers), is_default=False, seen=seen)
            edit(member, lambda root, w=write: setitem(root.setdefault("shift", {}), w.key, w.value))
        else:
            write = Write(key, ..., is_default=False, seen=seen)
            edit(member, lambda root, w=write: root["shift"].pop(w.key))
        members[member].add(write)
    for member, heads, contents in versions:
        assert member.contents(heads=heads).extract(core.ObjType.Map, core.ROOT) == contents
