"""Documents on real nodes."""

import asyncio
import shutil
import threading
from contextlib import AsyncExitStack
from copy import deepcopy

import cbor2
import pytest
import trio
from automerge import core as automerge

from mesh.errors import LocalError
from mesh.node import Document, Text, Whole, feed
from mesh.node.documents import snapshot
from mesh.node.documents.changes import decode_change
from mesh.node.documents.entries import encode_edit, new_actor
from mesh.node.documents.graph import ChangeGraph
from mesh.node.documents.history import History
from mesh.node.member import host_of
from tests.support.deadline import DEADLINE_S
from tests.support.document_fuzz import edit, rewrite
from tests.support.documents import add_line, merge, mesh, notes, put, under_both_loops
from tests.support.library_mesh import Mesh, carry

__all__ = ["mesh"]


async def test_edits_by_the_recipe_of_an_earlier_manual_stay_readable_and_editable(mesh):
    recipe, heads = automerge.Document(), []

    async def append(node):
        entry = await node.append(1000, cbor2.dumps([heads, recipe.get_last_local_change().raw_bytes]))
        heads[:] = [entry.id]

    async with mesh.open("a") as a, mesh.open("b") as b:
        with recipe.transaction() as transaction:
            text = transaction.put_object(automerge.ROOT, "text", automerge.ObjType.Text)
            transaction.splice_text(text, 0, 0, "rain " * 100)
            lines = transaction.put_object(automerge.ROOT, "lines", automerge.ObjType.List)
            transaction.insert(lines, 0, automerge.ScalarType.Str, "old")
        await append(a)
        with recipe.transaction() as transaction:
            transaction.splice_text(text, 4, 496, "!")
        await append(a)
        async with (await a.document("document.py")).edit() as root:
            root["lines"].append("new")
        await carry(a, b)
        assert await b.document("document.py") == {"lines": ["old", "new"], "text": "rain!"}


async def test_values_survive_a_restart_and_the_loss_of_the_cache(mesh):
    values = {"": None, "list": [1, -2.5, True, b"\0", {"text": Text("é😀")}], "map": {"low": -(2**63), "name": "x"}}
    async with mesh.open("a") as a:
        await put(a, **values)
        await put(a)
        assert [entry.kind async for entry in a.read()] == [Document.KIND]
    for _ in range(2):
        async with mesh.open("a") as a:
            assert await notes(a) == values
            assert isinstance((await notes(a))["list"][4]["text"], Text)
            assert await a.document("other") == await a.map("notes") == {}
        (mesh.directory / "a" / "documents.db").unlink()


