"""Deliver the events of one outbox, taps or sales, to one backend until the program exits.

Delivery is at least once. The local cursor advances only after the backend acknowledges a batch, and goes back when
the backend's own cursor shows a loss. Each backend has its own task and cannot block another. The retry policy is in
`gateway.backends.delivery`.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import count
from typing import Final, Protocol

import trio

from gateway.backends import notices
from gateway.backends.delivery import BackendResponse, DeadLetterSchedule, DeliveryPolicy, DeliveryStatus, DeliveryStep
from gateway.backends.ledger_updater import LedgerUpdater
from gateway.backends.local_ledger import OutboxPage
from gateway.backends.outbox import BackendOutbox
from gateway.backends.sale_event import AnyEvent, SaleEvent
from gateway.backends.sale_outbox import SaleOutbox
from mesh.limits import UPSTREAM_POLL_S
from mesh.payments.views.config.document import VenueConfig

CONTROL_SAMPLES: Final = 4
"""Queued events tried as control requests before each pause, besides the last one delivered and the newest."""
_GOLDEN_RATIO: Final = 0.6180339887498949
"""Its multiples, modulo 1, spread evenly over a queue of any length."""
_NOT_CONTACTED: Final = "the backend has not been contacted yet"
_NO_DOCUMENT: Final = "delivery is paused until this device receives the venue configuration"


class Backend(Protocol):
    """The connection to a backend."""

    keeps_cursor: bool
    """True if the backend returns and verifies checkpoints."""
    probe_s: float
    """Seconds between empty batches while there is nothing to send."""

    async def deliver(
        self, config: VenueConfig, events: Sequence[AnyEvent], nonce: int, clock_s: float, checkpoint: str = ""
    ) -> BackendResponse:
        """Send one batch, signed at `clock_s`, to follow `checkpoint`. Failures are returned, not raised."""
        ...

    async def close(self) -> None: ...


@dataclass(slots=True)
class SharedEndpoint:
    """The outbox keys of the workers that deliver to one address, and the lock that makes them take turns."""

    keys: tuple[str, ...]
    turn: trio.Lock
    paused_until: float = float("-inf")
    """The end of the pause that the backend asked for. It applies to every request of every worker."""
    _pause: trio.CancelScope = field(default_factory=trio.CancelScope)

    async def wait_out_pause(self) -> None:
        with trio.CancelScope() as self._pause:
            await trio.sleep_until(self.paused_until)

    def end_pause(self) -> None:
        self.paused_until = float("-inf")
        self._pause.cancel()


class DeliveryWorker:
    """The delivery task of one backend. `key` identifies the backend in the outbox."""

    def __init__(
        self,
        key: str,
        backend: Backend,
        updater: LedgerUpdater,
        policy: DeliveryPolicy,
        notify: Callable[[notices.BackendNotice], None],
        endpoint: SharedEndpoint | None = None,
    ) -> None:
        self._key = key
        self._backend = backend
        self._updater = updater
        self._policy = policy
        self._notify = notify
        self._endpoint = endpoint or SharedEndpoint((key,), trio.Lock())
        self.last_error = _NOT_CONTACTED
        """Empty while the backend is reachable."""
        self._html_warning = self._backend_warning = ""
        self._last_failure = ""
        self.dead_letter_count = 0
        self.delivered_count = 0
        """Events delivered since the start, including repeats."""
        self._unacknowledged: OutboxPage | None = None
        self._control: OutboxPage | None = None
        """The last control request, if it succeeded."""
        self._dead_letters = DeadLetterSchedule()
        self._probe_due = float("-inf")
        self._samples = count(1)
        self._wake = trio.Event()

    @property
    def reached(self) -> bool:
        """True if the backend was working when it was last contacted."""
        return not self.last_error

    @property
    def is_down(self) -> bool:
        """True if the last attempt to deliver failed."""
        return self.last_error not in {"", _NOT_CONTACTED}

    @property
    def warning(self) -> str:
        """A problem that does not stop delivery, or ""."""
        return self._html_warning or self._backend_warning

    @property
    def failure(self) -> str:
        """The kind of the last failure, while it holds any event up."""
        return self._last_failure if self.is_down or self.dead_letter_count else ""

    async def run(self) -> None:
        """Deliver until cancelled."""
        try:
            if self._backend.keeps_cursor and not await self._checkpoint():
                # Earlier versions kept no checkpoints, so what they delivered cannot be verified.
                await self._use_outbox(lambda outbox: outbox.roll_back(self._key, ""))
            await self._count_dead_letters()
            while True:
                self._wake = trio.Event()
                pause_s = await self.run_round()
                await self._count_dead_letters()
                with trio.move_on_after(pause_s):
                    await self._wake.wait()
        finally:
            await self._backend.close()

    async def remaining(self) -> int:
        """Count the queued events, excluding dead letters."""
        return await self._use_outbox(lambda outbox: outbox.count_queued(self._key))

    async def undelivered(self) -> int:
        """Count everything that the backend lacks: queued taps and sales, dead letters, and unposted money entries."""
        unposted = await self._updater.count_unposted()  # First, so that a tap posted meanwhile is not missed.
        return unposted + await self._updater.use(
            lambda ledger: sum(ledger.outbox_of(key).count_undelivered(key) for key in self._endpoint.keys)
        )

    async def dead_letter_ids(self) -> list[str]:
        """Return the ids of the taps or sales on the dead-letter list."""
        return [name.hex() for name in await self._use_outbox(lambda outbox: outbox.dead_letter_ids(self._key))]

    async def resend(self) -> None:
        """Rewind the cursor to the beginning and wake the worker."""
        self._unacknowledged = None
        await self._use_outbox(lambda outbox: outbox.reset_cursors([self._key]))
        self.retry_now()

    def retry_now(self) -> None:
        """End every pause, even one that the backend asked for, and begin a pass over the dead letters."""
        self._endpoint.end_pause()
        self._dead_letters = DeadLetterSchedule()
        self._probe_due = float("-inf")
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
        """Return the next queued page. An unacknowledged page is repeated unchanged, to keep its idempotency key."""
        limit = self._policy.batch_size
        if self._unacknowledged is not None and len(self._unacknowledged.events) <= limit:
            return self._unacknowledged
        return await self._updater.use(lambda ledger: ledger.next_page(self._key, limit))

    async def _deliver(self, page: OutboxPage) -> float:
        policy, nonce = self._policy, self._policy.nonce
        self._unacknowledged, started_s = page, trio.current_time()
        response = await self._send(page, nonce)
        step = policy.on_response(len(page.events), response, trio.current_time() - started_s)
        if step is DeliveryStep.ADVANCE:
            await self._report_delivered(page)
        elif step is DeliveryStep.DEAD_LETTER:
            await self._updater.use(lambda ledger: ledger.add_dead_letter(self._key, page, response.message))
            event, error = page.events[0], response.message
            self._notify(
                notices.SaleRefused(event, error) if isinstance(event, SaleEvent) else notices.TapRefused(event, error)
            )
        elif step is DeliveryStep.CONTROL:
            if response.kind is DeliveryStatus.TIMED_OUT:
                self._report_error(response.message)  # Control requests may take as long again.
            policy.on_control_response(len(page.events), response, await self._send_control(page) or response)
        if step is not DeliveryStep.RETRY or nonce != policy.nonce:
            self._unacknowledged = None
        self._report_error(policy.last_error)
        return policy.pause_s

    async def _send_control(self, failed: OutboxPage) -> BackendResponse | None:
        """Send other events singly until one is accepted. Return the last response, or None if there is no other."""
        tried, response = {failed.events[0].key} if len(failed.events) == 1 else set(), None
        spread = [next(self._samples) * _GOLDEN_RATIO % 1 for _ in range(CONTROL_SAMPLES)]
        for fraction in (0.0, 1.0, *spread):
            page, self._control = self._control or await self._sample(fraction), None
            if not page.events or page.events[0].key in tried:
                continue
            tried.add(page.events[0].key)
            response = await self._send(page)
            if response.kind is DeliveryStatus.ACCEPTED:
                self._control = page
            if not response.may_be_bad_record:
                break
        return response

    async def _probe(self, empty: OutboxPage) -> None:
        """Check that an idle backend works and has lost nothing."""
        had_failed = self.is_down
        response = await self._send(empty)
        if self._policy.adopt_clock(response):
            response = await self._send(empty)
        if response.may_be_bad_record and (delivered := await self._sample(0.0)).events:
            response = await self._send(delivered)  # Some receivers fail on an empty batch.
        if had_failed and self.reached:
            self._notify(notices.BackendRecovered())
        self._report_error(response.message)
        self._probe_due = trio.current_time() + max(self._backend.probe_s, response.pause_s)

    async def _retry_dead_letter(self) -> bool:
        """Retry the next dead letter, and return whether it was delivered."""
        schedule = self._dead_letters
        page = await self._updater.use(lambda ledger: ledger.next_dead_letter(self._key, schedule.after))
        started_s = trio.current_time()
        if not page.events:
            schedule.finish_pass(started_s)
            return False
        response = await self._send(page)
        schedule.record_attempt(page.changes[0].number, response, started_s, trio.current_time())
        if response.kind is DeliveryStatus.ACCEPTED:
            await self._report_delivered(page)
        elif response.may_be_bad_record:
            await self._updater.use(lambda ledger: ledger.add_dead_letter(self._key, page, response.message))
        return response.kind is DeliveryStatus.ACCEPTED

    async def _send(self, page: OutboxPage, nonce: int | None = None) -> BackendResponse:
        """Make one request and record an acknowledgement or a loss. The default `nonce` is random."""
        assert page.document is not None, "nothing is sent before the venue configuration arrives"
        nonce = self._policy.unique_nonce() if nonce is None else nonce
        checkpoint = await self._checkpoint() if self._backend.keeps_cursor else ""
        async with self._endpoint.turn:
            await self._endpoint.wait_out_pause()
            response = await self._backend.deliver(page.document, page.events, nonce, self._policy.clock_s, checkpoint)
            if response.pause_s:
                self._endpoint.paused_until = trio.current_time() + response.pause_s
                self._report_error(response.message)
        if response.kind is DeliveryStatus.ROLLED_BACK:
            self._unacknowledged = self._control = None
            await self._use_outbox(lambda outbox: outbox.roll_back(self._key, response.checkpoint))
            notice = notices.BackendBackfilling if response.is_backfill else notices.BackendRolledBack
            self._notify(notice(await self.undelivered()))
        elif response.kind is DeliveryStatus.ACCEPTED:
            if response.is_html:
                self._warn_of_html()
                if page.events:
                    await self._use_outbox(lambda outbox: outbox.record_doubt(self._key, page.changes[0].number))
            if response.warning not in {"", self._backend_warning}:
                self._notify(notices.BackendWarning(response.warning))
            self._backend_warning = response.warning
            if page.events:
                await self._updater.use(lambda ledger: ledger.mark_delivered(self._key, page, response.checkpoint))
            self.last_error, self._probe_due = "", trio.current_time() + self._backend.probe_s
        else:
            self._last_failure = response.failure
        return response

    async def _use_outbox[Result](self, work: Callable[[BackendOutbox | SaleOutbox], Result]) -> Result:
        return await self._updater.use(lambda ledger: work(ledger.outbox_of(self._key)))

    async def _count_dead_letters(self) -> None:
        self.dead_letter_count = await self._use_outbox(lambda outbox: outbox.count_dead_letters(self._key))

    async def _checkpoint(self) -> str:
        return await self._use_outbox(lambda outbox: outbox.journal.latest(self._key))

    async def _sample(self, fraction: float) -> OutboxPage:
        return await self._updater.use(lambda ledger: ledger.sample(self._key, fraction))

    async def _report_delivered(self, page: OutboxPage) -> None:
        self.delivered_count += len(page.events)
        self._control = None
        notice = notices.SalesDelivered if isinstance(page.events[0], SaleEvent) else notices.TapsDelivered
        self._notify(notice(len(page.events), await self.undelivered()))

    def _warn_of_html(self) -> None:
        if not self._html_warning:
            self._html_warning = (
                "the backend responded with a web page and a success status, which counts as delivery. "
                "If that was a maintenance or login page, events are missing there: fix it, then run "
                f"tapmesh gateway resend --dir DIR --since '{datetime.now().astimezone():%Y-%m-%d %H:%M%z}'"
            )
            self._notify(notices.BackendWarning(self._html_warning))

    def _report_error(self, error: str) -> None:
        """Report a failure once, not at every attempt."""
        if error and error != self.last_error:
            self.last_error = error
            self._notify(notices.BackendUnavailable(error))
