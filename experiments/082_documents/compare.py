"""Compare documents with automerge-repo on files. README.md has the method."""

import argparse
import json
import shutil
import subprocess
import sys
import time
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

import trio
from automerge import core
from long_history import write_history

from mesh.core.kinds import DOCUMENT_KIND
from mesh.node import Authority, open_node
from mesh.node.documents.changes import Change, decode_change
from mesh.node.documents.entries import encode_edit, new_actor
from mesh.node.member import host_of

HERE = Path(__file__).parent
HOST = "127.0.0.1"
PACKAGES = (
    "@automerge/automerge@3.5.0",
    "@automerge/automerge-repo@2.5.6",
    "@automerge/automerge-repo-storage-nodefs@2.5.6",
)
WARM_UP_CHANGES = 1000
INCOMING_CHANGES = 40
BATCH = 500
ROWS = {
    "reopen and read": "reopen and read, ms",
    "first edit": "the first edit after that, ms",
    "edit": "each later edit, ms",
    "receive": f"receive {INCOMING_CHANGES} changes, ms",
    "memory": "memory, MB",
    "start": "start the node or repository, ms",
}


async def store_changes(member: Path, changes: list[Change]) -> None:
    bodies = [body for change in changes for body in encode_edit("compared", [change])]
    async with open_node(member, host=HOST) as node:
        for start in range(0, len(bodies), BATCH):
            await host_of(node).appender.append(DOCUMENT_KIND, bodies[start : start + BATCH])


async def open_first(member: Path, size: int) -> bytes:
    """Open the document once, which writes its snapshot, and export it."""
    async with open_node(member, host=HOST) as node:
        await node.documents()
        start = time.process_time()
        document = await node.document("compared")
        print(f"Opening {size:,} changes without a snapshot took {time.process_time() - start:.1f} s.", flush=True)
        if document.rejected() or document.waiting():
            raise SystemExit("The history is malformed.")
        return document.save()


def write_incoming(history: bytes) -> list[Change]:
    """Make another member's edits, of the same three kinds."""
    document: Any = core.Document.load(history)
    document.set_actor(new_actor("sender"))
    text, items = (document.get(core.ROOT, key)[1] for key in ("text", "list"))
    changes = []
    for number in range(INCOMING_CHANGES):
        with document.transaction() as transaction:
            if number % 3 == 0:
                transaction.splice_text(text, number, 0, "ten chars ")
            elif number % 3 == 1:
                item = transaction.insert_object(items, transaction.length(items), core.ObjType.Map)
                transaction.put(item, "number", core.ScalarType.Int, number)
            else:
                transaction.put(core.ROOT, "scalar", core.ScalarType.Int, number)
        changes.append(decode_change(document.get_last_local_change().raw_bytes))
    return changes


def prepare(scratch: Path, size: int) -> Path:
    """Store the same history on both sides, unless an earlier run has."""
    directory = scratch / str(size)
    if (directory / "url").exists():
        return directory
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    authority = Authority.create(directory / "authority", "Documents")
    for name in ("member", "sender"):
        authority.enrol(directory / name, name)
    trio.run(store_changes, directory / "member", list(write_history(new_actor("member"), size)))
    history = trio.run(open_first, directory / "member", size)
    (directory / "history").write_bytes(history)
    incoming = write_incoming(history)
    (directory / "incoming").write_text(json.dumps([change.raw.hex() for change in incoming]))
    trio.run(store_changes, directory / "sender", incoming)
    subprocess.check_output(["node", scratch / "repo_worker.mjs", "store", directory])
    return directory


def run_worker(command: list[Any], prepared: list[Path]) -> Any:
    with TemporaryDirectory() as temporary:
        copies = [shutil.copytree(source, Path(temporary, str(index))) for index, source in enumerate(prepared)]
        return json.loads(subprocess.check_output([*command, *copies]))


def compare(scratch: Path, size: int, rounds: int) -> None:
    prepared = [prepare(scratch, WARM_UP_CHANGES), prepare(scratch, size)]
    ours = []
    theirs = []
    for _ in range(rounds):
        ours.append(run_worker([sys.executable, HERE / "mesh_worker.py"], prepared))
        theirs.append(run_worker(["node", scratch / "repo_worker.mjs", "measure"], prepared))
    if any(result["contents"] != ours[0]["contents"] for result in ours + theirs):
        raise SystemExit("The documents differ.")
    print(f"\n| At {size:,} changes | `mesh.node` | automerge-repo | Ratio |\n|---|---|---|---|")
    for key, label in ROWS.items():
        our, their = (median(result["figures"][key] for result in side) for side in (ours, theirs))
        print(f"| {label} | {our:,.1f} | {their:,.1f} | {f'{our / their:.2f}' if their > 0 else ''} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--changes", type=int, nargs="+", default=[10_000, 100_000], help="the sizes of the history")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="keep the packages and histories for later runs")
    arguments = parser.parse_args()
    with TemporaryDirectory() as temporary:
        scratch = arguments.keep or Path(temporary)
        if not (scratch / "node_modules").exists():
            install = ["npm", "install", "--prefix", scratch, "--ignore-scripts", "--no-audit", "--no-fund", *PACKAGES]
            subprocess.check_output(install)
        shutil.copy(HERE / "repo_worker.mjs", scratch)
        for size in arguments.changes:
            compare(scratch, size, arguments.rounds)


if __name__ == "__main__":
    main()
