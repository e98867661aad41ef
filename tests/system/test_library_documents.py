"""Documents work with the manual's program, with JavaScript's Automerge, and with a released node."""

import ast
import json
import os
import subprocess
import sys

import pytest

from mesh.node import Text, Whole
from mesh.node.documents import snapshot
from tests.support.deadline import DEADLINE_S
from tests.support.documents import add_line, exchange, notes, put
from tests.support.library import HOST, run_script, save_programs
from tests.support.library_mesh import Mesh, carry
from tests.support.paths import TREE
from tests.support.prerequisites import unless_system
from tests.support.releases import releases_since, unpack

pytestmark = pytest.mark.full

LOAD_IN_JAVASCRIPT = """
const automerge = require("@automerge/automerge");
const saved = automerge.load(require("node:fs").readFileSync(0));
console.log(JSON.stringify(automerge.change(saved, (root) => automerge.splice(root, ["text"], 0, 0, "JS "))));
"""
RELEASED_MEMBER = """
import trio
from automerge.core import ROOT, ObjType, ScalarType
from document import edit
from mesh.node import Node, open_node

def create(transaction):
    transaction.splice_text(transaction.put_object(ROOT, "text", ObjType.Text), 0, 0, "rain " * 100)
    transaction.insert(transaction.put_object(ROOT, "lines", ObjType.List), 0, ScalarType.Str, "old")

async def main():
    assert not hasattr(Node, "document")
    async with open_node("b", host="127.0.0.1") as node:
        await node.exchange("first stick")
        assert [event async for event in node.read()] == []
        await edit(node, create)
        await edit(node, lambda transaction: transaction.splice_text(transaction.get(ROOT, "text")[1], 4, 496, "!"))
        await node.exchange("second stick")

trio.run(main)
"""
MEMBER_WITH_DOCUMENTS = """
import sys, trio
from mesh.node import Document, open_node

async def main():
    assert not hasattr(Document, "version")
    async with open_node(sys.argv[1], host="127.0.0.1") as node:
        await node.exchange("stick")
        notes = await node.document("notes")
        async with notes.edit() as root:
            root["body"] += sys.argv[2]
        await node.exchange("stick")
        print((dict(notes), notes.conflicts(), notes.waiting() + notes.rejected()))

trio.run(main)
"""
CONFIRMING_MEMBER = """
import trio
from mesh.node import open_node

async def main():
    async with open_node("b", host="127.0.0.1") as node:
        await node.exchange("stick")
        notes = await node.document("notes")
        async with notes.edit() as root:
            root["patient"]["triage"] = root["patient"]["triage"]
        await node.exchange("stick")
        print((dict(notes), notes.conflicts()))

trio.run(main)
"""


def run(*command, **options):
    return subprocess.check_output(command, timeout=DEADLINE_S, **options)


async def test_saved_document_opens_in_javascript(tmp_path, require_program):
    tools = TREE / "tools/javascript"
    is_installed = (tools / "node_modules/@automerge/automerge").exists()
    unless_system(has=is_installed, lacking="@automerge/automerge is not installed (make javascript-tools)")
    mesh = Mesh(tmp_path, "ab")
    line = {"values": ["plain", 1, 2.5, True, None]}
    async with mesh.open("a") as a, mesh.open("b") as b:
        for node in (a, b):
            document = await node.document("notes")
            async with document.edit() as root:
                root.update(days={"monday": [line]}, text=Text("é😀"))
        await carry(a, b)
    printed = run(require_program("node"), "-e", LOAD_IN_JAVASCRIPT, cwd=tools, input=document.save())
    assert json.loads(printed) == {"days": {"monday": [line, line]}, "text": "JS é😀é😀"}


async def test_release_relays_documents_and_its_recipe_stays_readable(tmp_path):
    release = unpack("24ce76de", tmp_path / "release")
    save_programs("docs/library/automerge.md", tmp_path, release)
    mesh = Mesh(tmp_path)
    async with mesh.open("a") as a:
        async with (await a.document("notes")).edit() as root:
            root["lines"] = ["relayed"]
        await a.exchange(tmp_path / "first stick")
    run(sys.executable, "-c", RELEASED_MEMBER, cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(release)})
    async with mesh.open("b") as upgraded, mesh.open("c") as c:
        await c.exchange(tmp_path / "second stick")
        assert await c.document("notes") == {"lines": ["relayed"]}
        async with (await upgraded.document("document.py")).edit() as root:
            root["lines"].append("new")
        await carry(upgraded, c)
        assert await c.document("document.py") == {"lines": ["old", "new"], "text": "rain!"}


