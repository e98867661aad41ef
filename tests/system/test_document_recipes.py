"""The manual's recipes for documents work as printed: a web form, and undoing a thief's edits."""

import asyncio
import os
import re
import subprocess
import sys
from html import unescape
from http import HTTPStatus

import httpx2
import pytest
import trio

from mesh.node import Text, Whole
from tests.support.deadline import DEADLINE_S
from tests.support.documents import exchange, merge, notes, put
from tests.support.library import HOST, run_script, save_programs
from tests.support.library_mesh import Mesh
from tests.support.paths import TREE
from tests.support.processes.programs import free_tcp_ports

pytestmark = pytest.mark.full


def load_form(client):
    page = client.get("/").text
    fields = dict(re.findall(r'name="(\w+)" value="(.*?)"', page))
    fields["body"] = re.search(r"<textarea .*?>\n(.*)</textarea>", page, re.DOTALL)[1].replace("\n", "\r\n")
    return {name: unescape(value) for name, value in fields.items()}


def test_form_keeps_a_colleagues_edit_and_is_saved_once(tmp_path, stack):
    save_programs("docs/library/forms.md", tmp_path)
    mesh = Mesh(tmp_path, ["office", "hut"])
    http_port, mesh_port = free_tcp_ports(2)

    async def edit_at_hut():
        async with mesh.open("hut") as hut:
            await hut.sync((HOST, mesh_port))
            report = await hut.document("report")
            async with report.edit() as root:
                root["body"] += "A bull is in field 3.\n"
                root["tags"] = Whole(["urgent"])
            await hut.sync((HOST, mesh_port))

    command = "-m", "uvicorn", "report:app", f"--host={HOST}", f"--port={http_port}", "--no-access-log"
    server = stack.enter_context(run_script(tmp_path, *command, env=os.environ | {"MESH_PORT": str(mesh_port)}))
    server.expect(f"INFO:     Uvicorn running on http://{HOST}:{http_port} (Press CTRL+C to quit)")
    client = httpx2.Client(base_url=f"http://{HOST}:{http_port}", timeout=DEADLINE_S, trust_env=False)
    stack.enter_context(client)
    client.post("/", data=load_form(client) | {"body": "The <gate> is open.\r\n", "tags": "gates"})
    form = load_form(client)
    asyncio.run(edit_at_hut())
    form["body"] = form["body"].replace("open", "shut")
    for _ in range(2):
        assert client.post("/", data=form).status_code == HTTPStatus.SEE_OTHER
    for refused in ({"body": "Typed after going back."}, {"body": "Typed in a damaged form.", "version": ""}):
        response = client.post("/", data=form | refused)
        assert response.status_code == HTTPStatus.CONFLICT
        assert refused["body"] in response.text
    assert client.post("/", data={"body": ""}).status_code == HTTPStatus.BAD_REQUEST
    saved = load_form(client)
    assert (saved["body"], saved["tags"]) == ("The <gate> is shut.\r\nA bull is in field 3.\r\n", "urgent")
    for tags, form in [(tags, load_form(client)) for tags in ("<yellow>", "red")]:
        client.post("/", data=form | {"tags": tags})
    client.post("/", data=load_form(client))  # An unchanged form resolves nothing.
    shown = load_form(client)["tags"]
    assert {shown, unescape(re.search("<b>(.*)</b>", client.get("/").text)[1])} == {"<yellow>", "red"}
    client.post("/", data=load_form(client) | {"resolve": "on"})
    assert (load_form(client)["tags"], "<b>" in client.get("/").text) == (shown, False)
    for _ in range(105):
        form = load_form(client)
        form["body"] += "x"
        for _ in range(2):
            assert client.post("/", data=form).status_code == HTTPStatus.SEE_OTHER
    assert load_form(client)["body"] == saved["body"] + "x" * 105
    server.process.terminate()
    server.expect("INFO:     Application shutdown complete.")

    async def count_tokens():
        async with mesh.open("office") as office:
            return len((await office.document("report"))["saved"])

    assert asyncio.run(count_tokens()) == 101


async def test_thiefs_wipe_is_undone_and_later_edits_stay(tmp_path):
    save_programs("docs/library/history.md", tmp_path)
    mesh = Mesh(tmp_path, ["office", "hut", "stolen"])
    records = {str(number): {"body": Text(f"Note {number}"), "tags": ["old"]} for number in range(20)}
    async with mesh.open("office") as office, mesh.open("hut") as hut, mesh.open("stolen") as stolen:
        await put(office, notes=records, title="Notes", price=1, owner="office", lines=["a", "b"])
        await merge(office, hut, stolen)
        async with (await notes(hut)).edit() as root:
            root["notes"]["0"]["tags"].append("late")
        await put(stolen, price=2, spam=True)
        async with (await notes(stolen)).edit() as root:
            root["notes"].clear()
            root["lines"].clear()
            del root["title"]
            root.update(price=3, owner="thief")
        await merge(office, stolen)
        async with (await notes(office)).edit() as root:
            root["notes"]["new"] = {"body": "Honest"}
            root["lines"].append("c")
            root.update(owner="hut", title=Text("Where?"))
        await mesh.authority.revoke("stolen", office, keep=[])
        assert list((await notes(office))["notes"]) == ["new"]

    async def run_recipe():
        with trio.fail_after(DEADLINE_S):
            done = await trio.run_process([sys.executable, "undo.py", "office"], cwd=tmp_path, capture_stdout=True)
        return done.stdout.decode().splitlines()

    assert await run_recipe() == ["notes ('title',): not restored, because the key has another value: ['Notes']"]
    async with mesh.open("office") as office, mesh.open("hut") as hut:
        await exchange(mesh, hut, office)
    assert await run_recipe() == ["notes ('notes', '0'): check that nothing is missing; conflicts() has a hidden value"]
    async with mesh.open("office") as office, mesh.open("hut") as hut:
        await exchange(mesh, office, hut)
        document = await notes(hut)
        restored = {"title": "Where?", "price": 1, "lines": ["c", "a", "b"]}
        assert document == restored | {"notes": records | {"new": {"body": "Honest"}}, "owner": "hut"}
        assert isinstance(document["notes"]["0"]["body"], Text)
        assert document.conflicts() == {("notes", "0"): [{"body": "Note 0", "tags": ["old", "late"]}]}


def test_recipes_pass_a_strict_type_check(tmp_path):
    for page in ("automerge", "forms", "history"):
        save_programs(f"docs/library/{page}.md", tmp_path)
    command = sys.executable, "-m", "mypy", "--strict", *tmp_path.glob("*.py")
    done = subprocess.run(command, cwd=TREE, capture_output=True, text=True, timeout=5 * DEADLINE_S, check=False)
    assert "no issues found in 3" in done.stdout, done.stdout
