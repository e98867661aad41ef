"""Documents work with the manual's program, and with JavaScript's Automerge."""

import ast
import json
import subprocess

import pytest

from mesh.node import Text
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST, run_script, save_programs
from tests.support.library_mesh import Mesh, carry
from tests.support.paths import TREE
from tests.support.prerequisites import unless_system

pytestmark = pytest.mark.full

LOAD_IN_JAVASCRIPT = """
const automerge = require("@automerge/automerge");
const saved = automerge.load(require("node:fs").readFileSync(0));
console.log(JSON.stringify(automerge.change(saved, (root) => automerge.splice(root, ["text"], 0, 0, "JS "))));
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
