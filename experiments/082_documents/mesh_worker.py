"""`mesh.node`'s side of compare.py. It works in each directory given, and prints the last one's figures as JSON."""

import json
import sys
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from resource import getpagesize
from typing import Any

import trio

from mesh.core.chain import validate_batch
from mesh.node import open_node
from mesh.node.member import host_of, run_and_merge
from mesh.replication.events import BatchImported

HOST = "127.0.0.1"
EDITS = 100


def resident_mb() -> float:
    return int(Path("/proc/self/statm").read_text().split()[1]) * getpagesize() / 1e6


def make_edit(root: Any, number: int) -> None:
    if number % 3 == 0:
        root["text"].insert(number, "ten chars ")
    elif number % 3 == 1:
        root["list"].append({"number": number})
    else:
        root["scalar"] = number


async def read_incoming(directory: Path) -> tuple[Any, Any]:
    """Return the sender's log, and its signed entries."""
    async with open_node(directory / "sender", host=HOST) as sender:
        host = host_of(sender)
        (entry, *_) = entries = [entry async for entry in sender.read()]
        log = host.node.frontier.logs[entry.log_id]
        return log, await host.read_entries(log.log_id, log.segments(0, len(entries)))


async def measure(directory: Path) -> dict[str, Any]:
    figures = {}

    @contextmanager
    def timed(label: str, count: int = 1) -> Iterator[None]:
        start = time.process_time()
        yield
        figures[label] = (time.process_time() - start) * 1000 / count

    async def edit(number: int) -> None:
        async with document.edit() as root:
            make_edit(root, number)

    log, incoming = await read_incoming(directory)
    async with AsyncExitStack() as stack:
        with timed("start"):
            node = await stack.enter_async_context(open_node(directory / "member", host=HOST))
        before = resident_mb()
        with timed("reopen and read"):
            document = await node.document("compared")
            contents = dict(document)
        with timed("first edit"):
            await edit(0)
        figures["memory"] = resident_mb() - before
        with timed("edit", EDITS):
            for number in range(1, EDITS + 1):
                await edit(number)
        with timed("receive"):
            host_of(node).post(BatchImported(log.genesis, validate_batch(log.log_id, incoming)))
            await run_and_merge(node, host_of(node).wait_for_comparisons)
        contents = dict(document)
    return {"figures": figures, "contents": [len(contents["text"]), len(contents["list"])]}


if __name__ == "__main__":
    results = [trio.run(measure, Path(directory)) for directory in sys.argv[1:]]
    print(json.dumps(results[-1]))
