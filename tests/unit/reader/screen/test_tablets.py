"""Pairing and unpairing of tablets."""

from __future__ import annotations

import stat
from collections.abc import Callable
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from mesh.errors import LocalError
from mesh.limits import SCREEN_INVITED_S_MAX, SCREEN_TABLETS_MAX
from mesh.shell.net.network import Endpoint
from reader.display.panel_parts import Choice
from reader.screen import tablets
from reader.screen.live import LiveScreen
from reader.screen.page_server import PageServer, open_loopback_endpoint
from reader.screen.tablets import CERTIFICATE_FILE, TabletEndpoint, open_tablets
from tests.chromium import Chromium
from tests.counter import EUR, World
from tests.fingers import Fingers

HERE = Endpoint("127.0.0.1", 0)


@pytest.fixture
def invited(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What the QR codes say."""
    said: list[str] = []
    real = tablets.qr_svg

    def drawn(text: str) -> str:
        said.append(text)
        return real(text)

    monkeypatch.setattr(tablets, "qr_svg", drawn)
    return said


@pytest.mark.full
async def test_a_tablet_is_let_in_once_sells_and_is_thrown_out(
    tmp_path: Path, invited: list[str], require_program: Callable[[str], str], nursery: trio.Nursery
) -> None:
    counter, ordered = World().counter("Bar A"), list[str]()
    live = LiveScreen(
        lambda: counter.machine, lambda: EUR, lambda: (Choice.SALE,), lambda: round(trio.current_time() * 1e6)
    )
    let_in, place = await open_tablets(tmp_path, HERE, "Bar A"), await open_loopback_endpoint(tmp_path, 0)
    beyond = PageServer(live, ordered.append, let_in)
    let_in.on_unpaired = beyond.disconnect_tablet
    nursery.start_soon(beyond.run)
    nursery.start_soon(PageServer(live, ordered.append, place, None, let_in).run)

    def work() -> None:
        with Chromium(require_program("chromium"), tmp_path / "profile", "--ignore-certificate-errors") as browser:
            bar = browser.open(place.address)
            Fingers(bar).sees("plain", "READY")
            wish = "fetch('/tablets', {method: 'POST', body: WISH, headers: {'x-tapmesh-key': location.hash.slice(1)}})"
            assert "<svg" in bar.run(
                wish.replace("WISH", "'in'") + ".then((answer) => answer.json()).then((it) => it.qr)"
            )
            tablet = Fingers(browser.open(invited[0]))
            tablet.sees("plain", "READY")
            assert tablet.page.run("[isSecureContext, location.hash]") == [True, ""], "its screen may stay on"
            tablet.type("5")
            tablet.touch("Pay")
            tablet.page.call("Page.reload")
            tablet.sees("plain", "READY")
            late = Fingers(browser.open(invited[0]))
            late.reads("This page may not show this reader")
            assert bar.run(wish.replace("WISH", "'out 1'") + ".then((answer) => answer.status)") == 200
            tablet.reads("This page may not show this reader")

    await trio.to_thread.run_sync(work)
    assert ordered == ["sale 5.00"]
    nursery.cancel_scope.cancel()


async def test_a_code_works_once_and_for_a_few_minutes_and_only_the_digest_of_a_key_is_kept(
    tmp_path: Path, invited: list[str], autojump_clock: MockClock
) -> None:
    some = TabletEndpoint(tmp_path, [], "192.0.2.7:7481")
    some.invite()
    secret = invited[0].removeprefix("https://192.0.2.7:7481/#")
    await trio.sleep(SCREEN_INVITED_S_MAX + 1)
    assert await some.admit(secret) is None, "too late"
    some.invite()
    secret = invited[1].rpartition("#")[2]
    guest = await some.admit(secret)
    assert guest is not None and await some.admit(secret) is None, "used up"
    kept = tmp_path / "tablet-1.key"
    assert guest.new_key not in kept.read_text() and stat.S_IMODE(kept.stat().st_mode) == 0o600
    again = TabletEndpoint(tmp_path, [], "192.0.2.7:7481")
    assert again.accepts(guest.new_key) and not again.accepts(secret) and not again.accepts("")
    again.unpair(1)
    assert not again.accepts(guest.new_key) and not kept.exists()


async def test_there_is_a_bound_and_an_address_that_tablets_can_reach(tmp_path: Path, invited: list[str]) -> None:
    some = TabletEndpoint(tmp_path, [], "192.0.2.7:7481")
    for _ in range(SCREEN_TABLETS_MAX):
        some.invite()
        assert await some.admit(invited[-1].rpartition("#")[2]) is not None
    with pytest.raises(LocalError, match="throw one out first"):
        some.invite()
    with pytest.raises(LocalError, match="the address at which tablets reach"):
        await open_tablets(tmp_path, Endpoint("0.0.0.0", 0), "Bar A")
    assert not (tmp_path / CERTIFICATE_FILE).exists()
