"""Windows' CPython under Wine. Only `make test-wine` runs this file, because it needs idle cores."""

import json
import re
import shlex
import signal
import subprocess
import sys
from contextlib import closing, contextmanager, suppress

import httpx2
import pytest
import trio
import yaml

from mesh.node import Authority, open_node
from tests.support.backups import KEY_PATTERN, back_up_in_office, read_key_from_sheet, unpack
from tests.support.deadline import DEADLINE_S
from tests.support.demo import check_case
from tests.support.library import HOST
from tests.support.office import OfficeBrowser
from tests.support.paths import TREE
from tests.support.processes.programs import eventually
from tools.wine import PYTHON, windows_path, wine_environment

pytestmark = pytest.mark.timeout(60 * DEADLINE_S)

MEMBER = """
import asyncio, sys
from mesh.node import open_node

async def main():
    async with open_node("windows", host="127.0.0.1", peers=[("127.0.0.1", int(sys.argv[1]))]) as node:
        await node.wait_synced("linux")
        notes = await node.map("notes")
        await notes.set("windows", notes["linux"] + " received")
        await node.append_many(1000, [event.body[::-1] async for event in node.read() if event.kind == 1000])
        await node.wait_replicated()
        await node.exchange("stick")

asyncio.run(main())
"""
WORKERS = """
import _winapi, itertools, os, subprocess, sys
from mesh.shell.system.workers import Task, run_on_all_cores

if sys.argv[1:] == ["caller"]:
    for _, pid in run_on_all_cores(Task(None, os.getpid, 5000) for _ in itertools.count()):
        if pid != os.getpid():
            print(pid, flush=True)

with subprocess.Popen([sys.executable, __file__, "caller"], stdout=subprocess.PIPE) as caller:
    worker = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, int(caller.stdout.readline()))
    caller.kill()
_winapi.WaitForSingleObject(worker, _winapi.INFINITE)

data = bytes(range(256)) * 4000
results = [result for _, result in run_on_all_cores(Task(None, work, 50_000) for work in [data.upper, os.getpid] * 2)]
assert results[::2] == [data.upper()] * 2 and os.getpid() not in results
"""
OFFICE_PAGES = "/ /backup /cases /closing /devices /lists /payouts /sales /settings /tickets /traders /wristbands"


