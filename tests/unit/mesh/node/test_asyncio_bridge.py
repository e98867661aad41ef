"""The library under asyncio: results, errors, cancellation and Ctrl-C cross the node's thread."""

import asyncio
import functools
import math
import signal
import sys
import threading

import pytest
import trio

from mesh.errors import LocalError, StorageError
from mesh.node import Cursor
from mesh.node.appender import Appender
from mesh.node.member import host_of
from tests.support.deadline import DEADLINE_S
from tests.support.library import run_script
from tests.support.library_mesh import Mesh

BUSY_PROGRAM = """
import asyncio, signal, sys, trio
from mesh.node import open_node

async def main():
    async with open_node("a", host="127.0.0.1") as node:
        board = await node.map("m")
        for number in range(10**9):
            await board.set("k", number)
            print(number, flush=True)

signal.signal(signal.SIGINT, signal.default_int_handler)  # A background job inherits it as ignored.
try:
    asyncio.run(main()) if sys.argv[1] == "asyncio" else trio.run(main)
except KeyboardInterrupt:
    print("\\ninterrupted")
"""


@pytest.fixture
def mesh(tmp_path):
    return Mesh(tmp_path)


def on_asyncio(test):
    @functools.wraps(test)
    def run(**fixtures):
        asyncio.run(asyncio.wait_for(test(**fixtures), DEADLINE_S), debug=True)
        assert "mesh.node" not in [thread.name for thread in threading.enumerate()]

    return run


async def read(node):
    return [event async for event in node.read()]


@on_asyncio
async def test_every_call_works_and_send_runs_on_the_applications_loop(mesh):
    async with mesh.open("a") as a, mesh.open("b", a) as b:
        board, batches = await b.map("m"), asyncio.Queue()
        changes = board.changes()
        await (await a.map("m")).set("k", 1)
        assert (await anext(changes), board) == ("k", {"k": 1})
        await b.wait_synced("a")
        assert b.peers == [peer.name for peer in b.status().peers] == ["a"]
        await b.forward("queue", batches.put, follow=False)
        await mesh.authority.revoke("a", b, keep=[])
        assert not board
        assert [entry async for entry in b.read(untrusted=True)] == await batches.get()


@on_asyncio
async def test_calls_take_effect_in_the_order_of_their_tasks(mesh):
    async with mesh.open("a") as a:
        entries = await asyncio.gather(*(a.append(1000, b"") for _ in range(200)))
        assert [entry.seq for entry in entries] == list(range(1, 201))
        board = await a.map("m")
        await asyncio.gather(*(board.set("k", number) for number in range(10)))
        assert board["k"] == 9


@on_asyncio
async def test_ready_tasks_share_a_commit_and_only_an_append_that_is_still_queued_is_cancelled(mesh):
    async with mesh.open("a") as a:
        appender, loop = host_of(a).appender, asyncio.get_running_loop()
        commits, write, withdraw = [], appender._write, appender.withdraw
        is_writing, may_finish = asyncio.Event(), threading.Event()

        def hold_commit(drafts, writer):
            commits.append(len(drafts))
            loop.call_soon_threadsafe(is_writing.set)
            may_finish.wait(DEADLINE_S)
            return write(drafts, writer)

        appender._write = hold_commit
        begun = [asyncio.create_task(a.append(1000, b"begun")) for _ in range(20)]
        await is_writing.wait()
        queued = asyncio.create_task(a.append(1000, b"queued"))
        await asyncio.sleep(0)
        queued.cancel()
        await asyncio.wait([queued])
        appender.withdraw = lambda request: withdraw(request) or bool(may_finish.set())
        begun[0].cancel()
        await asyncio.wait(begun[:1])
        assert queued.cancelled() and begun[0].cancelled()
        assert (commits, [entry.body for entry in await read(a)]) == ([20], [b"begun"] * 20)


@on_asyncio
async def test_append_is_refused_once_the_appender_has_stopped(mesh):
    async with mesh.open("a") as a:
        host = host_of(a)
        host.appender = appender = Appender(host, host._logs.open.lineage, host.index.retired)

        async def run_and_stop():
            with trio.CancelScope(deadline=-math.inf):
                await appender.run()

        queued = asyncio.create_task(a.append(1000, b""))
        await asyncio.sleep(0)
        await host.calls.run(run_and_stop)
        for call in (queued, a.append(1000, b"")):
            with pytest.raises(trio.ClosedResourceError):
                await call


@on_asyncio
async def test_step_that_is_cancelled_after_its_event_was_read_loses_nothing(mesh):
    async with mesh.open("a") as a:
        cursor = Cursor()
        events, host = a.follow(cursor), host_of(a)
        step, start = asyncio.ensure_future(anext(events)), bytes(cursor)
        while not host.followers:  # noqa: ASYNC110
            await asyncio.sleep(0)

        async def append_and_let_the_follower_finish():
            entries = await host.appender.append(1000, [b""])
            while host.calls._scopes:
                await trio.lowlevel.checkpoint()
            return entries

        entries = trio.from_thread.run(append_and_let_the_follower_finish, trio_token=host.calls._token)
        step.cancel()
        await asyncio.wait([step])
        assert step.cancelled() and bytes(cursor) == start
        assert [await anext(events)] == entries


@on_asyncio
async def test_timeout_interrupts_a_wait_and_closing_interrupts_the_rest(mesh):
    async with mesh.open("a") as a:
        waiting = asyncio.create_task(a.wait_synced())
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await a.wait_synced()
    for call in (waiting, a.append(1000, b"")):
        with pytest.raises(trio.ClosedResourceError):
            await call


@pytest.mark.parametrize("is_open", [False, True])
@on_asyncio
async def test_repeated_cancellation_leaves_the_directory_unlocked(mesh, is_open):
    opened = asyncio.Event()

    async def run():
        async with mesh.open("a"):
            opened.set()
            await asyncio.Future()

    task = asyncio.create_task(run())
    await (opened.wait() if is_open else asyncio.sleep(0))
    while task.cancel():  # noqa: ASYNC110
        await asyncio.sleep(0)
    async with mesh.open("a") as a:
        assert task.cancelled() and await read(a) == []


@on_asyncio
async def test_errors_of_opening_and_of_the_block_arrive_unwrapped(mesh):
    with pytest.raises(LocalError, match="in use"):
        async with mesh.open("a"), mesh.open("a"):
            pass


@on_asyncio
async def test_failure_of_the_node_ends_the_block(mesh):
    async def fail():
        raise StorageError("the disk failed")

    async def run():
        async with mesh.open("a") as a:
            host_of(a).calls.run_sync(host_of(a).tasks.start_soon, fail)
            await asyncio.Future()

    with pytest.RaisesGroup(StorageError, flatten_subgroups=True):
        await run()
    assert asyncio.current_task().cancelling() == 0


@pytest.mark.full
@pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot send Ctrl-C to one process")
@pytest.mark.parametrize("library", ["asyncio", "trio"])
@on_asyncio
async def test_ctrl_c_raises_a_plain_keyboard_interrupt_and_loses_nothing(mesh, tmp_path, library):
    with run_script(tmp_path, "-c", BUSY_PROGRAM, library) as program:
        program.expect("20")
        program.process.send_signal(signal.SIGINT)
        program.expect("interrupted")
        assert program.process.wait() == 0
    async with mesh.open("a") as a:
        assert (await a.map("m"))["k"] >= max(int(line) for line in program.lines if line.isdigit())
