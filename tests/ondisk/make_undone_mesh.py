"""Record a document's snapshot, versions, `Whole` values and an undo: `python -m tests.ondisk.make_undone_mesh COMMIT`.

The result, `events/COMMIT-undone.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
"""

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from mesh.node import Authority, Text, Whole, open_node
from tests.ondisk.make_library_mesh import HOST, record

DIARY = "Dry. " * 2100
"""It takes enough operations for a snapshot."""


async def read_history(notes):
    """Return each edit's author, time and versions, and the contents after it, as JSON values."""
    edits = []
    for edit in notes.history():
        contents = await notes.as_of(edit.after)
        contents.pop("diary", None)
        edits.append([edit.author, edit.time_ms, edit.before, edit.after, contents])
    return edits


async def write_mesh():
    """North undoes South's edit, and edits an old version. South has a position that nobody has received."""
    authority = Authority.create("authority", "On disk")
    for name in ("north", "south"):
        authority.enrol(name, name)
    async with open_node("north", host=HOST) as north, open_node("south", host=HOST) as south:
        notes = await north.document("notes")
        async with notes.edit() as root:
            root.update(diary=Text(DIARY), report=Text("All dry"), warden="north")
        first_version = notes.version
        for node in (north, south):
            await node.exchange("stick")
        async with (await south.document("notes")).edit() as root:
            root["report"][0:3] = "Not"
            del root["warden"]
        for node in (south, north):
            await node.exchange("stick")
        await notes.undo([edit.entry for edit in notes.history() if edit.author == "south"])
        async with notes.edit(at=first_version) as root:
            root["report"] += " today"
        for node, position in ((north, [47.1, 8.5]), (south, [46.9, 7.4])):
            async with (await node.document("notes")).edit() as root:
                root["position"] = Whole(position)
        await north.exchange("stick")
        recorded = {"version": notes.version, "history": await read_history(notes)}
    await trio.Path("north.json").write_text(json.dumps(recorded, indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary), "make_undone_mesh", "undone")