@contextmanager
def start_python(*arguments, cwd=TREE):
    """Python under Wine does not start if a standard stream is a file, so all are pipes."""
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    options = {"cwd": cwd, "env": wine_environment(), "encoding": "utf-8", "start_new_session": True}
    with subprocess.Popen(["wine", PYTHON, *map(str, arguments)], **pipes, **options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                process.kill()


def run_python(*arguments, cwd=TREE, exit_code=0):
    with start_python(*arguments, cwd=cwd) as process:
        output, errors = process.communicate()
    assert process.returncode == exit_code, output + errors
    return errors if exit_code else output


def tapmesh(*arguments, **options):
    return run_python("-m", "mesh", *arguments, **options)


@pytest.fixture(scope="module", autouse=True)
def _wine_server():
    """Start Wine's services first, or they would inherit a test's pipes. Stopping them ends all its programs."""
    options = {"env": wine_environment(), "stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL}
    subprocess.run(["wineserver", "--persistent"], check=False, **options)
    subprocess.run(["wine", "wineboot"], stderr=subprocess.DEVNULL, check=True, **options)
    yield
    subprocess.run(["wineserver", "--kill"], check=False, **options)


def test_library_tests_pass_with_the_command_of_the_github_workflow(tmp_path):
    workflow = yaml.safe_load((TREE / ".github/workflows/ci.yml").read_text("utf-8"))
    _, *arguments = shlex.split(workflow["jobs"]["library"]["steps"][-1]["run"])
    # Otherwise it would clean up the temporary directories of this run, and of other Linux ones.
    arguments.append(f"--basetemp={windows_path(tmp_path / 'windows')}")
    print(run_python(*arguments).splitlines()[-1])  # noqa: T201


async def test_library_syncs_with_a_linux_peer_by_network_and_by_folder(tmp_path):
    authority = Authority.create(tmp_path / "authority", "Notes")
    for name in ("linux", "windows", "offline"):
        authority.enrol(tmp_path / name, name)
    bodies = [b"%d\r\n\x1a\n" % number for number in range(1000)]

    async def assert_has_replies(node):
        assert (await node.map("notes"))["windows"] == "Żurek received"
        received = [event.body async for event in node.read() if event.kind == 1000]
        assert sorted(received) == sorted([*bodies, *(body[::-1] for body in bodies)])

    async with open_node(tmp_path / "linux", host=HOST) as linux:
        await (await linux.map("notes")).set("linux", "Żurek")
        await linux.append_many(1000, bodies)
        await trio.to_thread.run_sync(lambda: run_python("-c", MEMBER, linux.port, cwd=tmp_path))
    async with open_node(tmp_path / "linux", host=HOST) as linux, open_node(tmp_path / "offline", host=HOST) as offline:
        await offline.exchange(tmp_path / "stick")
        await assert_has_replies(linux)
        await assert_has_replies(offline)


def test_demo_catches_the_clone_and_settles_every_sale(tmp_path):
    figures = json.loads(tapmesh("demo", "--json", "--out", windows_path(tmp_path)))
    assert figures["ok"] and figures["declined_after_proof"]
    assert figures["settled"]["amount_minor"] == figures["greens_minor"] > 0
    assert check_case(tmp_path / "case.cbor", tmp_path / "venue.pem").returncode == 0


def test_playable_festival_sells_settles_serves_its_office_and_stops_on_ctrl_c(tmp_path):
    with start_python("-m", "mesh", "demo", "--play", "--json") as demo:
        ready = json.loads(demo.stdout.readline() or pytest.fail(demo.stderr.read()))
        site, (origin, _, token) = ready["directory"], ready["address"].partition("/#")
        headers = {"origin": origin, "authorization": f"Bearer {token}"}
        with httpx2.Client(base_url=origin, headers=headers, timeout=DEADLINE_S) as page:
            page.post("/control", json=["crowd", True]).raise_for_status()
            eventually(lambda: (page.get("/state").json()["ledger"] or {}).get("sales", "").strip("EUR 0."))
            state = page.get("/state").json()
        assert state["ledger"]["is_balanced"] and not state["stopped"]
        assert json.loads(tapmesh("status", "--dir", rf"{site}\gateway", "--json"))["running"]

        origin, _, token = state["pages"]["Office"].partition("/#")
        with httpx2.Client(base_url=origin, headers={"origin": origin}, timeout=DEADLINE_S) as office:
            office.post("/sign-in", data={"token": token})
            for path in OFFICE_PAGES.split():
                assert 'href="/devices"' in office.get(path).raise_for_status().text, path
        venue = rf"--venue={site}\office"
        key = KEY_PATTERN.search(tapmesh("venue", "recovery-key", venue, cwd=tmp_path))[0]
        tapmesh("venue", "recovery-key", venue, "--confirm", key, cwd=tmp_path)
        tapmesh("venue", "backup", "backup.age", venue, rf"--ledger-dir={site}\ledger", cwd=tmp_path)

        demo.send_signal(signal.SIGINT)
        assert (demo.communicate()[1], demo.returncode) == ("", 0)


def test_office_forms_set_up_an_event_whose_backup_restores_on_linux(tmp_path):
    (site := tmp_path / "Fête d'été 100% #1").mkdir()
    loopback = ("--interface=127.0.0.1", "--no-mdns", "--port=0", "--join-port=0")
    with start_python("-m", "mesh", "office", "--venue=event", *loopback, cwd=site) as office:
        address = (office.stdout.readline() or pytest.fail(office.stderr.read())).split()[-1]
        with closing(OfficeBrowser(address)) as browser:
            browser.submit(browser.get("/"), "/create", name="Żurek", keep_ledger=None, be_register=None)
            (tmp_path / "backup.age").write_bytes(back_up_in_office(browser)[0])
            key = read_key_from_sheet(browser)
            page = browser.get("/lists")
            browser.confirm(browser.submit(page, "/lists/prices", list="product;price\r\nBière;4,50\r\n".encode()))
            assert '"Bière","4.50"' in browser.get("/lists/prices.csv").body.decode()
            slip = browser.submit(browser.get("/devices"), "/devices/add", name="Gate", role="gateway").text
            port, code = re.search(r"ADDRESS:(\d+) .* board setup (\S+)", slip).groups()
            assert "Joined: 'Gate'" in tapmesh("join", code, "--dir=gate", f"--at=127.0.0.1:{port}", cwd=site)

    unpack((tmp_path / "backup.age").read_bytes(), key, tmp_path)
    for command in (["moved"], ["enrol", "Bar", "--role=reader", "--device=bar"]):
        subprocess.run([sys.executable, "-m", "mesh", "venue", *command, "--venue=event"], cwd=tmp_path, check=True)


def test_workers_return_results_and_end_with_a_killed_caller(tmp_path):
    (tmp_path / "script.py").write_text(WORKERS, "utf-8")
    run_python(windows_path(tmp_path / "script.py"))


def test_board_commands_say_that_they_need_linux():
    assert "'tapmesh board' needs Linux" in tapmesh("board", "setup", exit_code=2)


def test_copied_authority_enrols_nobody(tmp_path):
    assert "Żurek" in tapmesh("venue", "init", "event", "--name=Żurek", "--zone=a", "--per-tap-cap=50", cwd=tmp_path)
    subprocess.run(["cp", "-a", "event", "copy"], cwd=tmp_path, check=True)
    enrol = ("venue", "enrol", "Bar", "--role=reader", "--device=bar")
    assert "restored from a backup" in tapmesh(*enrol, "--venue=copy", cwd=tmp_path, exit_code=2)
    tapmesh(*enrol, "--venue=event", cwd=tmp_path)
