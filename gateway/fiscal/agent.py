"""I/O driver for the state machine in `chain.py`: submits one register's sales, one record at a time.

Each request is stored in the outbox before it is sent, and its response afterwards. A request interrupted in between is
retried with the same idempotency key and body. Once that key may have expired, and before a rejection is taken as
final, the agent checks what the API has recorded.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from gateway.fiscal import phases
from gateway.fiscal.chain import is_too_old, step
from gateway.fiscal.client import Answer, FiscalClient, RequestFailure
from gateway.fiscal.lookup import History, await_outcome, fetch_history, fetch_records
from gateway.fiscal.outbox import FiscalOutbox, FiscalSystem, ProcessedSale
from gateway.fiscal.pending import SalesQueue, SalesSource, Worker
from gateway.fiscal.protocol import RetryRequest
from gateway.fiscal.records import Declared, NoPriceList
from gateway.fiscal.resources import ApiError, ApiResource
from gateway.fiscal.settings import ResolvedId
from gateway.fiscal.state import Chain, SendMode
from gateway.fiscal.takeover import LedgerIncomplete
from mesh.core.backoff import backoff_s
from mesh.payments.formats.fiscal_mark import FiscalMark
from mesh.values import replace

IDLE_S: Final = 1.0
"""Polling interval for new sales."""
RETRY_S_MAX: Final = 60.0
_REFUSED: Final = (
    "Only this register's sales are delayed, and the agent keeps trying. Restart it after changing a setting; if the "
    "sales are too old, run 'tapmesh fiscal reset'"
)
_TOO_OLD: Final = (
    "Its oldest unsent sale is a day old. Run 'tapmesh fiscal reset' with the register's name to give it a new system "
    "and list the unsent sales for the accountant"
)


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
    worker: Worker = field(default_factory=Worker)
    """Makes all the blocking calls to `ledger`."""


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
    """The sale or copy that `record` completes, or whose rejection it documents."""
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
        self._queue = SalesQueue(config, system.id, context.ledger, context.sent, context.worker)
        self._failures = 0
        self.last_error = ""
        """Why submission is blocked; empty while it works."""
        if self.chain.sending is not None:
            self._step(phases.ResponseLost())
        if self._stop_reason is phases.StopReason.TOO_OLD:
            self._step(phases.RejectionCorrected())  # One more try costs nothing.

    @property
    def waiting(self) -> int:
        return len(self._queue)

    async def run_once(self) -> float:
        """Submit at most one record. Return the seconds to wait before the next call."""
        pause_s = await self._advance()
        if pause_s:
            self._context.outbox.flush()
        return pause_s

    async def take_over(self, history: History) -> None:
        """Adopt and persist the progress that the API has recorded. See :meth:`SalesQueue.take_over`."""
        self.chain, processed = await self._queue.take_over(history, self._context.now_ms())
        self._context.outbox.save_chain(self.chain, processed)
        last = next((sale for sale in reversed(processed) if not sale.copy), None)
        self._on_progress(AgentProgress(self.register, self.chain, len(self._queue), sale=last))

    async def verify(self, systems: Sequence[ApiResource], acks: Iterable[FiscalMark]) -> float:
        """Adopt whatever another agent has sent. Return 0 on success, or the seconds to wait before trying again."""
        try:
            history = await fetch_history(self._client, self.chain.system, systems, acks)
            records = [record for record in history.records if record.system == self.chain.system]
            if self.chain == Chain(self.chain.system) or await self._queue.is_behind(self.chain, records):
                await self.take_over(history)
        except (ApiError, LedgerIncomplete) as error:
            return self._back_off(str(error))
        return 0.0

    @property
    def _stop_reason(self) -> phases.StopReason | None:
        return self.chain.phase.reason if isinstance(self.chain.phase, phases.Stopped) else None

    async def _advance(self) -> float:
        if self._stop_reason is phases.StopReason.TOO_OLD:
            return RETRY_S_MAX
        # Signing in also synchronises with the API's clock. The API rejects records that are dated in its future.
        if (failure := await self._client.sign_in()) is not None:
            return self._back_off(failure.message)
        if self._stop_reason is phases.StopReason.UNKNOWN:
            if (pause_s := await self._catch_up()) is not None:
                return pause_s
            self._step(phases.RecordNotFound())
        elif self._stop_reason is phases.StopReason.REFUSED:
            self._step(phases.RejectionCorrected())
        if isinstance(self.chain.phase, phases.Outage):
            self._step(phases.ApiReachable())
        before = self.chain
        try:
            due = await self._queue.due(self.chain, self._context.now_ms)
        except (NoPriceList, LedgerIncomplete) as error:
            self._report_error(str(error))
            return IDLE_S
        self._step(due)
        if self.chain.request is None:
            if self.chain != before:
                self._context.outbox.save_chain(self.chain)
                self._report_error("")
                return 0.0
            return IDLE_S
        self._context.outbox.save_request(self.chain, self._context.now_ms())
        return await self._send(due)

    async def _send(self, due: phases.Due) -> float:
        sending = self.chain.sending
        assert sending is not None
        response = await self._client.request("POST", "/records", sending.request.body, sending.request.headers)
        if isinstance(response, RequestFailure):
            self._record_outcome(None, phases.ResponseLost() if response.may_have_arrived else phases.NotSent())
            return self._back_off(response.message)
        resolved = self._config.settings.resolved_id if sending.mode is SendMode.REPLAYED else ResolvedId.ID
        event, response = await await_outcome(self._client, response, resolved)
        match event:
            case phases.RecordAccepted():
                self._on_accepted(event, response)
                return 0.0
            case phases.RecordRejected():
                return await self._on_rejected(event, response, due)
            case phases.ResponseLost():
                self._record_outcome(response, event)
            case RetryRequest():
                pass
        return self._back_off(response.message)

    def _on_accepted(self, accepted: phases.RecordAccepted, response: Answer) -> None:
        before, now_ms, sale = self.chain, self._context.now_ms(), None
        assert before.sending is not None
        self._step(accepted)
        if before.sending.source.step.is_final:
            reason = "" if before.rejection is None else before.rejection.reason
            sale = self._queue.complete_first(
                "" if reason else accepted.resolved_id or accepted.record_id, now_ms, reason
            )
        self._context.outbox.queue_response(before, self.chain, response, now_ms, sale)
        if not self._queue or before.rejection is not None:
            self._context.outbox.flush()  # Persist before reporting an empty queue or a rejection.
        self._failures, self.last_error = 0, ""
        self._on_progress(AgentProgress(self.register, self.chain, len(self._queue), accepted, sale))

    async def _on_rejected(self, rejected: phases.RecordRejected, response: Answer, due: phases.Due) -> float:
        assert self.chain.sending is not None
        is_in_doubt = self.chain.sending.is_in_doubt
        # An earlier attempt, or another agent, may have delivered the record.
        if (is_in_doubt or rejected.stop is None) and (pause_s := await self._catch_up()) is not None:
            return pause_s
        # A stored request may be outdated, and 422 may mean that a lost agent has used the key.
        if is_in_doubt or (response.status == 422 and not self.chain.attempt):
            self._record_outcome(response, phases.RecordNotFound())
            return 0.0
        if response.status == 405 and (mode := await self._suspended_mode()):
            self._record_outcome(response, phases.RecordNotFound(), phases.NotSent())
            return self._back_off(f"its system at the API is {mode}")
        stop = rejected.stop or (phases.StopReason.TOO_OLD if is_too_old(self.chain, due) else None)
        message = f"{rejected.message} (trace {response.trace or 'none'})"
        self._record_outcome(response, replace(rejected, message=message, stop=stop))
        if not isinstance(self.chain.phase, phases.Stopped):
            return 0.0
        advice = _TOO_OLD if stop is phases.StopReason.TOO_OLD else _REFUSED
        return self._back_off(f"the API rejects a record: {self.chain.phase.message}", advice)

    async def _catch_up(self) -> float | None:
        """Adopt records that the API has beyond the chain. Return the pause, or None if there are none."""
        try:
            records = await fetch_records(self._client, self.chain.system)
            if not await self._queue.is_behind(self.chain, records):
                return None
            await self.take_over(History(records))
        except (ApiError, LedgerIncomplete) as error:
            return self._back_off(str(error))
        return 0.0

    async def _suspended_mode(self) -> str:
        """Return the mode of a system that is out of service for now, or an empty string."""
        response = await self._client.get(f"/systems/{self.chain.system}")
        content = response.content if isinstance(response, Answer) else {}
        mode = content.get("mode") if content.get("state") == "COMMISSIONED" else None
        return mode if isinstance(mode, str) and mode != "OPERATIVE" else ""

    def _record_outcome(self, response: Answer | None, *events: phases.Event) -> None:
        """Apply and persist the outcome of a request that was not accepted."""
        before = self.chain
        for event in events:
            self._step(event)
        self._context.outbox.queue_response(before, self.chain, response, self._context.now_ms(), None)
        self._context.outbox.flush()

    def _back_off(self, message: str, advice: str = "All sales are stored and will be sent later") -> float:
        """Report a failure and return the retry delay (exponential backoff with jitter)."""
        self._failures += 1
        self._report_error(f"{message}. {advice}")
        return backoff_s(self._failures - 1, first_s=1.0, longest_s=RETRY_S_MAX) * self._context.jitter(0.5, 1.0)

    def _report_error(self, error: str) -> None:
        """Report `error` unless it repeats the previous one. An empty string clears the error."""
        if error != self.last_error:
            self.last_error = error
            self._on_progress(AgentProgress(self.register, self.chain, len(self._queue), error=error))

    def _step(self, event: phases.Event) -> None:
        self.chain = step(self.chain, event, self._config)
