"""Undoing a thief's edits keeps the honest ones that came before, beside and after them, on real nodes."""

from contextlib import asynccontextmanager, nullcontext
from operator import setitem
from random import Random

import pytest
import trio

from mesh.node import Text, VersionError, Whole
from mesh.node.documents import drafts, snapshot, undo_model, undo_passages
from mesh.node.documents import undo as undo_module
from mesh.node.documents.history import History
from mesh.node.documents.operations import Operations
from mesh.node.documents.undo_plan import encode_undo_message
from tests.support.documents import confirming_like_a_release, exchange, merge, mesh, notes, put, under_both_loops
from tests.support.library_mesh import carry

__all__ = ["mesh"]

BODY = "Gate opens at 9\nKeys are in the hut\nCall Ann\n"


async def edit(node, change, at=None):
    async with (await notes(node)).edit(at=at) as root:
        change(root)


@asynccontextmanager
async def members(mesh, **contents):
    """Yield two honest members and a thief, who all have these contents."""
    async with mesh.open("a") as a, mesh.open("b") as b, mesh.open("c") as thief:
        await put(a, **contents)
        await merge(a, b, thief)
        yield a, b, thief


async def undo_thief(node):
    document = await notes(node)
    return await document.undo(edit.entry for edit in document.history() if edit.author == "c")


def type_into_form(root):
    root.setdefault("body", Text())
    root["body"] += "Where?\n"
    root.setdefault("tasks", []).append("tape")


def add_offline(root):
    root["body"].insert(len(BODY), "Offline\n")
    root["tasks"].append("offline")


def blank(root):
    root["body"] = ""
    root["tasks"].clear()


def clear(root):
    root.clear()


def replace(root):
    root.update(body=Text("spam"), tasks=["spam"])


def add_spam(root):
    root["body"].insert(5, "spam")
    root["tasks"].insert(1, {"spam": [1]})


@pytest.mark.parametrize("thief_wins", [True, False])
async def test_concurrent_honest_value_stays(mesh, thief_wins):
    async with members(mesh, phone="old") as (a, b, thief):
        await put(thief if thief_wins else b, raises_the_counter=1)
        await put(b, phone="honest")
        await put(thief, phone="thief")
        document = await merge(a, b, thief)
        assert document["phone"] == ("thief" if thief_wins else "honest")
        assert await undo_thief(a) == {}
        assert (await merge(a, b))["phone"] == "honest"


@pytest.mark.parametrize("theft", [blank, clear, replace, add_spam])
async def test_texts_and_lists_are_restored_with_concurrent_and_later_edits(mesh, theft):
    async with members(mesh, body=Text(BODY), tasks=["pegs", "rope"]) as (a, b, thief):
        await edit(b, add_offline)
        await edit(thief, theft)
        await carry(thief, a)
        await edit(a, type_into_form)
        await carry(b, a)
        await mesh.authority.revoke("c", a, keep=[])
        document = await notes(a)
        assert await document.undo(document.to_review()) == {}
        await merge(a, b)
        assert BODY in document["body"]
        assert sorted(document["body"].replace(BODY, "").split()) == ["Offline", "Where?"]
        assert [task for task in document["tasks"] if task != "tape"] == ["pegs", "rope", "offline"]
        assert document["tasks"].count("tape") == 1


@pytest.mark.parametrize("theft", [blank, clear])
async def test_edit_that_arrives_after_the_undo_merges_or_is_a_conflict(mesh, theft):
    async with members(mesh, body=Text(BODY), tasks=["pegs"]) as (a, b, thief):
        await edit(b, add_offline)
        await edit(thief, theft)
        await carry(thief, a)
        await undo_thief(a)
        document = await merge(a, b)
        body, tasks = BODY + "Offline\n", ["pegs", "offline"]
        if theft is blank:
            assert (document, document.conflicts()) == ({"body": body, "tasks": tasks}, {})
        else:
            assert document == {"body": BODY, "tasks": ["pegs"]}
            assert document.conflicts() == {("body",): [body], ("tasks",): [tasks]}


