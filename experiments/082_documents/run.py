"""Measure the CPU time of documents. README.md describes the workloads."""

import argparse
import gzip
import json
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import trio
from automerge import core

from mesh.core.chain import validate_batch
from mesh.node import Authority, Cursor, Entry, Node, Text, open_node
from mesh.node.documents.columns import encode_bytes
from mesh.node.member import host_of, run_and_merge
from mesh.replication.events import BatchImported

HOST = "127.0.0.1"


@dataclass
class Step:
    """What an author typed after receiving `seen` steps of the other one."""

    author: int
    seen: int
    patches: list[Any]


def plan(transactions: list[Any]) -> list[Step]:
    """Join the keystrokes between which nothing was sent or received. Finally, both authors receive everything."""
    steps: list[Step] = []
    clocks: list[list[int]] = []
    for index, transaction in enumerate(transactions):
        author = transaction["agent"]
        clock = [max((clocks[parent][agent] for parent in transaction["parents"]), default=0) for agent in (0, 1)]
        follows = transaction["parents"] == [index - 1] and transactions[index - 1]["numChildren"] == 1
        if not follows or steps[-1].author != author:
            clock[author] += 1
            steps.append(Step(author, clock[1 - author], []))
        steps[-1].patches += transaction["patches"]
        clocks.append(clock)
    return [*steps, Step(0, len(steps), []), Step(1, len(steps), [])]


@contextmanager
def measure(label: str, count: int = 1) -> Iterator[None]:
    start = time.process_time()
    yield
    print(f"{label}: {(time.process_time() - start) / count * 1000:,.1f} ms", flush=True)


@asynccontextmanager
async def measure_stalls(label: str) -> AsyncIterator[None]:
    stalls = [0.0]

    async def watch() -> None:
        while True:
            start = time.process_time()
            await trio.sleep(0.01)
            stalls.append(time.process_time() - start)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        await trio.sleep(0.02)
        with measure(label):
            yield
        await trio.sleep(0.02)
        nursery.cancel_scope.cancel()
    print(f"  longest stall of the event loop: {max(stalls) * 1000:,.0f} ms", flush=True)


def replay_on_binding(steps: list[Step]) -> list[str]:
    first = core.Document()
    with first.transaction() as creation:
        text = creation.put_object(core.ROOT, "text", core.ObjType.Text)
    documents: list[Any] = [first, first.fork()]
    written: list[list[bytes]] = [[], []]
    received = [0, 0]
    for step in steps:
        document = documents[step.author]
        if changes := written[1 - step.author][received[step.author] : step.seen]:
            message = core.Message.decode(b"\x42\0\0\0\1" + encode_bytes(b"".join(changes)))
            document.receive_sync_message(core.SyncState(), message)
        received[step.author] = step.seen
        with document.transaction() as transaction:
            for position, deleted, inserted, *_ in step.patches:
                transaction.splice_text(text, position, deleted, inserted)
        written[step.author].append(document.get_last_local_change().raw_bytes)
    return [document.text(text) for document in documents]


async def carry(source: Node, target: Node, entries: list[Entry]) -> None:
    """Import exactly these entries. A link would deliver more than the author had seen."""
    sender = host_of(source)
    log = sender.node.frontier.logs[entries[0].log_id]
    signed = await sender.read_entries(log.log_id, log.segments(entries[0].seq - 1, entries[-1].seq))
    host_of(target).post(BatchImported(log.genesis, validate_batch(log.log_id, signed)))
    await run_and_merge(target, host_of(target).wait_for_comparisons)


async def replay_on_nodes(directory: Path, steps: list[Step]) -> list[str]:
    async with open_node(directory / "0", host=HOST) as first, open_node(directory / "1", host=HOST) as second:
        nodes = [first, second]
        documents = [await node.document("trace") for node in nodes]
        cursors = [Cursor(), Cursor()]
        written: list[list[Entry]] = [[], []]
        received = [0, 0]
        for step in steps:
            node = nodes[step.author]
            if entries := written[1 - step.author][received[step.author] : step.seen]:
                await carry(nodes[1 - step.author], node, entries)
            received[step.author] = step.seen
            async with documents[step.author].edit() as root:
                text = root.setdefault("text", Text())
                for position, deleted, inserted, *_ in step.patches:
                    text[position : position + deleted] = inserted
            async for event in node.read(cursors[step.author]):
                if isinstance(event, Entry) and event.author == node.name:
                    written[step.author].append(event)
        return [document["text"] for document in documents]


