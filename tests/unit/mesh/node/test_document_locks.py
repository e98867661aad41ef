"""Nested edits end, under both event loops."""

import asyncio
import threading
from functools import partial

import pytest
import trio

from mesh.node.documents import locks
from tests.support.deadline import DEADLINE_S
from tests.support.documents import add_line, mesh, notes, put, under_both_loops

__all__ = ["mesh"]


async def gather(*functions):
    """Run functions in child tasks, and return the messages of their RuntimeErrors."""
    errors = []

    async def call(function):
        try:
            await function()
        except RuntimeError as error:
            errors.append(str(error))

    if trio.lowlevel.in_trio_task():
        with trio.fail_after(DEADLINE_S):
            async with trio.open_nursery() as nursery:
                for function in functions:
                    nursery.start_soon(call, function)
    else:
        await asyncio.wait_for(asyncio.gather(*map(call, functions)), DEADLINE_S)
    return errors


def new_event():
    return trio.Event() if trio.lowlevel.in_trio_task() else asyncio.Event()


async def move(source, target):
    async with source.edit() as taken, target.edit() as given:
        taken["tents"] = taken.get("tents", 10) - 1
        given["tents"] = given.get("tents", 10) + 1


@under_both_loops
def test_moves_in_both_directions_end_and_lose_nothing(mesh, run):
    async def main():
        async with mesh.open("a") as a:
            left, right = await a.document("left"), await a.document("right")
            errors = await gather(*[partial(move, left, right), partial(move, right, left)] * 2)
            assert all(error.startswith("deadlock") for error in errors)
            assert left.get("tents", 10) + right.get("tents", 10) == 20
            assert len(left.history()) == len(right.history()) == 4 - len(errors) > 0

    run(main)


@under_both_loops
def test_edits_nested_in_one_order_all_succeed(mesh, run):
    async def main():
        async with mesh.open("a") as a:
            left, right = await a.document("left"), await a.document("right")
            assert await gather(*[partial(move, left, right)] * 4) == []
            await move(right, left)
            assert (left["tents"], right["tents"]) == (7, 13)

    run(main)


@under_both_loops
def test_cycle_through_three_tasks_and_two_nodes_refuses_one_edit(mesh, run):
    async def main():
        async with mesh.open("a") as a, mesh.open("b") as b:
            documents = [await a.document("x"), await a.document("y"), await b.document("x")]
            entered = [new_event() for _ in documents]

            async def edit_with_previous(index):
                async with documents[index].edit() as root:
                    root["outer"] = True
                    entered[index].set()
                    for event in entered:
                        await event.wait()
                    async with documents[index - 1].edit() as previous:
                        previous["inner"] = True

            (error,) = await gather(*(partial(edit_with_previous, index) for index in range(3)))
            assert "in the same order" in error
            assert sorted(key for document in documents for key in document) == ["inner", "inner", "outer", "outer"]

    run(main)


@under_both_loops
def test_awaited_child_task_cannot_edit_its_parents_document(mesh, run, monkeypatch):
    async def main():
        async with mesh.open("a") as a:
            document, other = await notes(a), await a.document("other")
            async with document.edit() as root:
                (error,) = await gather(partial(put, a, child=1))
                assert error.startswith("deadlock: this edit of 'notes' waits for a block")
                assert await gather(partial(move, other, await a.document("third"))) == []
                root["parent"] = 1
            assert await gather(partial(put, a, later=1)) == []
            assert document == {"parent": 1, "later": 1}

    monkeypatch.setattr(locks, "CHECK_INTERVAL_S", 0.01)
    run(main)


def test_background_task_started_in_an_edit_waits_for_it(mesh, monkeypatch):
    async def main():
        async with asyncio.timeout(DEADLINE_S), mesh.open("a") as a:
            document = await notes(a)

            async def increment():
                async with document.edit() as root:
                    root["count"] += 1

            async with document.edit() as root:
                cancelled, background = asyncio.create_task(increment()), asyncio.create_task(increment())
                await asyncio.sleep(0)
                cancelled.cancel()
                root["count"] = 1
            await background
            assert document == {"count": 2}

    monkeypatch.setattr(locks, "CHECK_INTERVAL_S", DEADLINE_S)
    asyncio.run(main())


async def test_edit_of_an_old_version_cannot_be_nested_in_its_document(mesh):
    async with mesh.open("a") as a:
        document = await notes(a)
        empty = document.version
        await put(a, title="new")
        async with document.edit(at=empty):
            with pytest.raises(RuntimeError, match="this task is already editing 'notes'"):
                await put(a)


async def await_in_group(coroutine):
    async with asyncio.TaskGroup() as group:
        group.create_task(coroutine)


async def await_with_wait(coroutine):
    (task,), _ = await asyncio.wait([asyncio.create_task(coroutine)])
    task.result()


async def await_as_completed(coroutine):
    for result in asyncio.as_completed([coroutine]):
        await result


