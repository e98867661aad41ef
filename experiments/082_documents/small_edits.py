"""Times small operations on a document with the given number of records, list items and lines of text."""

import asyncio
import os
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import trio

from mesh.node import Authority, Document, Text, open_node

ROUNDS = 5
EDITS = 100
TIMES_MS = defaultdict[str, list[float]](list)


@contextmanager
def timed(name: str, repeats: int = 1) -> Iterator[None]:
    start = time.process_time()
    yield
    TIMES_MS[name].append((time.process_time() - start) * 1000 / repeats)


async def fill(rota: Document, size: int) -> None:
    async with rota.edit() as root:
        root.update(shifts={}, log=[], notes=Text("a line of the handover\n" * size))
    async with rota.edit() as root:
        for number in range(size):
            root["shifts"][f"s{number}"] = {"lead": "x", "hours": number}
            root["log"].append({"who": "x", "at": number})


async def work(rota: Document) -> None:
    version = rota.version
    with timed("edit a field", EDITS):
        for number in range(EDITS):
            async with rota.edit() as root:
                root["shifts"]["s1"]["lead"] = str(number)
    with timed("read a field"):
        assert rota["shifts"]["s1"]["lead"] == str(EDITS - 1)
    async with rota.edit() as root:
        root["notes"].insert(5, "x")
    *_, field, character = rota.history()
    with timed("conflicts()"):
        rota.conflicts()
    with timed("undo a field"):
        await rota.undo([field.entry])
    with timed("undo a character"):
        await rota.undo([character.entry])
    with timed("as_of"):
        await rota.as_of(version)
    with timed("save an outdated form"):
        async with rota.edit(at=version) as root:
            root["shifts"]["s2"]["lead"] = "y"


async def main(size: int) -> None:
    Authority.create("authority", "Rota").enrol("member", "member")
    async with open_node("member", host="127.0.0.1") as node:
        rota = await node.document("rota")
        await fill(rota, size)
        with timed("first read of a field"):
            assert rota["shifts"]["s1"]["lead"] == "x"
        for _ in range(ROUNDS):
            await work(rota)
    for _ in range(ROUNDS):
        async with open_node("member", host="127.0.0.1") as node:
            with timed("reopen"):
                rota = await node.document("rota")
            with timed("first read after reopening"):
                assert rota["shifts"]["s2"]["lead"] == "y"
    for name, times in TIMES_MS.items():
        print(f"{name}: {min(times):.1f} ms")
    for name in ("own.db", "documents.db"):
        print(f"{name}: {Path('member', name).stat().st_size // 1000} kB")  # noqa: ASYNC240


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        if sys.argv[2:] == ["asyncio"]:
            asyncio.run(main(int(sys.argv[1])))
        else:
            trio.run(main, int(sys.argv[1]))
