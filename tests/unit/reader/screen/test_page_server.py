"""The page server over real connections: authentication, commands and resource bounds."""

import stat
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import trio
from wsproto.events import BytesMessage

from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.limits import SCREEN_COMMAND_BYTES_MAX, SCREEN_UNAUTHENTICATED_MAX, SCREEN_VIEWERS_MAX
from reader.payments.abilities import Abilities
from reader.screen import page_server
from reader.screen.live import LiveScreen
from reader.screen.page_protocol import PageProtocolError, StatePainted, TransitTimer, parse_page_message
from reader.screen.touch_queue import TouchQueue
from tests.support.network.http_clients import Socket, ask
from tests.support.register.checkout import EUR, Counter, World
from tests.support.wording import Headline

BAR = Abilities(frozenset({Role.READER}))


@dataclass
class Bar:
    """A counter, and its page on a port of this machine."""

    counter: Counter
    live: LiveScreen
    endpoint: page_server.LoopbackEndpoint
    ordered: list[str] = field(default_factory=list)
    order: trio.Event = field(default_factory=trio.Event)
    opened: list[trio.SocketStream] = field(default_factory=list)

    async def touched(self, command, origin) -> None:
        self.ordered.append(command)
        self.order.set()

    def remark(self, text: str) -> None:
        self.live.show_rejection(text)

    async def open_page(self, key: str | None = None, *, host: str | None = None, origin: str | None = None) -> Socket:
        """Open the page's WebSocket; the right way unless told otherwise."""
        socket = await Socket.open(
            self.endpoint.port, self.endpoint.key if key is None else key, host=host, origin=origin
        )
        self.opened.append(socket.stream)
        return socket

    async def connect(self) -> trio.SocketStream:
        self.opened.append(await trio.open_tcp_stream("127.0.0.1", self.endpoint.port))
        return self.opened[-1]

    @property
    def host(self) -> dict[str, str]:
        return {"Host": f"127.0.0.1:{self.endpoint.port}"}


@pytest.fixture
async def bar(tmp_path: Path, nursery: trio.Nursery) -> AsyncIterator[Bar]:
    counter = World().counter("Bar A")
    live = LiveScreen(lambda: counter.machine, lambda: EUR, lambda: BAR, lambda: round(trio.current_time() * 1e6))
    bar = Bar(counter, live, await page_server.open_loopback_endpoint(tmp_path, 0))
    touches = TouchQueue(live)
    nursery.start_soon(touches.run, bar.touched)
    nursery.start_soon(page_server.PageServer(live, touches, bar.endpoint).run)
    yield bar
    for stream in bar.opened:
        await trio.aclose_forcefully(stream)
    nursery.cancel_scope.cancel()


async def test_files_of_the_page_come_from_the_package_and_allow_nothing_from_elsewhere(bar):
    for path, words in (("/", b"<!doctype html>"), ("/card.css", b".across"), ("/wire.js", b"WebSocket")):
        status, body = await ask(bar.endpoint.port, "GET", path, bar.host)
        assert status == 200 and words in body
        assert b"http://" not in body.replace(b"http://www.w3.org", b"") and b"https://" not in body, (
            "it needs no network"
        )
        assert bar.endpoint.key.encode() not in body


@pytest.mark.proves("M7")
async def test_page_listens_on_loopback_only_and_its_key_is_for_its_owner(bar, tmp_path):
    assert [listener.socket.getsockname()[0] for listener in bar.endpoint.listeners] == ["127.0.0.1"]
    for name in (page_server.KEY_FILE, page_server.LAUNCH_FILE):
        assert stat.S_IMODE((tmp_path / name).stat().st_mode) == 0o600
    assert bar.endpoint.address in (tmp_path / page_server.LAUNCH_FILE).read_text()


async def test_foreign_host_header_is_rejected(bar):
    for host in ("rebound.example", f"rebound.example:{bar.endpoint.port}", "127.0.0.1", "127.0.0.1:1"):
        assert (await ask(bar.endpoint.port, "GET", "/", {"Host": host}))[0] == 421
        assert (await bar.open_page(host=host)).refused == 421


@pytest.mark.parametrize("origin", ["http://evil.example", "null", "http://127.0.0.1:1", "file://"])
async def test_another_page_in_the_same_browser_cannot_connect_even_with_the_key(bar, origin):
    assert (await bar.open_page(origin=origin)).refused == 403


async def test_another_user_of_this_machine_without_the_key_sees_nothing_and_sells_nothing(bar):
    for key in ("", "guess", bar.endpoint.key[:-1], bar.endpoint.key + "x"):
        stranger = await bar.open_page(key)
        assert await stranger.end() == page_server.WRONG_KEY
    assert bar.ordered == []