@pytest.mark.parametrize(
    "start",
    [
        asyncio.create_task,
        asyncio.shield,
        await_in_group,
        await_with_wait,
        await_as_completed,
        lambda coroutine: asyncio.create_task(asyncio.wait_for(asyncio.gather(coroutine), DEADLINE_S)),
    ],
    ids=["directly", "shield", "task group", "wait", "as_completed", "through another task"],
)
def test_each_way_of_awaiting_a_task_is_a_deadlock(mesh, monkeypatch, start):
    async def main():
        async with asyncio.timeout(DEADLINE_S), mesh.open("a") as a, (await notes(a)).edit():
            with pytest.RaisesGroup(pytest.RaisesExc(RuntimeError, match="deadlock"), allow_unwrapped=True):
                await start(put(a, child=1))

    monkeypatch.setattr(locks, "CHECK_INTERVAL_S", 0.01)
    asyncio.run(main())


def test_awaiting_a_task_that_was_started_before_the_block_is_a_deadlock(mesh, monkeypatch):
    async def main():
        async with asyncio.timeout(DEADLINE_S), mesh.open("a") as a:
            document, has_begun = await notes(a), asyncio.Event()

            async def edit_later():
                await has_begun.wait()
                await put(a, child=1)

            earlier = asyncio.create_task(edit_later())
            async with document.edit():
                has_begun.set()
                with pytest.raises(RuntimeError, match="deadlock"):
                    await earlier

    monkeypatch.setattr(locks, "CHECK_INTERVAL_S", 0.01)
    asyncio.run(main())


@pytest.mark.parametrize(
    "bound", [{"timeout": DEADLINE_S}, {"return_when": asyncio.FIRST_COMPLETED}], ids=["timeout", "first"]
)
def test_wait_that_can_end_without_the_task_is_no_deadlock(mesh, monkeypatch, bound):
    async def main():
        async with asyncio.timeout(DEADLINE_S), mesh.open("a") as a:
            document = await notes(a)
            async with document.edit():
                holder, child = asyncio.current_task(), asyncio.create_task(put(a, child=1))
                monkeypatch.setattr(document._lock, "_report", lambda is_delayed: is_delayed and holder.cancel())
                with pytest.raises(asyncio.CancelledError):
                    await asyncio.wait([child], **bound)
                holder.uncancel()
                monkeypatch.setattr(document._lock, "_report", lambda _: None)
            await child
            assert document == {"child": 1}

    monkeypatch.setattr(locks, "CHECK_INTERVAL_S", 0.01)
    asyncio.run(main())


def open_group():
    return trio.open_nursery() if trio.lowlevel.in_trio_task() else asyncio.TaskGroup()


async def start_delayed(group, document, function):
    """Start a task, and return once its wait has been reported."""
    reported = new_event()
    lock, known = document._lock, len(document._lock._delayed)

    def report(is_delayed):
        document._report_delay(is_delayed)
        if len(lock._delayed) > known:
            reported.set()

    lock._report = report
    group.start_soon(function) if trio.lowlevel.in_trio_task() else group.create_task(function())
    await reported.wait()


@under_both_loops
def test_tasks_of_a_slow_edit_are_reported_and_keep_their_order(mesh, run, monkeypatch, caplog):
    async def main():
        async with mesh.open("a") as a:
            document = await notes(a)
            async with open_group() as group, document.edit():
                for line in range(4):
                    await start_delayed(group, document, partial(add_line, a, line))
                assert "still waiting" in a.status().errors["edits of notes"]
            assert document == {"days": {"monday": [0, 1, 2, 3]}}
            assert not a.status().errors

    monkeypatch.setattr(locks, "CHECK_INTERVAL_S", 0.01)
    run(main)
    assert caplog.text.count("edits of notes: an edit is still waiting") == 1


@under_both_loops
def test_slow_edit_that_later_awaits_its_task_is_a_deadlock(mesh, run, monkeypatch):
    async def main():
        async with mesh.open("a") as a:
            document = await notes(a)
            async with document.edit() as root:
                with pytest.RaisesGroup(pytest.RaisesExc(RuntimeError, match="deadlock")):
                    async with open_group() as group:
                        await start_delayed(group, document, partial(put, a, child=1))
                root["parent"] = 1
            assert (document, a.status().errors) == ({"parent": 1}, {})

    monkeypatch.setattr(locks, "CHECK_INTERVAL_S", 0.01)
    run(main)


def test_background_task_is_not_refused_while_the_edit_is_only_being_stored(mesh, monkeypatch):
    async def main():
        async with asyncio.timeout(DEADLINE_S), mesh.open("a") as a:
            document = await notes(a)
            is_checked = threading.Event()

            def report(is_delayed):
                if document._lock.holder is None:
                    is_checked.set()

            async def append_after_a_check(*arguments):
                assert await trio.to_thread.run_sync(is_checked.wait, DEADLINE_S)
                await append(*arguments)

            async def edit_in_background():
                async with document.edit() as root:
                    root["background"] = 1

            append = document._merger.append
            monkeypatch.setattr(document._lock, "_report", report)
            monkeypatch.setattr(document._merger, "append", append_after_a_check)
            async with document.edit() as root:
                background = asyncio.create_task(edit_in_background())
                await asyncio.sleep(0)
                root["parent"] = 1
            await background
            assert document == {"parent": 1, "background": 1}

    monkeypatch.setattr(locks, "CHECK_INTERVAL_S", 0.01)
    asyncio.run(main())