@under_both_loops
def test_second_undo_changes_nothing_even_on_another_member(mesh, run):
    async def main():
        async with mesh.open("a") as a, mesh.open("c") as thief:
            await put(a, body=Text(BODY), tasks=["pegs", "rope"], obsolete=1)
            await exchange(mesh, a, thief)
            await edit(thief, blank)
            await edit(thief, lambda root: root.pop("obsolete"))
            await exchange(mesh, thief, a)
            await undo_thief(a)
            await edit(a, lambda root: (root.pop("obsolete"), root["tasks"].pop()))
            await exchange(mesh, a)
        async with mesh.open("a") as a, mesh.open("b") as b:
            await exchange(mesh, b)
            for node in (a, b):
                version = (await notes(node)).version
                await undo_thief(node)
                assert (await notes(node)).version == version
                assert await notes(node) == {"body": BODY, "tasks": ["pegs"]}

    run(main)


async def test_thief_cannot_claim_that_its_edit_is_undone(mesh, monkeypatch):
    async with members(mesh, price=1) as (a, _, thief):
        await put(thief, price=2)
        await put(thief, decoy=1)
        *_, theft, decoy = (await notes(thief)).history()
        with monkeypatch.context() as patch:
            patch.setattr(undo_module, "encode_undo_message", lambda *_: encode_undo_message({theft.entry.id}, []))
            await (await notes(thief)).undo([decoy.entry])
        await carry(thief, a)
        await put(a, seen=True)
        await mesh.authority.revoke("c", a, keep=[])
        await (await notes(a)).undo([theft.entry])
        assert await notes(a) == {"price": 1, "seen": True}


async def test_every_type_is_restored_and_an_undo_can_be_undone(mesh):
    scalars = [None, True, False, -(2**63), 300, 0.5, "", "é", b"", b"\0"]
    contents = {"scalars": scalars, "nested": {"text": Text("🎪 é"), "empty": {}, "items": [{"done": []}]}}
    async with members(mesh, **contents) as (a, b, thief):
        await edit(thief, clear)
        await carry(thief, a)
        await undo_thief(a)
        document = await merge(a, b)
        assert document == contents
        assert list(map(type, document["scalars"])) == list(map(type, scalars))
        assert isinstance(document["nested"]["text"], Text)
        await document.undo([document.history()[-1].entry])
        assert document == {}


async def test_value_without_room_is_returned(mesh):
    async with members(mesh, kind="a scalar") as (a, b, thief):
        await put(a, position=Whole([1, 2]))
        await put(b, position=Whole([3, 4]))
        document = await merge(a, b, thief)
        position, conflicts = document["position"], document.conflicts()
        await edit(thief, clear)
        await carry(thief, a)
        await edit(a, lambda root: root.setdefault("kind", []))
        assert await undo_thief(a) == conflicts | {("kind",): ["a scalar"]}
        assert document == {"kind": [], "position": position}


async def test_latest_value_wins_among_joined_containers(mesh):
    async with members(mesh, fields={}) as (a, _, thief):
        await put(thief, fields={})
        for phone in ("first", "second"):
            await carry(thief, a)
            async with (await notes(a)).edit() as root:
                root.setdefault("fields", {})["phone"] = phone
            await carry(a, thief)
            await edit(thief, clear)
        await carry(thief, a)
        assert await undo_thief(a) == {("fields", "phone"): ["first"]}
        assert await notes(a) == {"fields": {"phone": "second"}}


async def test_only_edits_of_this_document_are_accepted(mesh):
    async with mesh.open("a") as a:
        await put(a, title="Notes")
        document, other = await notes(a), await a.document("other")
        with pytest.raises(ValueError, match="not an edit in this document's history"):
            await other.undo([document.history()[0].entry])
        with pytest.raises(TypeError, match="as its Entry, not as Edit"):
            await document.undo(document.history())
        assert await document.undo([]) == {}
        assert document == {"title": "Notes"}


async def edit_and_get_entry(node, change):
    document = await notes(node)
    earlier = document.history()
    await edit(node, change)
    (added,) = (edit for edit in document.history() if edit not in earlier)
    return added.entry


