"""Which computers are told that they may go to sleep."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
import trio
import wakepy

from gateway.settlement.api import app
from mesh.shell.system import sleep


@pytest.mark.parametrize(
    ("display", "has_login_screen", "states", "is_warned"),
    [
        pytest.param("", False, "freeze mem", False, id="server"),
        pytest.param("", True, "", False, id="board with a desktop"),
        pytest.param("", True, None, False, id="container"),
        pytest.param("", True, "freeze mem", True, id="service on a laptop"),
        pytest.param(":0", False, "freeze mem", True, id="graphical session"),
    ],
)
async def test_only_a_computer_that_sleeps_by_itself_is_warned(
    tmp_path, monkeypatch, autojump_clock, display, has_login_screen, states, is_warned
):
    async def refuse(*arguments, **options):
        await trio.lowlevel.checkpoint()

    monkeypatch.setattr(trio.to_thread, "run_sync", refuse)
    monkeypatch.setenv("DISPLAY", display)
    monkeypatch.delenv("WAYLAND_DISPLAY", raising=False)
    monkeypatch.setattr(sleep, "_DISPLAY_MANAGER", tmp_path if has_login_screen else tmp_path / "absent")
    monkeypatch.setattr(sleep, "_SLEEP_STATES", tmp_path / "state")
    if states is not None:
        (tmp_path / "state").write_text(f"{states}\n")

    with trio.move_on_after(60) as silence:
        await sleep.prevent_sleep()

    assert silence.cancelled_caught != is_warned


@pytest.mark.parametrize(("platform", "mode"), [("win32", "presenting"), ("darwin", "running")])
async def test_only_windows_keeps_the_screen_on_and_warns_although_the_request_succeeds(monkeypatch, platform, mode):
    requested, warnings, token = trio.Event(), [], trio.lowlevel.current_trio_token()

    def accept(**options):
        token.run_sync_soon(requested.set)
        return nullcontext(SimpleNamespace(active=True))

    monkeypatch.setattr(wakepy, "keep", SimpleNamespace(**{mode: accept}))
    monkeypatch.setattr(sleep, "sys", SimpleNamespace(platform=platform))
    for name in sleep.LEAVE_SLEEP_ALONE:
        monkeypatch.delenv(name)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(app._keep_awake, app.ServiceEvents(on_may_sleep=warnings.append))
        await requested.wait()
        nursery.cancel_scope.cancel()

    assert ["screen is off or locked" in text for text in warnings] == [True] * (platform == "win32")