async def test_lists_created_apart_merge_also_after_a_deletion(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b, mesh.open("c") as c:
        for week in "12":
            for node in (a, b, c):
                await add_line(node, node.name + week)
            merged = await merge(a, b, c)
            assert sorted(merged["days"]["monday"]) == [name + week for name in "abc"]
            assert merged.conflicts() == {}
            async with merged.edit() as root:
                del root["days"]["monday"]
            await merge(a, b, c)


async def test_texts_created_apart_within_a_list_item_merge(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await put(a, tasks=[{"remark": "a scalar"}])
        await merge(a, b)
        for node in (a, b):
            async with (await notes(node)).edit() as root:
                del root["tasks"][0]["remark"]
                root["tasks"][0]["remark"] = Text(node.name * 2)
        assert (await merge(a, b))["tasks"][0]["remark"] in ("aabb", "bbaa")


async def test_hidden_assignments_and_edits_to_a_deleted_list_are_conflicts(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        for node in (a, b):
            await put(node, title=node.name)
        await add_line(b, "unseen")
        async with (await notes(a)).edit() as root:
            root["days"] = {"monday": []}
            del root["days"]["monday"]
        merged = await merge(a, b)
        loser = "ab".replace(merged["title"], "")
        assert merged.conflicts() == {("title",): [loser], ("days", "monday"): [["unseen"]]}
        await add_line(a, "later")
        assert ("days", "monday") in merged.conflicts()
        async with merged.edit() as root:
            root["title"] = root["title"]
            root["days"]["monday"] = ["unseen", "later"]
        assert (await merge(a, b)).conflicts() == {}


async def test_text_indices_count_code_points_and_assignments_merge(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await put(a, text=Text("👩‍🚒 at gate 1"))
        await merge(a, b)
        async with (await notes(a)).edit() as root:
            root["text"].insert(str(root["text"]).index("at"), "waits ")
            root["text"][0] = "👨"
            root["text"] += "!"
        await put(b, text="👩‍🚒 at door 1")
        assert await merge(a, b) == {"text": "👨‍🚒 waits at door 1!"}


async def test_drafts_behave_like_dicts_and_lists(mesh):
    def rearrange(root):
        root["list"] = [{"n": 1}, [2], 3, 4]
        items = root["list"]
        items[0], items[1] = items[1], items[0]
        items.insert(-99, items.pop())
        items[3:1] = "xy"
        items.remove([2])
        root["list"] += [len(items), items[-2:]]
        root["moved"] = root.pop("list")
        root["moved"] = [item for item in root["moved"] if item != "x"]

    expected = {}
    rearrange(expected)
    async with mesh.open("a") as a:
        async with (await notes(a)).edit() as root:
            rearrange(root)
        assert await notes(a) == expected
        with pytest.raises(RuntimeError, match="this edit has ended"):
            root["late"] = 1


async def take_ten(node, pause):
    for _ in range(10):
        async with (await notes(node)).edit() as root:
            stock = root["stock"]
            await pause(0)
            root["stock"] = stock - 1


async def test_overlapping_requests_lose_no_edit(mesh):
    async with mesh.open("a") as a:
        await put(a, stock=20)
        async with trio.open_nursery() as nursery:
            for _ in range(2):
                nursery.start_soon(take_ten, a, trio.sleep)
        assert await notes(a) == {"stock": 0}


def test_overlapping_and_cancelled_requests_under_asyncio(mesh):
    async def main():
        async with asyncio.timeout(DEADLINE_S), mesh.open("a") as a, mesh.open("b", a) as b:
            changed = asyncio.ensure_future(anext((await notes(b)).changes()))
            await put(a, stock=20)
            assert await changed == "stock"
            await asyncio.gather(take_ten(a, asyncio.sleep), take_ten(a, asyncio.sleep))
            document = await notes(a)
            for turns in range(12):
                request = asyncio.create_task(put(a, turns=[turns]))
                while document.get("turns") != [turns]:  # noqa: ASYNC110
                    await asyncio.sleep(0)
                for _ in range(turns**2):
                    await asyncio.sleep(0)
                request.cancel()
                await asyncio.wait([request])
            await put(a, last=True)
            await b.wait_synced("a")
            assert await notes(b) == document
            assert document["stock"] == 0

    asyncio.run(main())


@pytest.mark.parametrize(
    ("value", "error"),
    [({1}, TypeError), ({1: 2}, TypeError), (2**63, ValueError), ("\ud800", ValueError), (bytes(2**22), ValueError)],
    ids=["set", "key", "integer", "surrogate", "size"],
)
async def test_bad_value_undoes_the_whole_edit(mesh, value, error):
    async with mesh.open("a") as a, mesh.open("b") as b:
        for before in ("scalar", ["shared"]):
            with pytest.raises(error):
                await put(a, before=before, bad=value)
        await put(a, after=1)
        assert await merge(a, b) == {"after": 1}


async def test_cancelled_or_refused_edit_is_undone(mesh):
    mesh.authority.enrol(mesh.directory / "small", "small", quota_bytes=2**22)
    async with mesh.open("small") as small, mesh.open("b") as b:
        with pytest.raises(LocalError, match="quota"):
            await put(small, photo=bytes(2**22 - 1000))
        with trio.CancelScope() as scope:
            async with (await notes(small)).edit() as root:
                root["cancelled"] = [1]
                scope.cancel()
        await put(small, after=1)
        assert await merge(small, b) == {"after": 1}


async def test_remote_changes_wait_for_an_open_edit_and_are_then_reported(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        document = await notes(a)
        changes = document.changes()
        await add_line(b, "remote")
        async with document.edit() as root:
            root["title"] = "local"
            await carry(b, a)
            assert document == {"title": "local"}
            with pytest.raises(RuntimeError, match="already editing"):
                await put(a)
        assert [await anext(changes), await anext(changes)] == ["days", "title"]
    with pytest.raises(trio.ClosedResourceError):
        await anext(changes)


@pytest.mark.full
async def test_paste_applies_only_once_all_its_entries_have_arrived(mesh):
    paste = "😀🎪" * 7000
    async with mesh.open("a") as a:
        await put(a, text=Text("old"))
        await put(a, text=paste)
        async with mesh.open("b") as b:
            await carry(a, b, lambda batches: batches[:-1])
            assert await notes(b) == {"text": "old"}
        async with mesh.open("b") as b:
            assert await merge(a, b) == {"text": paste}
            await put(b, text="")
            assert await merge(a, b) == {"text": ""}


async def test_restored_member_keeps_its_edits_from_before_and_after(mesh):
    async with mesh.open("b") as b:
        async with mesh.open("a") as a:
            await add_line(a, "backed up")
        shutil.copytree(mesh.directory / "a", mesh.directory / "restored")
        for directory in ("a", "restored"):
            async with mesh.open(directory) as a:
                await add_line(a, directory)
                await merge(b, a)
        assert sorted((await notes(b))["days"]["monday"]) == ["a", "backed up", "restored"]


async def test_editing_and_reopening_read_no_other_entries(mesh, monkeypatch):
    async with mesh.open("a") as a:
        await a.append_many(1000, [bytes(32_000)] * 20)
        await put(a, day=0)
    kinds = []
    advance = feed.Feed._advance
    monkeypatch.setattr(
        feed.Feed, "_advance", lambda *arguments: kinds.append(arguments[1].kind) or advance(*arguments)
    )
    async with mesh.open("a") as a:
        await put(a, day=1)
        assert (await a.document("document.py")).rejected() == []
    assert Document.KIND in kinds
    assert 1000 not in kinds


async def test_revocation_keeps_only_the_changes_on_which_trusted_ones_depend(tmp_path):
    names = ["office", "colleague", "stolen"]
    mesh = Mesh(tmp_path, [*names, "late"])

    def only_the_colleagues(batches):
        return [batch for batch in batches if batch.genesis.certificate.name == "colleague"]

    async with AsyncExitStack() as stack:
        office, colleague, stolen = [await stack.enter_async_context(mesh.open(name)) for name in names]
        await add_line(stolen, "seen")
        await carry(stolen, colleague)
        await add_line(colleague, "honest")
        await add_line(stolen, "unseen")
        await carry(stolen, colleague)
        await mesh.authority.revoke("stolen", office)
        await carry(colleague, office, only_the_colleagues)
        assert [entry.author for entry in (await notes(office)).waiting()] == ["colleague"]
        await add_line(office, "concurrent")
        for node in (office, colleague, office):
            await node.exchange(tmp_path / "stick")
        late = await stack.enter_async_context(mesh.open("late", office))
        with trio.fail_after(DEADLINE_S):
            await late.wait_synced("office")
        for node in (colleague, late, office):
            document = await notes(node)
            assert sorted(document["days"]["monday"]) == ["concurrent", "honest", "seen"]
            assert [entry.author for entry in document.to_review()] == ["stolen"]
            assert document.waiting() == document.rejected() == []
        await mesh.authority.revoke("stolen", office, keep=document.to_review())
        assert document.to_review() == []


@pytest.mark.parametrize("method", ["sort", "reverse"])
async def test_reordering_in_place_is_refused(mesh, method):
    async with mesh.open("a") as a, (await notes(a)).edit() as root:
        with pytest.raises(TypeError, match="cannot move"):
            getattr(root.setdefault("list", [2, 1]), method)()


async def test_hidden_list_items_are_conflicts(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await put(a, tasks=[{"n": 0}, {"n": 1}, "old", {"n": 3}])
        await merge(a, b)
        async with (await notes(a)).edit() as root:
            root["tasks"][1] = "replaced"
            root["tasks"][2] = "a"
            del root["tasks"][3], root["tasks"][0]
        async with (await notes(b)).edit() as root:
            root["tasks"][0]["n"] = 10
            root["tasks"][1]["n"] = 11
            root["tasks"][2] = "b"
        merged = await merge(a, b)
        loser = "ab".replace(merged["tasks"][1], "")
        deleted = {("tasks", None): [{"n": 10}]}
        assert merged.conflicts() == {("tasks", 0): [{"n": 11}], ("tasks", 1): [loser]} | deleted
        async with merged.edit() as root:
            root["tasks"][0] = root["tasks"][1] = "resolved"
        assert merged.conflicts() == deleted
        await put(a, tasks=merged["tasks"])
        assert (await merge(a, b)).conflicts() == {}


async def test_edits_behind_a_rejected_change_are_reported_and_recoverable(mesh):
    actor = new_actor("c")
    async with mesh.open("a") as a, mesh.open("b") as b:
        shutil.copytree(mesh.directory / "c", mesh.directory / "copy")
        for directory, node in (("c", a), ("copy", b)):
            _, (change,) = edit(History("c"), lambda root, name=directory: root.update(source=name))
            bodies = encode_edit("notes", [decode_change(rewrite(change, actor=actor))])
            async with mesh.open(directory) as faulty:
                await host_of(faulty).appender.append(Document.KIND, bodies)
                await carry(faulty, node)
            await put(node, honest=node.name)
        for _ in range(2):
            merged = await merge(a, b)
            assert "waiting()" in a.status().errors["document notes"]
            assert merged == {"source": "c", "honest": "a"}
            assert await merged.as_of(merged.waiting()[-1]) == {"source": "copy", "honest": "b"}
            await mesh.authority.revoke("c", a, keep=[])


@pytest.mark.full
@pytest.mark.parametrize("is_linked", [False, True])
async def test_dependencies_beyond_the_untrusted_budget_are_fetched(mesh, is_linked):
    async with mesh.open("a") as a:
        async with mesh.open("c") as c:
            await put(c, photo=bytes(2_700_000))
            await carry(c, a)
        await put(a, honest=1)
        await mesh.authority.revoke("c", a, keep=[])
        async with mesh.open("b", *[a] * is_linked) as b:
            with trio.fail_after(DEADLINE_S):
                await (b.wait_synced() if is_linked else b.sync(("127.0.0.1", a.port)))
                document = await notes(b)
                if not is_linked:
                    assert "document notes" in b.status().errors
                    with pytest.raises(ValueError, match="missing or malformed"):
                        await document.as_of(document.waiting()[0])
                    await b.sync(("127.0.0.1", a.port))
                while "honest" not in document:
                    await anext(document.changes())
            assert document == await notes(a)
            assert "document notes" not in b.status().errors


@pytest.mark.full
@under_both_loops
def test_long_merges_stay_off_the_event_loop(mesh, monkeypatch, run):
    paste = "x" * 21_000
    threads = []
    add = ChangeGraph.add

    def record_thread(graph, change, *arguments):
        if len(change.raw) > len(paste):
            threads.append(threading.current_thread())
        return add(graph, change, *arguments)

    async def main():
        async with mesh.open("a") as a, mesh.open("b") as b:
            document = await notes(b)
            await put(a, text=Text(paste))
            await b.sync(("127.0.0.1", a.port))
            assert document == {"text": paste}
            with pytest.raises(TypeError):
                await put(b, undone=[], bad={1})
            assert document == {"text": paste}
            await put(b, after=1)
        shutil.rmtree(mesh.directory / "b" / snapshot.DIRECTORY)
        async with mesh.open("b") as b:
            assert await notes(b) == {"text": paste, "after": 1}

    monkeypatch.setattr(ChangeGraph, "add", record_thread)
    run(main)
    assert len(threads) == len(["paste", "arrival", "undo", "opening"])
    assert threading.current_thread() not in threads


async def test_dependencies_are_durable_before_an_edit_is_stored(mesh, monkeypatch):
    async def fail(*, hurry):
        raise OSError("the replica cannot be flushed")

    async with mesh.open("a") as a, mesh.open("b") as b:
        await put(b, remote=1)
        await merge(a, b)
        with monkeypatch.context() as patch:
            patch.setattr(host_of(a), "make_durable", fail)
            with pytest.raises(OSError, match="flushed"):
                await put(a, local=1)
        assert await merge(a, b) == {"remote": 1}


async def test_record_assigned_apart_is_a_conflict_with_its_later_edits(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        for node in (a, b):
            async with (await notes(node)).edit() as root:
                root.setdefault("notes", {})["id"] = {"title": node.name, "tags": []}
            async with (await notes(node)).edit() as root:
                root["notes"]["id"]["tags"].append(node.name)
        merged = await merge(a, b)
        winner = merged["notes"]["id"]["title"]
        loser = "ab".replace(winner, "")
        assert merged["notes"]["id"]["tags"] == [winner]
        assert merged.conflicts() == {("notes", "id"): [{"title": loser, "tags": [loser]}]}


async def test_initial_values_defaults_and_dicts_of_containers_merge(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        for node in (a, b):
            async with (await notes(node)).edit() as root:
                root["top"] = {"version": 1, "initial": {"version": 1, "tags": [node.name]}}
                root["top"].setdefault("default", {"version": 1, "tags": [node.name]})
                root["top"]["containers"] = {"body": Text(), "tags": [node.name]}
        merged = await merge(a, b)
        for key in ("initial", "default", "containers"):
            assert sorted(merged["top"][key]["tags"]) == ["a", "b"]


def test_imported_records_need_no_actors():
    records = {str(number): {"title": "A note", "tags": []} for number in range(101)}
    _, changes = edit(History("a"), lambda root: root.update(notes=records))
    assert [change.is_shared for change in changes] == [True, False]


async def test_assigned_text_keeps_concurrent_edits_between_its_differences(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await put(a, text=Text("Mon. Valve is open. Code 1234. Jo"), tasks=Text("[ ] pegs\n[ ] rope\n"))
        await merge(a, b)
        await put(a, text="Tue. Valve is open. Code 1234. Al", tasks="[ ] rope\n")
        await put(b, text="Mon. Valve is NOT open. Jo", tasks="[ ] pegs\n[x] rope\n")
        assert await merge(a, b) == {"text": "Tue. Valve is NOT open. Al", "tasks": "[x] rope\n"}


async def test_filtered_list_keeps_concurrent_edits_to_the_remaining_items(mesh):
    tasks = [{"n": 0}, {"n": 1}]
    async with mesh.open("a") as a, mesh.open("b") as b:
        await put(a, sliced=tasks, assigned=tasks, tags=["a", "b", "c"])
        await merge(a, b)
        async with (await notes(a)).edit() as root:
            root["sliced"][:] = (task for task in root["sliced"] if task["n"])
            root["assigned"] = [task for task in root["assigned"] if task["n"]]
            root["tags"][:] = ["b", "c"]
        async with (await notes(b)).edit() as root:
            root["sliced"][1]["n"] = root["assigned"][1]["n"] = 2
            root["tags"][:] = ["a", "c"]
        merged = await merge(a, b)
        assert merged == {"sliced": [{"n": 2}], "assigned": [{"n": 1}], "tags": ["c"]}
        assert merged.conflicts() == {("assigned",): [[{"n": 0}, {"n": 2}]]}


async def test_assignment_never_changes_an_earlier_reference_unnoticed(mesh):
    async with mesh.open("a") as a:
        await put(a, tasks=[{"done": True}, {"done": False}], draft=Text("report"))
        document = await notes(a)
        async with document.edit() as root:
            tasks = root["tasks"]
            root["tasks"] = [task for task in tasks if not task["done"]]
            root["archive"] = [task for task in tasks if task["done"]]
            draft = root["draft"]
            root["draft"] = ""
            for key in ("sent", "draft"):
                with pytest.raises(RuntimeError, match=r"copy\(\)"):
                    root[key] = draft
            root["draft"] += "new"
        assert document == {"tasks": [{"done": False}], "archive": [{"done": True}], "draft": "new"}


async def test_assigned_text_without_spaces_merges_by_character(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await put(a, text=Text("月曜日バルブは開いています暗証番号田中"))
        await merge(a, b)
        await put(a, text="火曜日バルブは開いています暗証番号田村")
        await put(b, text="月曜日バルブは開いていません田中")
        assert await merge(a, b) == {"text": "火曜日バルブは開いていません田村"}


async def test_dict_idioms_work_or_point_to_edit(mesh):
    async with mesh.open("a") as a:
        document = await notes(a)
        async with document.edit() as root:
            root["tent"] = {"pegs": [1]}
            root["tent"] |= {"poles": 2}
            copied = deepcopy(root)
        assert copied == document == {"tent": {"pegs": [1], "poles": 2}}
        with pytest.raises(TypeError, match=r"edit\(\)"):
            document["tent"] = 1
        with pytest.raises(TypeError, match=r"edit\(\)"):
            del document["tent"]


@pytest.mark.parametrize(
    "values",
    [([47.1, 8.5], [47.2, 8.6]), ({"north": [47.1]}, {"east": [8.6]}), (Text("dry"), Text("wet"))],
    ids=["list", "dict", "text"],
)
async def test_whole_values_assigned_apart_are_rivals(mesh, values):
    async with mesh.open("a") as a, mesh.open("b") as b:
        for node, value in zip((a, b), values, strict=True):
            async with (await notes(node)).edit() as root:
                root["position"] = Whole(value)
                root["well"] = {"position": Whole(value), "visitors": [node.name]}
                assert root.setdefault("default", Whole(value)) == value
        merged = await merge(a, b)
        shown = {("position",): merged["position"], ("default",): merged["default"]}
        shown["well", "position"] = merged["well"]["position"]
        assert merged.conflicts() == {path: [values[1 - values.index(value)]] for path, value in shown.items()}
        assert {type(value) for value in shown.values()} == {type(values[0])}
        assert sorted(merged["well"]["visitors"]) == ["a", "b"]


async def test_whole_replaces_a_text_and_later_edits_within_it_merge(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await put(a, title=Text("old title"), route=[Whole([1]), Whole(Whole(2))])
        await merge(a, b)
        for node, title in ((a, "new title"), (b, "old name")):
            async with (await notes(node)).edit() as root:
                root["title"] = Whole(title)
                root["route"][0].append(3)
        merged = await merge(a, b)
        assert sorted([merged["title"], *merged.conflicts()["title",]]) == ["new title", "old name"]
        assert merged["route"] == [[1, 3, 3], 2]
        with pytest.raises(TypeError, match="not set"):
            await put(a, bad=Whole([{1}]))


async def test_equal_corrections_double_and_an_assignment_outlives_clearing(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await put(a, stock=Text("4 boxes"), owner="a")
        await merge(a, b)
        for node in (a, b):
            await put(node, stock="5 boxes")
        assert (await merge(a, b))["stock"] == "55 boxes"
        async with (await notes(a)).edit() as root:
            root.clear()
        await put(b, owner="b")
        assert await merge(a, b) == {"owner": "b"}
