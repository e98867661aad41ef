"""Pairing and unpairing of tablets."""

import stat
from functools import partial

import httpx2
import pytest
import trio

from mesh.errors import LocalError
from mesh.limits import SCREEN_INVITED_S_MAX, SCREEN_TABLETS_MAX
from mesh.shell.net.network import Endpoint
from reader.payments.abilities import Abilities
from reader.screen import tablets
from reader.screen.live import LiveScreen
from reader.screen.page_protocol import RegisterInfo
from reader.screen.page_server import PageServer, open_loopback_endpoint
from reader.screen.tablets import CERTIFICATE_FILE, TabletEndpoint, open_tablets
from reader.screen.touch_queue import TouchQueue
from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.deadline import DEADLINE_S
from tests.support.register.checkout import EUR, World
from tests.support.wording import Button, Headline

HERE = Endpoint("127.0.0.1", 0)


@pytest.fixture
def invited(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The URLs of all pairing QR codes."""
    urls: list[str] = []
    real = tablets.qr_svg

    def drawn(text: str) -> str:
        urls.append(text)
        return real(text)

    monkeypatch.setattr(tablets, "qr_svg", drawn)
    return urls


class SupervisedBar:
    """The `PageInfo` of a bar without prices, where a supervisor is signed in."""

    def prices(self):
        return (None,)

    def about(self, screen):
        return RegisterInfo("Bar A", 0, True, 0, "Anna", needs_sign_in=False, may=("sale",), takes=())

    def tablet_manager(self, screen):
        return "Anna"


async def test_reader_that_cannot_tell_who_is_signed_in_pairs_nothing(tmp_path, invited, nursery):
    live = LiveScreen(lambda: World().counter("Bar A").machine, lambda: EUR, Abilities, lambda: 0)
    remote, local = TabletEndpoint(tmp_path, [], "192.0.2.7:7481", print), await open_loopback_endpoint(tmp_path, 0)
    nursery.start_soon(PageServer(live, TouchQueue(live), local, None, remote).run)
    origin = f"http://127.0.0.1:{local.port}"
    headers = {"origin": origin, "x-tapmesh-key": local.key}
    post = partial(httpx2.post, f"{origin}/tablets", content="in", headers=headers, trust_env=False, timeout=DEADLINE_S)
    assert "a supervisor must sign in" in (await trio.to_thread.run_sync(post)).text and invited == []


@pytest.mark.full
async def test_tablet_pairs_once_sells_and_is_unpaired(tmp_path, invited, require_program, nursery):
    counter, ordered = World().counter("Bar A"), list[str]()
    live = LiveScreen(lambda: counter.machine, lambda: EUR, Abilities, lambda: round(trio.current_time() * 1e6))
    remote, local = await open_tablets(tmp_path, HERE, "Bar A"), await open_loopback_endpoint(tmp_path, 0)

    async def touched(command, origin):
        ordered.append(command)

    touches = TouchQueue(live)
    nursery.start_soon(touches.run, touched)
    tablet_server = PageServer(live, touches, remote)
    remote.on_unpaired = tablet_server.disconnect_tablet
    nursery.start_soon(tablet_server.run)
    nursery.start_soon(PageServer(live, touches, local, SupervisedBar(), remote).run)

    def work() -> None:
        with Chromium(require_program("chromium"), tmp_path / "profile", "--ignore-certificate-errors") as browser:
            bar = browser.open(local.address)
            Fingers(bar).sees("plain", Headline.READY)
            request = (
                "fetch('/tablets', {method: 'POST', body: WISH, headers: {'x-tapmesh-key': location.hash.slice(1)}})"
            )
            assert "<svg" in bar.run(
                request.replace("WISH", "'in'") + ".then((answer) => answer.json()).then((it) => it.qr)"
            )
            tablet = Fingers(browser.open(invited[0]))
            tablet.sees("plain", Headline.READY)
            assert tablet.page.run("[isSecureContext, location.hash]") == [True, ""], "its screen may stay on"
            tablet.type("5")
            tablet.touch(Button.PAY)
            tablet.page.call("Page.reload")
            tablet.sees("plain", Headline.READY)
            late = Fingers(browser.open(invited[0]), connects=False)
            late.reads("This screen is not connected")
            assert bar.run(request.replace("WISH", "'out 1'") + ".then((answer) => answer.status)") == 200
            tablet.reads("This screen is not connected")

    await trio.to_thread.run_sync(work)
    assert ordered == ["sale 5.00"]
    nursery.cancel_scope.cancel()


async def test_pairing_code_is_single_use_and_expires_and_keys_are_hashed(tmp_path, invited, autojump_clock):
    endpoint = TabletEndpoint(tmp_path, [], "192.0.2.7:7481", print)
    endpoint.invite()
    secret = invited[0].removeprefix("https://192.0.2.7:7481/#")
    await trio.sleep(SCREEN_INVITED_S_MAX + 1)
    assert await endpoint.admit(secret) is None, "too late"
    endpoint.invite()
    secret = invited[1].rpartition("#")[2]
    guest = await endpoint.admit(secret)
    assert guest is not None and await endpoint.admit(secret) is None, "used up"
    key_file = tmp_path / "tablet-1.key"
    assert guest.new_key not in key_file.read_text() and stat.S_IMODE(key_file.stat().st_mode) == 0o600
    again = TabletEndpoint(tmp_path, [], "192.0.2.7:7481", print)
    assert [again.identify(key) for key in (guest.new_key, secret, "")] == [1, None, None]
    await again.unpair(1)
    assert again.identify(guest.new_key) is None and not key_file.exists()


async def test_register_forgets_a_tablet_number_before_it_is_reused_and_when_it_is_unpaired(tmp_path, invited):
    endpoint, forgotten = TabletEndpoint(tmp_path, [], "192.0.2.7:7481", print), []

    async def forget(number):
        forgotten.append((number, (tmp_path / f"tablet-{number}.key").exists()))

    endpoint.forget = forget
    endpoint.invite()
    await endpoint.admit(invited[0].rpartition("#")[2])
    await endpoint.unpair(1)
    assert forgotten == [(1, False), (1, False)]


async def test_pairing_is_bounded_and_needs_a_reachable_address(tmp_path, invited):
    endpoint = TabletEndpoint(tmp_path, [], "192.0.2.7:7481", print)
    for _ in range(SCREEN_TABLETS_MAX):
        endpoint.invite()
        assert await endpoint.admit(invited[-1].rpartition("#")[2]) is not None
    with pytest.raises(LocalError, match="unpair one first"):
        endpoint.invite()
    with pytest.raises(LocalError, match="the address at which tablets reach"):
        await open_tablets(tmp_path, Endpoint("0.0.0.0", 0), "Bar A")
    assert not (tmp_path / CERTIFICATE_FILE).exists()


async def test_pairing_and_unpairing_are_logged_with_the_cashier(tmp_path, invited):
    log = []
    endpoint = TabletEndpoint(tmp_path, [], "192.0.2.7:7481", log.append)
    endpoint.invite("Anna")
    await endpoint.admit(invited[0].rpartition("#")[2])
    await endpoint.unpair(1, "Ben")
    assert log == ["tablet 1 was paired by Anna", "tablet 1 was unpaired by Ben"]
