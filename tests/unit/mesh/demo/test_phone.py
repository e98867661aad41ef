"""The end of the browser that stands in for a phone."""

import sys

import pytest
import trio

from mesh.demo.phone import browse
from mesh.demo.processes import DemoFailed
from tests.support.deadline import DEADLINE_S

FILES = 300
SAVES_AFTER_EXIT = f"""
import os, signal, socket, sys
profile = next(word for word in sys.argv if word.startswith("--user-data-dir=")).partition("=")[2]
child_end, parent_end = os.pipe()
if os.fork():
    socket.create_connection(("127.0.0.1", int(sys.argv[-1])))
    signal.pause()
os.close(parent_end)
os.read(child_end, 1)
for number in range({FILES}):
    open(os.path.join(profile, str(number)), "w").close()
"""
"""Like Chromium's network service, the child saves its state when the main process has gone."""


def write_program(path, source):
    path.write_text(f"#!{sys.executable}\n{source}")
    path.chmod(0o755)
    return str(path)


async def test_nothing_writes_to_the_profile_after_cancellation(tmp_path):
    program = write_program(tmp_path / "browser", SAVES_AFTER_EXIT)
    (profile := tmp_path / "profile").mkdir()
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with listener, trio.open_nursery() as nursery:
        nursery.start_soon(browse, program, str(listener.socket.getsockname()[1]), profile)
        with trio.fail_after(DEADLINE_S):
            await (await listener.accept()).aclose()
        nursery.cancel_scope.cancel()
    assert len(list(profile.iterdir())) == FILES


async def test_browser_that_does_not_start_shows_its_error(tmp_path):
    program = write_program(tmp_path / "browser", "raise SystemExit('No usable sandbox!')")
    with pytest.raises(DemoFailed, match=r"exited unexpectedly\. No usable sandbox!"):
        await browse(program, "about:blank", tmp_path)
