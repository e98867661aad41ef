"""Real nodes agree on a map whatever the order of delivery, with revocations, and with what their users saw."""

import itertools
import tempfile
from contextlib import AsyncExitStack
from copy import replace
from pathlib import Path
from random import Random
from unittest.mock import patch

import trio
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.node import Entry
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from tests.support.library_mesh import Mesh, carry

NAMES, KEYS = "abcd", "xy"


async def entries_of(node, author):
    return [event async for event in node.read() if isinstance(event, Entry) and event.author == author]


def identify(version):
    return version.author, version.time_ms, version.value


async def play(mesh, random):
    """Members a and b write, and so does c until it is revoked. Member d gets everything at the end."""
    writes = {}  # Entry -> its key, its version, and the versions that its author saw.
    async with AsyncExitStack() as stack:
        nodes = {name: await stack.enter_async_context(mesh.open(name)) for name in NAMES}
        boards = {name: await node.map("m") for name, node in nodes.items()}
        kept = None
        for step in range(30):
            name, other = random.sample("abc", 2)
            key, action, board = random.choice(KEYS), random.random(), boards[name]
            if action < 0.4:
                await carry(nodes[name], nodes[other], lambda batches: random.sample(batches, len(batches) * 4 // 5))
            elif action < 0.5 and step > 10:
                written = [entry for entry in writes if entry.author == "c"]
                kept = written[: random.randint(0, len(written))]
                await mesh.authority.revoke("c", nodes[random.choice("ab")], keep=kept)
            elif name != "c" or kept is None:
                seen, deletes = set(map(identify, board.versions(key))), key in board and action > 0.85
                await (board.delete(key) if deletes else board.set(key, step))
                (version,) = board.versions(key)
                assert (version.author, board.get(key)) == (name, None if deletes else step)
                writes[(await entries_of(nodes[name], name))[-1]] = key, identify(version), seen
        for source, target in itertools.permutations(nodes.values(), 2):
            await carry(source, target, lambda batches: random.sample(batches, len(batches)) + batches)
        results = [{key: board.versions(key) for key in KEYS} for board in boards.values()]
    async with mesh.open("b") as restarted:
        results.append({key: (await restarted.map("m")).versions(key) for key in KEYS})
    assert all(result == results[0] for result in results)
    trusted = [write for entry, write in writes.items() if entry.author != "c" or kept is None or entry in kept]
    for key in KEYS:
        replaced = set().union(*(seen for written, _, seen in trusted if written == key))
        expected = {version for written, version, _ in trusted if written == key} - replaced
        assert set(map(identify, results[0][key])) == expected


@settings(max_examples=settings.default.max_examples // 4)
@given(st.integers())
def test_nodes_keep_exactly_the_trusted_writes_that_no_trusted_write_replaced(seed):
    # Unique times identify deletions. They run backwards, so nothing can rely on them.
    runtime = replace(SYSTEM_RUNTIME, unix_ms=itertools.count(2 * 10**12, -1).__next__)
    with tempfile.TemporaryDirectory() as directory, patch("mesh.node.host.SYSTEM_RUNTIME", runtime):
        trio.run(play, Mesh(Path(directory), NAMES), Random(seed))