def make_edit(root: Any, kind: str, number: int) -> None:
    match kind:
        case "text":
            root.setdefault("text", Text()).insert(number, "ten chars ")
        case "list":
            root.setdefault("list", []).append({"number": number})
        case "scalar":
            root["scalar"] = number
        case _:
            root[f"day {number}"] = ["a line"]


async def measure_edits(directory: Path) -> None:
    kinds = ["text", "list", "scalar", "new list"]
    async with open_node(directory / "0", host=HOST) as node:
        document = await node.document("edits")
        for number in range(10_000):
            async with document.edit() as root:
                make_edit(root, kinds[number % len(kinds)], number)
        for kind in kinds:
            with measure(f"{kind}, per edit", 100):
                for number in range(10_000, 10_100):
                    async with document.edit() as root:
                        make_edit(root, kind, number)
    async with open_node(directory / "0", host=HOST) as node:
        document = await node.document("edits")
        async with measure_stalls("rolling back a failed edit"):
            with suppress(InterruptedError):
                async with document.edit() as root:
                    root["undone"] = []
                    raise InterruptedError
        async with measure_stalls("pasting a million characters"), document.edit() as root:
            root["text"] += "ten chars " * 100_000


async def measure_records(directory: Path) -> None:
    record = {"title": "A note", "body": Text("Some text"), "tags": ["new"]}
    async with open_node(directory / "1", host=HOST) as node:
        document = await node.document("records")
        for start in range(0, 10_000, 2500):
            with measure(f"records {start} to {start + 2500}, per edit", 2500):
                for number in range(start, start + 2500):
                    async with document.edit() as root:
                        root.setdefault("notes", {})[str(number)] = record
        with measure("reading all records"):
            records = document["notes"]
        async with measure_stalls("importing all records"), (await node.document("import")).edit() as root:
            root["notes"] = records


def measure_trace(directory: Path, path: Path) -> None:
    trace = json.loads(gzip.decompress(path.read_bytes()))
    steps = plan(trace["txns"])
    print(f"{len(trace['txns']):,} transactions in {len(steps) - 2:,} edits")
    with measure("binding"):
        texts = replay_on_binding(steps)
    with measure("nodes"):
        texts += trio.run(replay_on_nodes, directory, steps)
    if set(texts) != {trace["endContent"]}:
        raise SystemExit("The texts differ.")
    print(f"All have the trace's {len(texts[0]):,} characters.")


async def measure_old_versions(directory: Path) -> None:
    async with open_node(directory / "0", host=HOST) as node:
        document = await node.document("report")
        for number in range(10_000):
            async with document.edit() as root:
                if number % 10:
                    root[f"field {number % 50}"] = number
                else:
                    root.setdefault("body", Text()).append(f"line {number} of the report\n")
        version = document.history()[-1].before
        for _ in range(3):
            async with measure_stalls("saving an old version"), document.edit(at=version) as root:
                root["body"] += "mine\n"
        entries = [edit.entry for edit in document.history()[-210:]]
        async with measure_stalls("undoing 210 edits"):
            await document.undo(entries)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trace", type=Path, nargs="?", help="a concurrent editing trace with two authors")
    trace = parser.parse_args().trace
    with TemporaryDirectory() as temporary:
        directory = Path(temporary)
        authority = Authority.create(directory / "authority", "Documents")
        for name in "01":
            authority.enrol(directory / name, name)
        if trace:
            measure_trace(directory, trace)
        else:
            trio.run(measure_edits, directory)
            trio.run(measure_records, directory)
            trio.run(measure_old_versions, directory)


if __name__ == "__main__":
    main()
