"""Documents work with the manual's program, with JavaScript's Automerge, and with a released node."""

import ast
import json
import os
import subprocess
import sys

import pytest

from mesh.node import Text
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST, run_script, save_programs
from tests.support.library_mesh import Mesh, carry
from tests.support.paths import TREE
from tests.support.prerequisites import unless_system
from tests.support.releases import unpack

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
    office.expect("{'today': ['rain']}")
    for script in (office, start("hut")):
        assert ["rain", "snow"] in (sorted(ast.literal_eval(line)["today"]) for line in script.process.stdout)
