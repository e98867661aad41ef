"""Nested edits end, under both event loops."""

import asyncio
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
def test_awaited_child_task_can_edit_other_documents(mesh, run):
    async def main():
        async with mesh.open("a") as a:
            document, other = await notes(a), await a.document("other")
            async with document.edit() as root:
                assert await gather(partial(move, other, await a.document("third"))) == []
                root["parent"] = 1
            assert (document, other) == ({"parent": 1}, {"tents": 9})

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

    monkeypatch.setattr(locks, "REPORT_AFTER_S", DEADLINE_S)
    asyncio.run(main())


async def test_edit_of_an_old_version_cannot_be_nested_in_its_document(mesh):
    async with mesh.open("a") as a:
        document = await notes(a)
        empty = document.version
        await put(a, title="new")
        async with document.edit(at=empty):
            with pytest.raises(RuntimeError, match="this task is already editing 'notes'"):
                await put(a)


@pytest.mark.parametrize(
    "wait",
    [
        lambda task: asyncio.wait([task], timeout=DEADLINE_S),
        lambda task: asyncio.wait([task], return_when=asyncio.FIRST_COMPLETED),
        lambda task: asyncio.wait([task]),
        lambda task: asyncio.wait_for(asyncio.shield(task), DEADLINE_S),
        lambda task: next(asyncio.as_completed([task])),
    ],
    ids=["timeout", "first", "all", "shield", "as_completed"],
)
def test_task_that_a_block_awaits_for_a_while_is_reported_and_keeps_its_edit(mesh, monkeypatch, wait):
    async def main():
        async with asyncio.timeout(DEADLINE_S), mesh.open("a") as a:
            document = await notes(a)
            async with document.edit() as root:
                child = asyncio.create_task(put(a, child=1))
                with pytest.raises(TimeoutError):  # noqa: PT012
                    async with asyncio.timeout(None) as timeout:
                        monkeypatch.setattr(document._lock, "_report", lambda _: timeout.reschedule(0))
                        await wait(child)
                monkeypatch.setattr(document._lock, "_report", lambda _: None)
                root["parent"] = 1
            await child
            assert document == {"parent": 1, "child": 1}

    monkeypatch.setattr(locks, "REPORT_AFTER_S", 0.01)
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

    monkeypatch.setattr(locks, "REPORT_AFTER_S", 0.01)
    run(main)
    assert caplog.text.count("edits of notes: an edit is still waiting") == 1


@under_both_loops
def test_cancelled_wait_ends_its_report(mesh, run, monkeypatch):
    async def main():
        async with mesh.open("a") as a:
            document = await notes(a)
            async with document.edit() as root:
                with pytest.RaisesGroup(InterruptedError):
                    async with open_group() as group:
                        await start_delayed(group, document, partial(put, a, child=1))
                        raise InterruptedError
                assert not a.status().errors
                root["parent"] = 1
            assert document == {"parent": 1}

    monkeypatch.setattr(locks, "REPORT_AFTER_S", 0.01)
    run(main)
