"""Record chained logs, a map, an outbox and an exchange folder: `python -m tests.ondisk.make_chained_mesh COMMIT`.

The result, `events/COMMIT-library.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
"""

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from mesh.node import Authority, Cursor, open_node
from tests.ondisk.make_library_mesh import HOST, KIND, describe, read, record


async def read_member(node):
    """Return the node's events, and the values of its map with their authors and times, as JSON values."""
    stock = await node.map("stock")
    versions = {key: [[one.author, one.time_ms, one.value] for one in stock.versions(key)] for key in stock}
    return {"events": sorted(await read(node)), "stock": versions}


async def write_mesh():
    """West is revoked. North stops with a batch unconfirmed, and has yet to import South's entries from the folder."""
    authority, cursor, recorded = Authority.create("authority", "On disk"), Cursor(), {"confirmed": []}

    async def confirm(batch):
        recorded["confirmed"] += map(describe, batch)
        await trio.lowlevel.checkpoint()

    for name in ("north", "south", "west"):
        authority.enrol(name, name)
    async with open_node("west", host=HOST) as west:
        await west.append(KIND, b"retracted")
        await west.exchange("folder")
    async with open_node("north", host=HOST) as north:
        stock = await north.map("stock")
        for key, value in (("beer", 24), ("beer", 23), ("wine", 6), ("cider", 1)):
            await stock.set(key, value)
        await stock.delete("cider")
        await north.append(KIND, b"confirmed")
        await north.exchange("folder")
        await north.forward("archive", confirm, follow=False)
        await read(north, cursor)
        recorded["cursor"] = bytes(cursor).hex()
        await authority.revoke("west", north, keep=[])
        await north.append(KIND, b"unconfirmed")
        await north.exchange("folder")

        async def interrupt(batch):
            recorded["unconfirmed"] = [describe(event) for event in batch]
            scope.cancel()
            await trio.lowlevel.checkpoint()

        with trio.CancelScope() as scope:
            await north.forward("archive", interrupt)
        recorded["north"] = await read_member(north)
    for run in (1, 2):
        async with open_node("south", host=HOST) as south:
            await south.exchange("folder")
            await south.append(KIND, b"run %d" % run)
            await (await south.map("stock")).set("wine", 6 - run)
            await south.exchange("folder")
            recorded["south"] = await read_member(south)
    await trio.Path("members.json").write_text(json.dumps(recorded, indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary), "make_chained_mesh")
