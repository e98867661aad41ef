"""I/O driver for the state machine in `chain.py`: submits one register's sales, one record at a time.

Each request is stored in the outbox before it is sent, and its response afterwards. A request interrupted in between is
retried with the same idempotency key and body. Once that key may have expired, the record is looked up instead.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from gateway.fiscal import phases
from gateway.fiscal.chain import step
from gateway.fiscal.client import Answer, FiscalClient, RequestFailure
from gateway.fiscal.lookup import fetch_remote_records
from gateway.fiscal.outbox import FiscalOutbox, FiscalSystem, ProcessedSale
from gateway.fiscal.pending import SalesQueue, SalesSource, TakeoverState
from gateway.fiscal.protocol import PollRecord, RetryRequest, classify_response, source_key
from gateway.fiscal.receipt import NoVatCode
from gateway.fiscal.records import Declared, NoPriceList, RecordStep
from gateway.fiscal.settings import ResolvedId
from gateway.fiscal.state import Chain, SendMode

IDLE_S: Final = 1.0
"""Polling interval for new sales."""
RETRY_S_MAX: Final = 60.0
SIGNATURE_POLLS_MAX: Final = 30
"""Polls, one per second, for a record that the API has not signed yet. After that the request is retried."""


@dataclass(frozen=True, slots=True)
class AgentContext:
    """Dependencies shared by the agents of all registers."""

    ledger: SalesSource
    sent: dict[bytes, ProcessedSale]
    """Processed sales of all registers, by nonce."""
    outbox: FiscalOutbox
    now_ms: Callable[[], int]
    """Unix time."""
    jitter: Callable[[float, float], float]
    sleep: Callable[[float], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class AgentProgress:
    """A progress notification for one register."""

    register: str
    chain: Chain
    waiting: int
    """Number of queued sales. The ledger may contain more."""
    record: phases.RecordAccepted | None = None
    """The record that the API has just accepted."""
    sale: ProcessedSale | None = None
    """The sale that `record` completes."""
    error: str = ""
    """A message for the operator if submission is blocked."""


class SystemAgent:
    """Submits a register's sales to its system (record chain) at the fiscal API."""

    def __init__(
        self,
        system: FiscalSystem,
        config: Declared,
        client: FiscalClient,
        context: AgentContext,
        on_progress: Callable[[AgentProgress], None],
    ) -> None:
        self.register, self.chain = system.register, system.chain
        self._config, self._client, self._context, self._on_progress = config, client, context, on_progress
        self._queue = SalesQueue(config, system.id, context.ledger, context.sent)
        self._failures = 0
        self._last_error = ""
        # After a restart the outcome of the last request is unknown. A restart is also how the operator signals that
        # the cause of a rejection has been corrected.
        if self.chain.sending is not None:
            self._step(phases.ResponseLost())
        if isinstance(self.chain.phase, phases.Stopped) and self.chain.phase.reason is phases.StopReason.REFUSED:
            self._step(phases.RejectionCorrected())

    @property
    def waiting(self) -> int:
        return len(self._queue)

    async def run_once(self) -> float:
        """Submit at most one record. Return the seconds to wait before the next call."""
        pause_s = await self._advance()
        if pause_s:
            self._context.outbox.flush()
        return pause_s

    async def _advance(self) -> float:
        if isinstance(self.chain.phase, phases.Stopped):
            return await self._handle_stopped(self.chain.phase)
        # Signing in also synchronises with the API's clock. The API rejects records that are dated in its future.
        if (failure := await self._client.sign_in()) is not None:
            return self._back_off(failure.message)
        if isinstance(self.chain.phase, phases.Outage):
            self._step(phases.ApiReachable())
        before = self.chain
        try:
            self._step(self._queue.due(self.chain, self._context.now_ms()))
        except (NoPriceList, NoVatCode) as error:
            self._report_error(str(error))
            return IDLE_S
        if self.chain.request is None:
            if self.chain != before:
                self._context.outbox.save_chain(self.chain)
                self._report_error("")
                return 0.0
            return IDLE_S
        self._context.outbox.save_request(self.chain, self._context.now_ms())
        return await self._send()

    async def _send(self) -> float:
        request = self.chain.request
        assert request is not None
        response = await self._client.request("POST", "/records", request.body, request.headers)
        if isinstance(response, RequestFailure):
            self._apply_response(phases.ResponseLost() if response.may_have_arrived else phases.NotSent(), None)
            return self._back_off(response.message)
        event = await self._await_signature(response)
        if isinstance(event, RetryRequest):
            return self._back_off(response.message)
        self._apply_response(event, response)
        match event:
            case phases.RecordAccepted():
                self._failures = 0
                return 0.0
            case phases.RecordRejected():
                return IDLE_S
            case _:
                return self._back_off(response.message)

    async def _await_signature(
        self, response: Answer
    ) -> phases.RecordAccepted | phases.RecordRejected | phases.ResponseLost | RetryRequest:
        sending = self.chain.sending
        is_replay = sending is not None and sending.mode is SendMode.REPLAYED
        resolved = self._config.settings.resolved_id if is_replay else ResolvedId.ID
        event = classify_response(response.status, response.body, resolved)
        for _ in range(SIGNATURE_POLLS_MAX):
            if not isinstance(event, PollRecord):
                break
            await self._context.sleep(1.0)
            polled = await self._client.get(f"/records/{event.record_id}")
            if isinstance(polled, RequestFailure) or not polled.is_success:
                return phases.ResponseLost()
            event = classify_response(polled.status, polled.body, resolved)
        return phases.ResponseLost() if isinstance(event, PollRecord) else event

    def _apply_response(self, event: phases.Event, response: Answer | None) -> None:
        before = self.chain
        self._step(event)
        sale = None
        sending = before.sending
        if (
            isinstance(event, phases.RecordAccepted)
            and sending is not None
            and sending.source.step is RecordStep.TRANSACTION
        ):
            sale = self._queue.complete_first(event.resolved_id or event.record_id, self._context.now_ms())
        self._context.outbox.queue_response(before, self.chain, response, self._context.now_ms(), sale)
        if not isinstance(event, phases.RecordAccepted) or not self._queue:
            self._context.outbox.flush()  # Persist before reporting an error or an empty queue.
        if isinstance(event, phases.RecordRejected) and response is not None:
            self._report_error(f"the API refuses a record, {response.message}. {_REFUSED}")
        elif isinstance(event, phases.RecordAccepted):
            self._last_error = ""
            self._on_progress(AgentProgress(self.register, self.chain, len(self._queue), event, sale))

    async def _handle_stopped(self, phase: phases.Stopped) -> float:
        if phase.reason is not phases.StopReason.UNKNOWN or self.chain.sending is None:
            self._report_error(
                _TOO_OLD
                if phase.reason is phases.StopReason.TOO_OLD
                else f"the API refused a record: {phase.message}. {_REFUSED}"
            )
            return RETRY_S_MAX
        records = await fetch_remote_records(self._client)
        if isinstance(records, RequestFailure):
            return self._back_off(records.message)
        sent = self.chain.sending
        number = (
            "" if sent.source.step is not RecordStep.TRANSACTION else self._queue.current_document_number(self.chain)
        )
        matches = [
            record
            for record in records
            if record.entry == source_key(sent.source) or (number and record.number == number)
        ]
        self._apply_response(matches[0].acceptance if matches else phases.RecordNotFound(), None)
        return 0.0

    def _back_off(self, message: str) -> float:
        """Report a transient failure and return the retry delay (exponential backoff with jitter)."""
        self._failures += 1
        self._report_error(f"{message}. All sales are stored and will be sent later")
        return min(RETRY_S_MAX, 2.0 ** min(self._failures - 1, 16)) * self._context.jitter(0.5, 1.0)

    def _report_error(self, error: str) -> None:
        """Report `error` unless it repeats the previous one. An empty string clears the error."""
        if error != self._last_error:
            self._last_error = error
            self._on_progress(AgentProgress(self.register, self.chain, len(self._queue), error=error))

    def _step(self, event: phases.Event) -> None:
        self.chain = step(self.chain, event, self._config)

    def take_over(self, takeover: TakeoverState) -> None:
        """Adopt and persist another agent's progress. See :meth:`SalesQueue.take_over`."""
        chain, processed = self._queue.take_over(self.chain, takeover, self._context.now_ms())
        self.chain = chain
        self._context.outbox.save_sales(processed)
        self._context.outbox.save_chain(chain)


_REFUSED: Final = (
    "Only this register's sales are blocked. Correct the cause ('tapmesh fiscal --help'), then restart the agent"
)
_TOO_OLD: Final = (
    "its oldest unsent sale is a day old, so the API no longer accepts it. Run 'tapmesh fiscal reset' with the "
    "register's name to give it a new system and list the unsent sales for the accountant"
)
