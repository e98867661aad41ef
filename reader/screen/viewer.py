"""The WebSocket of one open page."""

from collections.abc import Callable
from contextlib import aclosing, suppress
from typing import Final

import trio
from wsproto import WSConnection
from wsproto.events import CloseConnection, Event, Message, Ping, TextMessage
from wsproto.frame_protocol import CloseReason

from mesh import limits
from reader.display.panel_parts import ScreenState
from reader.screen import page_protocol
from reader.screen.live import LiveScreen
from reader.screen.touch_queue import TOUCHES_WAITING_MAX, TouchQueue

_RECEIVE_BYTES: Final = 4096


class Viewer:
    """A connected page. `tablet` is 0 for this machine's browser, and `screen` is the name of the page's screen."""

    def __init__(
        self, stream: trio.abc.Stream, socket: WSConnection, tablet: int, screen: str, translate: Callable[[str], str]
    ) -> None:
        self._stream, self._socket, self.tablet = stream, socket, tablet
        self._screen, self._translate = screen, translate
        self._respond, self._responses = trio.open_memory_channel[str](TOUCHES_WAITING_MAX)
        self._sending = trio.Lock()
        self._received = trio.Event()
        self._awaited = -1
        self._close_requested, self._close_code = trio.Event(), 0
        self._transit = page_protocol.TransitTimer()

    def close(self, code: int) -> None:
        self._close_code = code
        self._close_requested.set()

    async def run(self, live: LiveScreen, touches: TouchQueue) -> None:
        """Serve until the page disconnects, stops acknowledging states or violates the protocol."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._show, live)
            nursery.start_soon(self._send_responses)
            nursery.start_soon(self._close_on_request, nursery.cancel_scope)
            try:
                await self._listen(live, touches)
            finally:
                live.previewers.pop(self._send_preview, None)
            nursery.cancel_scope.cancel()

    async def _show(self, live: LiveScreen) -> None:
        """Send states stop-and-wait, skipping those that expire before the page acknowledges."""
        async with aclosing(live.follow(self._screen, reports_paint=True)) as states:
            async for state in states:
                self._awaited, self._received = state.number, trio.Event()
                with trio.fail_after(limits.SCREEN_SEND_S_MAX):
                    await self._send(TextMessage(page_protocol.encode_state(state, self._translate)))
                    await self._received.wait()

    async def _send_responses(self) -> None:
        async for response in self._responses:
            await self._send(TextMessage(response))

    def _queue_response(self, response: str) -> None:
        with suppress(trio.WouldBlock):  # The page has stopped reading, and asks again when it reconnects.
            self._respond.send_nowait(response)

    def _send_preview(self, state: ScreenState) -> None:
        self._queue_response(page_protocol.encode_preview(state, self._translate))

    async def _close_on_request(self, scope: trio.CancelScope) -> None:
        await self._close_requested.wait()
        with trio.move_on_after(1):
            await self._send(CloseConnection(self._close_code))
        scope.cancel()

    async def _listen(self, live: LiveScreen, touches: TouchQueue) -> None:
        message = ""
        while True:
            for event in self._socket.events():
                match event:
                    case TextMessage(data=text) if len(message) + len(text) <= limits.SCREEN_COMMAND_BYTES_MAX:
                        message += text
                        if event.message_finished:
                            self._on_message(message, live, touches)
                            message = ""
                    case Message():
                        await self._send(CloseConnection(CloseReason.MESSAGE_TOO_BIG))
                        return
                    case Ping():
                        await self._send(event.response())
                    case CloseConnection():
                        await self._send(event.response())
                        return
                    case _:
                        pass
            received = bytes(await self._stream.receive_some(_RECEIVE_BYTES))
            if not received:
                return
            self._socket.receive_data(received)

    def _on_message(self, text: str, live: LiveScreen, touches: TouchQueue) -> None:
        match page_protocol.parse_page_message(text):
            case page_protocol.StateReceived(number=number):
                if number == self._awaited:
                    self._received.set()
            case page_protocol.PreviewsWanted():
                live.previewers[self._send_preview] = self._screen
            case page_protocol.StatePainted(number=number, ago_us=ago_us, sent_us=sent_us):
                live.on_painted(
                    number, ago_us + self._transit.delay_us(sent_us, round(trio.current_time() * 1_000_000))
                )
            case request:
                touches.put(request, self._screen, self._queue_response)

    async def _send(self, event: Event) -> None:
        async with self._sending:
            await self._stream.send_all(self._socket.send(event))
