"""The queue of requests from all pages, which the reader handles one at a time."""

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from mesh.messages import _
from reader.screen.live import LiveScreen
from reader.screen.origin import Origin
from reader.screen.page_protocol import OutcomeQuery, PageCommand, encode_missed, encode_outcomes

TOUCHES_WAITING_MAX: Final = 32
_REQUESTS_WAITING_MAX: Final = 8 * TOUCHES_WAITING_MAX
"""The extra room is for queries: a page submits no further order until its query is answered."""

type Respond = Callable[[str], None]
"""Sends a message to the page that made a request, without blocking."""


class TouchQueue:
    """A command is checked against the state only when its turn comes.

    Of two screens that touch Pay at once, the second therefore cannot replace the order of the first. Likewise, a query
    is answered after the commands before it have taken effect.
    """

    def __init__(self, live: LiveScreen) -> None:
        self._live = live
        self._send, self._receive = trio.open_memory_channel[tuple[PageCommand | OutcomeQuery, str, Respond]](
            _REQUESTS_WAITING_MAX
        )

    def put(self, request: PageCommand | OutcomeQuery, screen: str, respond: Respond) -> None:
        """Queue a request without blocking, or reject it if the queue is full."""
        limit = _REQUESTS_WAITING_MAX if isinstance(request, OutcomeQuery) else TOUCHES_WAITING_MAX
        if self._send.statistics().current_buffer_used < limit:
            self._send.send_nowait((request, screen, respond))
        else:
            self._live.show_rejection(_("the reader is busy: try again"), screen)

    async def run(self, handle: Callable[[str, Origin], Awaitable[None]]) -> None:
        """Serve until cancelled. `handle` executes a command, and returns once the checkout has processed it."""
        async for request, screen, respond in self._receive:
            if isinstance(request, OutcomeQuery):
                respond(encode_outcomes({order_id: self._live.outcome(order_id) for order_id in request.order_ids}))
            elif request.number == self._live.number_at(screen):
                await handle(request.command, Origin(screen, request.order_id, request.amends))
            else:
                respond(encode_missed(request.number))
