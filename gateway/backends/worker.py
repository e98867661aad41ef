"""Deliver each tap's current value to one backend until the program exits.

Delivery is at least once. The local cursor advances only after the backend acknowledges a batch, and goes back when
the backend's own cursor shows a loss. Each backend has its own task and cannot block another. The retry policy is in
`gateway.backends.delivery`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import count
from typing import Final, Protocol

import trio

from gateway.backends.delivery import (
    RETRY_AFTER_S_MAX,
    BackendResponse,
    DeadLetterSchedule,
    DeliveryPolicy,
    DeliveryStatus,
    DeliveryStep,
)
from gateway.backends.event import BackendEvent
from gateway.backends.ledger_updater import LedgerUpdater
from gateway.backends.local_ledger import OutboxPage
from mesh.limits import UPSTREAM_POLL_S
from mesh.views.config.document import VenueConfig

CONTROL_SAMPLES: Final = 4
"""Queued taps tried as control requests before each pause, besides the last one delivered and the newest."""
_GOLDEN_RATIO: Final = 0.6180339887498949
"""Its multiples, modulo 1, spread evenly over a queue of any length."""
_NOT_CONTACTED: Final = "the backend has not been contacted yet"
_NO_DOCUMENT: Final = "nothing is sent yet: this device has not received the venue document, which names the currency"


class Backend(Protocol):
    """The connection to a backend."""

    keeps_cursor: bool
    """Whether the backend returns and verifies checkpoints."""
    probe_s: float
    """Seconds between empty batches while there is nothing to send."""

    async def deliver(
        self, document: VenueConfig, events: Sequence[BackendEvent], cut: int, clock_s: float, checkpoint: str = ""
    ) -> BackendResponse:
        """Send one batch, signed at `clock_s`, to follow `checkpoint`. Failures are returned, not raised."""
        ...

    async def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class TapsDelivered:
    """A backend has committed what so many taps are worth; `remaining` are still to be told."""

    taps: int
    remaining: int


@dataclass(frozen=True, slots=True)
class TapRefused:
    """A backend refuses one tap, and takes others."""

    event: BackendEvent
    message: str


@dataclass(frozen=True, slots=True)
class BackendUnavailable:
    """A backend takes nothing at the moment, and why."""

    message: str


@dataclass(frozen=True, slots=True)
class BackendRecovered:
    """A backend responds again after a reported failure."""


@dataclass(frozen=True, slots=True)
class BackendRolledBack:
    """A backend may have lost acknowledged taps, which are queued again."""

    remaining: int


@dataclass(frozen=True, slots=True)
class BackendWarning:
    """Delivery continues, but the operator should check something."""

    text: str


BackendNotice = TapsDelivered | TapRefused | BackendUnavailable | BackendRecovered | BackendRolledBack | BackendWarning


class DeliveryWorker:
    """The delivery worker of one backend."""

    def __init__(
        self,
        key: str,
        backend: Backend,
        keeper: LedgerUpdater,
        delivery: DeliveryPolicy,
        notify: Callable[[BackendNotice], None],
    ) -> None:
        """`key` names the backend in the books."""
        self._key = key
        self._backend = backend
        self._keeper = keeper
        self._delivery = delivery
        self._notify = notify
        self.last_error = _NOT_CONTACTED
        """Why the backend is not reached, for people; empty while it is."""
        self.warning = ""
        self.dead_letter_count = 0
        self.delivered_count = 0
        """Taps delivered since the start, including repeats."""
        self._unanswered: OutboxPage | None = None
        self._control: OutboxPage | None = None
        """The last control request, if it succeeded."""
        self._dead_letters = DeadLetterSchedule()
        self._probe_due = float("-inf")
        self._samples = count(1)
        self._wake = trio.Event()

    @property
    def reached(self) -> bool:
        """Whether the backend was working when it was last contacted."""
        return not self.last_error

    async def run(self) -> None:
        """Deliver until cancelled."""
        try:
            if self._backend.keeps_cursor and not await self._checkpoint():
                # Earlier versions kept no checkpoints, so what they delivered cannot be verified.
                await self._keeper.use(lambda books: books.outbox.roll_back(self._key, ""))
            while True:
                self._wake = trio.Event()
                pause_s = await self.run_round()
                self.dead_letter_count = await self._keeper.use(
                    lambda books: books.outbox.count_dead_letters(self._key)
                )
                with trio.move_on_after(pause_s):
                    await self._wake.wait()
        finally:
            await self._backend.close()

    async def remaining(self) -> int:
        """Taps that are still to be told, those that are refused left out."""
        return await self._keeper.use(lambda books: books.outbox.count_queued(self._key))

    async def undelivered(self) -> int:
        """Count everything that the backend lacks: queued taps, dead letters, and money entries not yet posted."""
        unposted = await self._keeper.count_unposted()  # First, so that a tap posted meanwhile is not missed.
        return unposted + await self._keeper.use(lambda books: books.outbox.count_undelivered(self._key))

    async def dead_letter_ids(self) -> list[str]:
        """Return the ids of the taps on the dead-letter list."""
        return [name.hex() for name in await self._keeper.use(lambda books: books.outbox.dead_letter_ids(self._key))]

    async def resend(self) -> None:
        """Everything, from the beginning, and at once."""
        self._unanswered = None
        await self._keeper.use(lambda books: books.outbox.reset_cursors([self._key]))
        self._wake.set()

    async def run_round(self) -> float:
        """Send one batch or a probe, and one dead letter if it is due. Return the seconds until the next round."""
        page, pause_s = await self._next_page(), UPSTREAM_POLL_S
        if page.document is None:
            if await self.remaining():
                self._report_error(_NO_DOCUMENT)
            return pause_s
        if page.events:
            pause_s = await self._deliver(page)
        elif trio.current_time() >= self._probe_due:
            await self._probe(page)
        may_retry = (self.reached or not page.events) and trio.current_time() >= self._dead_letters.due_s
        return 0.0 if may_retry and await self._retry_dead_letter() else pause_s

    async def _next_page(self) -> OutboxPage:
        """What was sent last, the same to the byte, if perhaps only its answer was lost; else what changed since."""
        wanted = self._delivery.batch_size
        if self._unanswered is not None and len(self._unanswered.events) <= wanted:
            return self._unanswered
        return await self._keeper.use(lambda books: books.next_page(self._key, wanted))

    async def _deliver(self, page: OutboxPage) -> float:
        delivery, cut = self._delivery, self._delivery.nonce
        self._unanswered, started_s = page, trio.current_time()
        answer = await self._send(page, cut)
        step = delivery.on_response(len(page.events), answer, trio.current_time() - started_s)
        if step is DeliveryStep.ADVANCE:
            await self._report_delivered(page)
        elif step is DeliveryStep.DEAD_LETTER:
            await self._keeper.use(lambda books: books.add_dead_letter(self._key, page, answer.message))
            self._notify(TapRefused(page.events[0], answer.message))
        elif step is DeliveryStep.CONTROL:
            if answer.kind is DeliveryStatus.TIMED_OUT:
                self._report_error(answer.message)  # Control requests may take as long again.
            delivery.on_control_response(len(page.events), answer, await self._send_control(page) or answer)
        if step is not DeliveryStep.RETRY or cut != delivery.nonce:
            self._unanswered = None
        self._report_error(delivery.last_error)
        return delivery.pause_s

    async def _send_control(self, failed: OutboxPage) -> BackendResponse | None:
        """Send other taps singly until one is accepted. Return the last response, or None if there is no other tap."""
        tried, answer = {failed.events[0].tap} if len(failed.events) == 1 else set(), None
        spread = [next(self._samples) * _GOLDEN_RATIO % 1 for _ in range(CONTROL_SAMPLES)]
        for fraction in (0.0, 1.0, *spread):
            page, self._control = self._control or await self._sample(fraction), None
            if not page.events or page.events[0].tap in tried:
                continue
            tried.add(page.events[0].tap)
            answer = await self._send(page)
            if answer.kind is DeliveryStatus.ACCEPTED:
                self._control = page
            if not answer.may_be_bad_record:
                break
        return answer

    async def _probe(self, empty: OutboxPage) -> None:
        """Check that an idle backend works and has lost nothing."""
        had_failed = self.last_error not in {"", _NOT_CONTACTED}
        answer = await self._send(empty)
        if self._delivery.adopt_clock(answer):
            answer = await self._send(empty)
        if answer.may_be_bad_record and (delivered := await self._sample(0.0)).events:
            answer = await self._send(delivered)  # Some receivers fail on an empty batch.
        if had_failed and self.reached:
            self._notify(BackendRecovered())
        self._report_error(answer.message)
        self._probe_due = trio.current_time() + max(self._backend.probe_s, min(answer.pause_s, RETRY_AFTER_S_MAX))

    async def _retry_dead_letter(self) -> bool:
        """Retry the next dead letter, and return whether it was delivered."""
        schedule = self._dead_letters
        page = await self._keeper.use(lambda books: books.next_dead_letter(self._key, schedule.after))
        started_s = trio.current_time()
        if not page.events:
            schedule.finish_pass(started_s)
            return False
        answer = await self._send(page)
        schedule.record_attempt(page.changes[0].number, answer, started_s, trio.current_time())
        if answer.kind is DeliveryStatus.ACCEPTED:
            await self._report_delivered(page)
        return answer.kind is DeliveryStatus.ACCEPTED

    async def _send(self, page: OutboxPage, cut: int | None = None) -> BackendResponse:
        """Make one request and record an acknowledgement or a loss. Without `cut`, the request's bytes are unique."""
        assert page.document is not None, "nothing is sent before the venue document arrives"
        cut = self._delivery.unique_nonce() if cut is None else cut
        checkpoint = await self._checkpoint() if self._backend.keeps_cursor else ""
        answer = await self._backend.deliver(page.document, page.events, cut, self._delivery.clock_s, checkpoint)
        if answer.kind is DeliveryStatus.ROLLED_BACK:
            self._unanswered = self._control = None
            await self._keeper.use(lambda books: books.outbox.roll_back(self._key, answer.checkpoint))
            self._notify(BackendRolledBack(await self.undelivered()))
        elif answer.kind is DeliveryStatus.ACCEPTED:
            if answer.is_html:
                self._warn_of_html()
            if page.events:
                await self._keeper.use(lambda books: books.mark_delivered(self._key, page, answer.checkpoint))
            self.last_error, self._probe_due = "", trio.current_time() + self._backend.probe_s
        return answer

    async def _checkpoint(self) -> str:
        return await self._keeper.use(lambda books: books.outbox.journal.latest(self._key))

    async def _sample(self, fraction: float) -> OutboxPage:
        return await self._keeper.use(lambda books: books.sample(self._key, fraction))

    async def _report_delivered(self, page: OutboxPage) -> None:
        self.delivered_count += len(page.events)
        self._control = None
        self._notify(TapsDelivered(len(page.events), await self.undelivered()))

    def _warn_of_html(self) -> None:
        if not self.warning:
            self.warning = (
                "the backend responded with a web page (text/html) and a success status, which counts as delivery. "
                "If that was a maintenance or login page, taps are missing there: fix it, then run "
                f"tapmesh gateway resend --dir DIR --since '{datetime.now().astimezone():%Y-%m-%d %H:%M}'"
            )
            self._notify(BackendWarning(self.warning))

    def _report_error(self, trouble: str) -> None:
        """Report a failure once, not at every attempt."""
        if trouble and trouble != self.last_error:
            self.last_error = trouble
            self._notify(BackendUnavailable(trouble))