async def test_earlier_theft_is_undone_within_restored_copies_and_their_edits_stay(mesh):
    def tamper(root):
        root["payee"].update(iban="thief", bank="thief", city="thief")
        root["payee"]["note"][4:10] = "never"
        root["crew"].remove("bo")
        root["crew"].append("mallory")

    def correct(root):
        root["payee"]["bank"] = "new"
        del root["payee"]["city"]
        root["payee"]["note"][:3] = "send"
        root["crew"][0] = "anna"
        root["crew"].insert(2, "dee")
        root["crew"].remove("ed")

    payee = {"iban": "honest", "bank": "old", "city": "Bern", "note": Text("pay Friday!")}
    async with members(mesh, payee=payee, crew=["ann", "bo", "cy", "ed"]) as (a, b, thief):
        first, second = [await edit_and_get_entry(thief, theft) for theft in (tamper, clear)]
        document = await merge(a, b, thief)
        await document.undo([second])
        await edit(a, correct)
        await merge(a, b)
        assert await (await notes(b)).undo([first, second]) == {}
        assert await merge(a, b) == {
            "payee": {"iban": "honest", "bank": "new", "note": "send Friday!"},
            "crew": ["anna", "bo", "cy", "dee"],
        }


@pytest.mark.parametrize("theft", [blank, clear, replace])
async def test_concurrent_thefts_are_undone_one_after_the_other(mesh, theft):
    async with members(mesh, body=Text(BODY), tasks=["pegs"]) as (a, b, thief):
        entries = [await edit_and_get_entry(node, theft) for node in (b, thief)]
        document = await merge(a, b, thief)
        for entry in entries:
            await document.undo([entry])
        assert await merge(a, b) == {"body": BODY, "tasks": ["pegs"]}


async def test_edits_are_undone_newest_first_and_redone_and_undone_again(mesh):
    async with mesh.open("a") as a:
        await put(a, body=Text(BODY), tasks=["pegs"], k=1)
        for change in add_spam, lambda root: root.update(k=2), blank, lambda root: root.update(k=3), clear, replace:
            await edit(a, change)
        document = await notes(a)
        for step in document.history()[:0:-1]:
            before, after = await document.as_of(step.before), await document.as_of(step.after)
            assert (await document.undo([step.entry]), document) == ({}, before)
            assert (await document.undo([document.history()[-1].entry]), document) == ({}, after)
            assert (await document.undo([step.entry]), document) == ({}, before)


async def test_list_whose_items_were_corrected_is_not_joined(mesh):
    async with members(mesh, position=Whole([47.1, 8.5])) as (a, _, thief):
        await put(thief, position=Whole([0, 0]))
        await carry(thief, a)
        async with (await notes(a)).edit() as root:
            root["position"][0] = 47.2
            root["position"][1] = 8.6
        assert await undo_thief(a) == {("position",): [[47.1, 8.5]]}
        assert await notes(a) == {"position": [47.2, 8.6]}


async def test_later_undo_keeps_a_copy_that_a_concurrent_deletion_missed(mesh):
    async with members(mesh, tasks=["pegs"]) as (a, b, thief):
        await edit(thief, clear)
        await carry(thief, a)
        await undo_thief(a)
        await edit(b, clear)
        document = await merge(a, b)
        await document.undo([await edit_and_get_entry(a, lambda root: root["tasks"].append("typo"))])
        assert document == {"tasks": ["pegs"]}


async def test_later_undo_keeps_an_item_whose_duplicate_was_deleted(mesh):
    async with members(mesh, body=Text(), tasks=["pegs"]) as (a, b, thief):
        await edit(thief, blank)
        document = await merge(a, b, thief)
        await undo_thief(a)
        await undo_thief(b)
        assert (await merge(a, b))["tasks"] == ["pegs", "pegs"]
        await edit(a, lambda root: root["tasks"].pop())
        await document.undo([await edit_and_get_entry(a, lambda root: root["tasks"].append("typo"))])
        assert document["tasks"] == ["pegs"]


@pytest.fixture(params=[nullcontext, confirming_like_a_release], ids=["current", "released"])
def confirm(request):
    async def assign_the_winner(node):
        with request.param():
            await edit(node, lambda root: root["patient"].update(triage=root["patient"]["triage"]))

    return assign_the_winner


async def set_triage(node, triage):
    return await edit_and_get_entry(node, lambda root: root["patient"].update(triage=triage))