async def test_release_with_documents_reaches_the_same_ones(tmp_path):
    release = unpack("f3c1a74c", tmp_path / "release")
    mesh = Mesh(tmp_path, "ab")

    def append_with_release(member, line):
        command = sys.executable, "-c", MEMBER_WITH_DOCUMENTS, member, line
        return ast.literal_eval(run(*command, cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(release)}, text=True))

    async with mesh.open("a") as a:
        await put(a, body=Text("The gate is open.\n"))
        version = (await notes(a)).version
        await exchange(mesh, a)
        append_with_release("b", "A bull is in field 3.\n")
        await exchange(mesh, a)
        for position in ([47.1, 8.5], [47.2, 8.6]):
            async with (await notes(a)).edit(at=version) as root:
                root["position"] = Whole(position)
                root.setdefault("visits", []).append(position[0])
        async with (await notes(a)).edit(at=version) as root:
            root["body"] = "The gate is shut.\n"
        await put(a, body="")
        await (await notes(a)).undo([(await notes(a)).history()[-1].entry])
        async with (await notes(a)).edit() as root:
            for day in range(snapshot._UNCACHED_CHANGES_MAX):
                root[f"day {day}"] = []
        await exchange(mesh, a)
    assert snapshot.path_of(tmp_path / "a", "notes").exists()
    append_with_release("a", "Downgraded.\n")  # The release leaves the cache behind the logs.
    async with mesh.open("a") as a:
        await add_line(a, "Upgraded again.")
        await exchange(mesh, a)
        released = append_with_release("b", "Goodbye.\n")
        await exchange(mesh, a)
        document = await notes(a)
        assert released == (dict(document), document.conflicts(), [])
        assert document["body"] == "The gate is shut.\nA bull is in field 3.\nDowngraded.\nGoodbye.\n"
        assert sorted(document["visits"]) == [47.1, 47.2]
        assert list(document.conflicts()) == [("position",)]


@pytest.mark.parametrize("commit", releases_since("f3c1a74c"))
async def test_release_agrees_on_a_confirmed_winner_and_an_undo_beside_it(tmp_path, commit):
    environment = os.environ | {"PYTHONPATH": str(unpack(commit, tmp_path / "release"))}
    mesh = Mesh(tmp_path, "abc")
    async with mesh.open("a") as a, mesh.open("c") as c:
        await put(a, patient={"triage": "red"})
        await put(c, patient={"triage": "green"})
        await exchange(mesh, a, c, a)
        run(sys.executable, "-c", CONFIRMING_MEMBER, cwd=tmp_path, env=environment)
        await exchange(mesh, a)
        document = await notes(a)
        expected = dict(document)
        async with document.edit() as root:
            root["patient"]["name"] = "typo"
        assert await document.undo([document.history()[-1].entry]) == {}
        await exchange(mesh, a)
        released = run(sys.executable, "-c", CONFIRMING_MEMBER, cwd=tmp_path, env=environment, text=True)
        assert ast.literal_eval(released) == (expected, {}) == (dict(document), document.conflicts())


def test_manuals_notes_merge_on_two_machines(tmp_path, stack):
    def start(machine, *arguments):
        (tmp_path / machine).mkdir(exist_ok=True)
        return stack.enter_context(run_script(tmp_path / machine, "-u", program, *arguments, stderr=None))

    def finish(script):
        script.process.stdin.close()
        assert script.process.wait() == 0

    save_programs("docs/library/automerge.md", tmp_path)
    program = tmp_path / "notes.py"
    for call, keyword in {'invite("hut"': "host", "sys.argv[1]": "interface", "discover=True": "host"}.items():
        assert program.read_text().count(call) == 1
        program.write_text(program.read_text().replace(call, f"{call}, {keyword}={HOST!r}"))
    interrupted = start("office").process
    assert interrupted.stdout.readline().startswith("Code:")
    interrupted.kill()
    interrupted.wait()
    office = start("office")
    hut = start("hut", office.process.stdout.readline().split()[-1])
    finish(office)
    hut.type("snow")
    finish(hut)
    office = start("office")
    office.type("rain")
    office.expect("{'last': ['office', 'rain'], 'today': ['rain']}")
    for script in (office, start("hut")):
        shown = map(ast.literal_eval, script.process.stdout)
        merged = next(notes for notes in shown if sorted(notes["today"]) == ["rain", "snow"])
        assert merged["last"] in (["office", "rain"], ["hut", "snow"])
