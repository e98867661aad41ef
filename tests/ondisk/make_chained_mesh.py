"""Record chained logs, a map, an outbox and an exchange folder: `python -m tests.ondisk.make_chained_mesh COMMIT`.

The result, `events/COMMIT-library.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
"""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from mesh.node import Authority, open_node

HOST, KIND = "127.0.0.1", 1000


async def confirm(batch):
    await trio.lowlevel.checkpoint()


async def write_mesh():
    """West is revoked. North stops with a batch unconfirmed, and has yet to import South's entries from the folder."""
    authority = Authority.create("authority", "On disk")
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
        await authority.revoke("west", north, keep=[])
        await north.append(KIND, b"unconfirmed")
        await north.exchange("folder")

        async def interrupt(batch):
            scope.cancel()
            await trio.lowlevel.checkpoint()

        with trio.CancelScope() as scope:
            await north.forward("archive", interrupt)
    for run in (1, 2):
        async with open_node("south", host=HOST) as south:
            await south.exchange("folder")
            await south.append(KIND, b"run %d" % run)
            await (await south.map("stock")).set("wine", 6 - run)
            await south.exchange("folder")


if __name__ == "__main__":
    # The recorded version imports this module too, and has no tests.
    from tests.ondisk.make_library_mesh import record

    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary), "make_chained_mesh")