async def test_confirmed_winner_survives_the_undo_of_any_other_edit(mesh, confirm):
    async with members(mesh, patient={"triage": "green"}) as (a, b, c):
        rivals = [await set_triage(a, "red"), await set_triage(b, "yellow")]
        document = await merge(a, b, c)
        expected = dict(document)
        await confirm(a)
        for entry in await set_triage(a, "typo"), *rivals:
            assert await document.undo([entry]) == {}
            assert (await merge(a, b), document.conflicts()) == (expected, {})


@pytest.mark.parametrize("confirmation_first", [True, False])
async def test_undo_of_an_edit_that_crossed_a_confirmation_restores_the_winner(mesh, confirm, confirmation_first):
    async with members(mesh, patient={"triage": "green"}) as (a, b, thief):
        await set_triage(a, "red")
        await set_triage(b, "yellow")
        expected = dict(await merge(a, b, thief))
        await confirm(b)
        await set_triage(thief, "black")
        for node in (b, thief) if confirmation_first else (thief, b):
            await carry(node, a)
        assert await undo_thief(a) == {}
        assert await notes(a) == expected


async def test_rival_that_a_thiefs_confirmation_discarded_is_returned(mesh, confirm):
    async with members(mesh, patient={"triage": "green"}) as (a, b, thief):
        await set_triage(a, "red")
        await set_triage(b, "yellow")
        document = await merge(a, b, thief)
        contents, conflicts = dict(document), document.conflicts()
        await confirm(thief)
        await carry(thief, a)
        await put(a, seen=True)
        await mesh.authority.revoke("c", a, keep=[])
        assert await document.undo(document.to_review()) == conflicts != {}
        assert document == contents | {"seen": True}


async def test_confirmed_winner_stays_a_conflict_after_a_revocation_and_with_an_older_snapshot(
    mesh, confirm, monkeypatch
):
    async with members(mesh, patient={"triage": "green"}) as (a, b, c):
        await put(c, raises=1, the=2, counter=3)
        for node, triage in (a, "red"), (b, "yellow"), (c, "black"):
            await set_triage(node, triage)
        expected = {("patient", "triage"): [(await merge(a, b))["patient"]["triage"]]}
        await confirm(a)
        await put(b, stolen=True)
        document = await merge(a, b, c)
        assert (document["patient"], document.conflicts()) == ({"triage": "black"}, expected)
        *kept, _ = (edit.entry for edit in document.history() if edit.author == "b")
        await mesh.authority.revoke("b", a, keep=kept)
        assert ("stolen" in document, document.conflicts()) == (False, expected)
    async with mesh.open("c") as c:
        (await notes(c))._history.graph.versions.clear()
        monkeypatch.setattr(snapshot, "_UNCACHED_CHANGES_MAX", 0)
        monkeypatch.setattr(snapshot, "_HEADER", snapshot._FIRST_HEADER)
    monkeypatch.undo()
    assert snapshot.path_of(mesh.directory / "c", "notes").exists()
    async with mesh.open("c") as c:
        assert (await notes(c)).conflicts() == expected


@pytest.mark.parametrize("key", ["triage", 0])
async def test_confirmation_is_an_assignment_for_a_concurrent_deletion(mesh, key):
    async with members(mesh, patient=["green"] if key == 0 else {key: "green"}) as (a, b, c):
        for node, triage in (a, "red"), (b, "yellow"):
            await edit(node, lambda root, triage=triage: setitem(root["patient"], key, triage))
        document = await merge(a, b, c)
        winner = document["patient"][key]
        await edit(b, lambda root: setitem(root["patient"], key, winner))
        await edit(c, lambda root: root["patient"].pop(key))
        await merge(a, b, c)
        assert (document["patient"][key], document.conflicts()) == (winner, {})
        version = document.version
        await edit(a, lambda root: setitem(root["patient"], key, winner))
        assert document.version == version