@pytest.mark.parametrize(
    ("method", "target", "status"),
    [("POST", "/", 405), ("DELETE", "/live", 405), ("GET", "/etc/passwd", 404), ("GET", "/../page.js", 404)],
)
async def test_nothing_else_is_served(bar, method, target, status):
    assert (await ask(bar.endpoint.port, method, target, {**bar.host, "Content-Length": "5"}, b"hello"))[0] == status


async def test_request_and_message_have_their_bounds(bar):
    assert (await ask(bar.endpoint.port, "GET", "/", {**bar.host, "X-Long": "x" * 20_000}))[0] == 431
    talker = await bar.open_page()
    await talker.say("do 0 " + "x" * SCREEN_COMMAND_BYTES_MAX)
    assert await talker.end() == 1009
    bytes_only = await bar.open_page()
    await bytes_only.send(BytesMessage(b"do 0 sale 6.50"))
    assert await bytes_only.end() == 1009
    assert bar.ordered == []


@pytest.mark.parametrize("sent", [b"\x16\x03\x01 not HTTP\r\n\r\n", b"HEAD / HTTP/1.1\r\nHost: x\r\n\r\n", b""])
async def test_garbage_closes_only_its_own_connection(bar, sent):
    stream = await bar.connect()
    await stream.send_all(sent)
    await stream.send_eof()
    while await stream.receive_some():
        pass
    assert (await (await bar.open_page()).state())["word"] == Headline.READY


async def test_staff_ring_up_an_order_on_the_page_as_if_it_had_been_typed(bar):
    page = await bar.open_page()
    state = await page.state()
    assert state["choices"] == ["sale"]
    await page.say(f"do {state['number']} sale 6.50")
    await bar.order.wait()
    assert bar.ordered == ["sale 6.50"]


async def test_stale_command_is_dropped(bar):
    page = await bar.open_page()
    before = await page.state()
    bar.remark("something happened")
    after = await page.state()
    await page.say(f"do {before['number']} sale 6.50")
    await page.say(f"do {after['number']} cancel")
    await bar.order.wait()
    assert bar.ordered == ["cancel"]


async def test_slow_page_blocks_nobody_and_skips_to_the_current_state(bar):
    slow, quick = await bar.open_page(), await bar.open_page()
    await quick.state()
    for number in range(200):
        bar.remark(f"remark {number}")
        if number % 50 == 0:
            assert (await quick.state())["staff"] == f"Remark {number}."
    assert (await slow.state())["word"] == Headline.READY
    assert (await slow.state())["staff"] == "Remark 199."


async def test_disconnected_page_is_forgotten(bar):
    for _ in range(3 * SCREEN_VIEWERS_MAX):
        gone = await bar.open_page()
        await gone.stream.aclose()
    bar.remark("still here")
    assert (await (await bar.open_page()).state())["staff"] == "Still here."


async def test_one_page_too_many_takes_the_place_of_the_oldest(bar):
    pages = [await bar.open_page() for _ in range(SCREEN_VIEWERS_MAX)]
    for page in pages:
        await page.state()
    newest = await bar.open_page()
    assert (await newest.state())["word"] == Headline.READY
    assert await pages[0].end() == page_server.ANOTHER_VIEWER
    bar.remark("for the rest")
    assert (await pages[1].state())["staff"] == "For the rest."


async def test_crowd_of_silent_connections_does_not_keep_the_page_out(bar):
    crowd = [await bar.connect() for _ in range(4 * SCREEN_UNAUTHENTICATED_MAX)]
    assert (await (await bar.open_page()).state())["word"] == Headline.READY
    for stream in crowd[: 2 * SCREEN_UNAUTHENTICATED_MAX]:
        assert await stream.receive_some() == b"", "those that waited longest were sent away"


async def test_page_reconnects_after_a_restart_with_the_same_key(bar, tmp_path):
    again = await page_server.open_loopback_endpoint(tmp_path, 0)
    assert again.key == bar.endpoint.key
    for listener in again.listeners:
        await listener.aclose()
    with pytest.raises(LocalError, match=rf"port {bar.endpoint.port} .* in use .* --screen PORT"):
        await page_server.open_loopback_endpoint(tmp_path, bar.endpoint.port)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "do",
        "do 1",
        "do x sale",
        "taken",
        "taken -1",
        "painted 1",
        "painted 1 2",
        "painted 1 2 3 4",
        "taken ١",
        "taken " + "9" * 16,
    ],
)
def test_invalid_page_message_is_rejected(text):
    with pytest.raises(PageProtocolError):
        parse_page_message(text)


def test_transit_time_is_excluded_from_paint_time():
    timer = TransitTimer()
    assert parse_page_message("painted 7 300 1000") == StatePainted(7, ago_us=300, sent_us=1_000)
    assert timer.delay_us(1_000, 501_900) == 0, "nothing to compare with yet"
    assert timer.delay_us(2_000, 502_400) == 0
    assert timer.delay_us(3_000, 509_000) == 5_600
    assert timer.delay_us(4_000, 504_400) == 0
