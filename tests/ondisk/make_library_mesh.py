"""Record a mesh of `mesh.node` with a released version: `python -m tests.ondisk.make_library_mesh COMMIT`.

The result, `events/COMMIT-library.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from mesh.node import Authority, Cursor, Entry, open_node
from tests.support.paths import TREE

HOST, KIND = "127.0.0.1", 1000


def describe(event):
    """Return an event as a JSON value."""
    if isinstance(event, Entry):
        return [event.author, event.body.decode(), event.kind, event.log_id.hex(), event.seq, event.time_ms]
    return [event.author, type(event).__name__]


async def read(node, cursor=None):
    return [describe(event) async for event in node.read(cursor)]


async def write_mesh():
    """North saves its cursor halfway. Then West is revoked, and South writes an entry that nobody receives."""
    authority, cursor = Authority.create("authority", "On disk"), Cursor()
    for name in ("north", "south", "west"):
        authority.enrol(name, name)
    async with open_node("north", host=HOST) as north:
        for name in ("south", "west"):
            async with open_node(name, host=HOST, peers=[(HOST, north.port)]) as node:
                await node.append(KIND, b"read")
                await node.wait_replicated()
        await north.append(KIND, b"read")
        await read(north, cursor)
        saved = bytes(cursor).hex()
        await north.append(KIND, b"unread")
        await authority.revoke("west", north)
        recorded = {"cursor": saved, "all": await read(north), "unread": await read(north, cursor)}
    async with open_node("south", host=HOST) as south:
        await south.append(KIND, b"offline")
    await trio.Path("north.json").write_text(json.dumps(recorded, indent=1) + "\n", encoding="utf-8")


def record(commit, scratch, module="make_library_mesh", suffix="library"):
    # The release imports this module too, and lacks what these need.
    from tests.ondisk.make_event import Event, save, unpack  # noqa: PLC0415

    (directory := scratch / "mesh").mkdir()
    path = f"{unpack(commit, scratch / 'source')}{os.pathsep}{TREE}"
    code = f"import trio; from tests.ondisk.{module} import write_mesh; trio.run(write_mesh)"
    subprocess.run([sys.executable, "-c", code], cwd=directory, env=os.environ | {"PYTHONPATH": path}, check=True)
    save(Event(directory), f"{commit}-{suffix}", ())


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary))