@pytest.mark.parametrize(
    "mistake",
    [
        lambda root: root["patient"].pop("notes"),
        lambda root: root["patient"].update(notes=1),
        lambda root: root.clear(),
    ],
    ids=["deleted", "replaced", "deleted with its parent"],
)
async def test_edited_container_that_was_hidden_is_returned(mesh, mistake):
    async with members(mesh, patient={"notes": Text("fell")}) as (a, b, c):
        await edit(a, lambda root: root["patient"]["notes"].append(", allergic"))
        await edit(b, lambda root: root["patient"].update(notes=Text("fell at the gate")))
        document = await merge(a, b, c)
        contents, conflicts = dict(document), document.conflicts()
        assert conflicts == {("patient", "notes"): ["fell, allergic"]}
        harmless = await edit_and_get_entry(a, lambda root: root["patient"]["notes"].append("!"))
        assert (await document.undo([harmless]), document.conflicts()) == ({}, conflicts)
        assert await document.undo([await edit_and_get_entry(a, mistake)]) == conflicts
        assert document == contents


async def test_edited_item_that_was_deleted_is_returned_only_once_it_leaves_the_conflicts(mesh):
    async with members(mesh, tasks=[{"n": 1}, {"n": 2}]) as (a, b, c):
        await edit(a, lambda root: root["tasks"][0].update(done=True))
        await edit(b, lambda root: root["tasks"].pop(0))
        document = await merge(a, b, c)
        conflicts = {("tasks", None): [{"n": 1, "done": True}]}
        for mistake in lambda root: root["tasks"].append(3), lambda root: root["tasks"].clear():
            assert await document.undo([await edit_and_get_entry(a, mistake)]) == {}
            assert (document["tasks"], document.conflicts()) == ([{"n": 2}], conflicts)
        assert await document.undo([await edit_and_get_entry(a, lambda root: root.pop("tasks"))]) == conflicts


@pytest.mark.parametrize("kind", [dict, list])
async def test_undo_decodes_only_the_changes_that_wrote_where_its_edit_did(mesh, monkeypatch, kind):
    async with mesh.open("a") as a:
        records = [{"notes": Text()} for _ in range(20)]
        keys = list(map(str, range(20))) if kind is dict else range(20)
        await put(a, records=Whole(dict(zip(keys, records, strict=True)) if kind is dict else records))
        entries = [await edit_and_get_entry(a, lambda root, k=k: root["records"][k]["notes"].append("x")) for k in keys]
        decoded = []
        monkeypatch.setattr(undo_passages, "Operations", lambda change: decoded.append(1) or Operations(change))
        document = await notes(a)
        await document.undo([entries[7]])
        assert [key for key in keys if not document["records"][key]["notes"]] == [keys[7]]
        assert len(decoded) == 2


async def test_undoing_keystrokes_replays_passages_and_rebuilds_nothing(mesh, monkeypatch):
    async with mesh.open("a") as a:
        await put(a, body=Text(BODY * 20))
        entries = [await edit_and_get_entry(a, lambda root, at=at: root["body"].insert(at, "!")) for at in (500, 5)]
        steps = []
        record = undo_model.Replay._record
        monkeypatch.setattr(undo_model.Replay, "_record", lambda *args: steps.append(1) or record(*args))
        monkeypatch.setattr(History, "at", None)
        document = await notes(a)
        for entry in reversed(entries):
            steps.clear()
            await document.undo([entry])
            assert len(steps) < 10
        assert document["body"] == BODY * 20


@pytest.mark.parametrize("is_revoked", [False, True])
async def test_what_arrives_during_an_undo_is_merged_after_it(mesh, monkeypatch, is_revoked):
    async with members(mesh, title="old") as (a, b, thief):
        await put(thief, title="new")
        await put(b, other=1)
        await carry(thief, a)
        document = await notes(a)

        async def interfere():
            await carry(b, a)
            if is_revoked:
                await mesh.authority.revoke("c", a, keep=[])
            assert document == {"title": "new"}

        def write_slowly(*arguments):
            trio.from_thread.run(interfere)
            return undo_module.write_undo(*arguments)

        monkeypatch.setattr("mesh.node.documents.document.write_undo", write_slowly)
        with pytest.raises(VersionError) if is_revoked else nullcontext():
            await undo_thief(a)
        assert document == {"title": "old", "other": 1}


async def test_adjacent_items_are_restored_with_one_splice(mesh, monkeypatch):
    contents = {"body": Text(BODY), "tasks": list(range(50))}
    async with members(mesh, **contents) as (a, _, thief):
        await edit(thief, blank)
        await carry(thief, a)
        spans = []
        span = drafts._Draft._span
        monkeypatch.setattr(drafts._Draft, "_span", lambda *arguments: spans.append(1) or span(*arguments))
        await undo_thief(a)
        assert len(spans) < 10
        assert await notes(a) == contents


class Books:
    """Plain records of what honest members did. Every character, item and value that anybody writes is unique."""

    def __init__(self, random):
        self.random = random
        self.symbols = map(chr, range(0x4E00, 0x9FFF))
        self.present = {"body": set(), "tasks": set()}
        self.fields = {}
        self.orders = []
        """The sequences that members saw in containers which no thief had removed."""
        self.is_replaced = False

    def edit_honestly(self, root, author):
        shelf = root.setdefault("shelf", {})
        name = self.random.choice(["body", "tasks", "fields"])
        symbol = next(self.symbols)
        if name == "fields":
            fields, key = shelf.setdefault(name, {}), f"{author}{self.random.randrange(2)}"
            if key in fields and self.random.random() < 0.3:
                del fields[key]
                self.fields.pop(key, None)
            else:
                fields[key] = self.fields[key] = symbol
            return
        sequence = shelf.setdefault(name, Text() if name == "body" else [])
        position = self.random.randint(0, len(sequence))
        if position < len(sequence) and self.random.random() < 0.3:
            self.present[name].discard(sequence[position])
            del sequence[position]
        else:
            sequence.insert(position, symbol)
            self.present[name].add(symbol)
        self.orders.append((name, list(sequence)))

    def edit_as_thief(self, root, may_replace):
        shelf = root.setdefault("shelf", {})
        name = self.random.choice(["body", "tasks", "fields"])
        empty = {"body": Text(), "tasks": [], "fields": {}}[name]
        container = shelf.setdefault(name, empty)
        if may_replace and self.random.random() < 0.3:
            self.is_replaced = True
            self.random.choice([root.clear, shelf.clear, lambda: shelf.update({name: empty})])()
        elif name == "fields":
            key = self.random.choice(["a0", "a1", "b0", "b1", "spam"])
            if container.pop(key, None) is None or self.random.random() < 0.5:
                container[key] = next(self.symbols)
        else:
            start = self.random.randint(0, len(container))
            end = self.random.randint(start, len(container))
            container[start:end] = next(self.symbols) * self.random.randrange(2)

    def check(self, document):
        shelf = document["shelf"]
        assert shelf.get("fields", {}) == self.fields
        for name, present in self.present.items():
            assert sorted(shelf.get(name, [])) == sorted(present)
        for name, seen in [] if self.is_replaced else self.orders:
            expected = [symbol for symbol in seen if symbol in self.present[name]]
            assert [symbol for symbol in shelf.get(name, []) if symbol in seen] == expected


@pytest.mark.full
@pytest.mark.parametrize("seed", range(12))
@pytest.mark.parametrize("stages", [1, 3])
async def test_undo_leaves_exactly_what_honest_members_wrote(mesh, seed, stages):
    random = Random(seed)
    books = Books(random)
    async with members(mesh, shelf={"body": Text(), "tasks": [], "fields": {}}) as nodes:
        a, b, thief = nodes
        await edit(a, lambda root: [books.edit_honestly(root, "a") for _ in range(15)])
        await merge(*nodes)
        for _ in range(20):
            node = random.choice(nodes)
            if random.random() < 0.5:
                await carry(random.choice([other for other in nodes if other is not node]), node)
            async with (await notes(node)).edit() as root:
                for _ in range(3):
                    if node is thief:
                        books.edit_as_thief(root, may_replace=seed % 2)
                    else:
                        books.edit_honestly(root, node.name)
        document = await merge(*nodes)
        thefts = [edit.entry for edit in document.history() if edit.author == "c"]
        random.shuffle(thefts)
        for batch in filter(None, (thefts[start::stages] for start in range(stages))):
            displaced = await document.undo(batch)
            undo = document.history()[-1].entry
            if stages > 1:
                await edit(a, lambda root: [books.edit_honestly(root, "a") for _ in range(5)])
                if random.random() < 0.5:
                    await document.undo([undo])
                    displaced = await document.undo(batch)
        document = await merge(b, a)
        books.check(document)
        assert books.is_replaced or not displaced
        version = document.version
        await undo_thief(b)
        assert document.version == version
