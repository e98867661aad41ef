"""One system of the fiscal API: sends its register's sales, one record after the other, and survives what happens.

The row is written before the request and the answer after it. Whatever breaks off between the two is repeated with the
same key and the same bytes; after a day the record is looked for instead. The rules are in `chain.py`.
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
from gateway.fiscal.receipt import NoVatCode
from gateway.fiscal.records import Declared, NoPriceList, RecordStep
from gateway.fiscal.requests import source_key
from gateway.fiscal.responses import PollRecord, RetryRequest, classify_response
from gateway.fiscal.settings import ResolvedId
from gateway.fiscal.state import Chain, SendMode

IDLE_S: Final = 1.0
"""Between two looks for new sales."""
RETRY_S_MAX: Final = 60.0
SIGNATURE_POLLS_MAX: Final = 30
"""A record that is not signed yet is read so often, once a second. Then its request is repeated."""


@dataclass(frozen=True, slots=True)
class AgentContext:
    """What the systems of one agent share."""

    ledger: SalesSource
    sent: dict[bytes, ProcessedSale]
    """By nonce, the sales of all registers that need no more."""
    outbox: FiscalOutbox
    now_ms: Callable[[], int]
    """Time of day, since 1970."""
    jitter: Callable[[float, float], float]
    sleep: Callable[[float], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class AgentProgress:
    """How a register's sales stand now."""

    register: str
    chain: Chain
    waiting: int
    """Sales that the API does not have yet, as far as they were looked at."""
    record: phases.RecordAccepted | None = None
    """The API has taken this one just now."""
    sale: ProcessedSale | None = None
    """With it this sale is declared."""
    error: str = ""
    """Why nothing goes on, for people; empty where it does."""


class SystemAgent:
    """See the module's docstring."""

    def __init__(
        self,
        system: FiscalSystem,
        declared: Declared,
        client: FiscalClient,
        around: AgentContext,
        tell: Callable[[AgentProgress], None],
    ) -> None:
        self.register, self.chain = system.register, system.chain
        self._declared, self._client, self._around, self._tell = declared, client, around, tell
        self._waiting = SalesQueue(declared, system.id, around.ledger, around.sent)
        self._failures = 0
        self._trouble = ""
        # A program that starts does not know what became of its last request. And whoever started it has looked at
        # what the API refused.
        if self.chain.sending is not None:
            self._step(phases.ResponseLost())
        if isinstance(self.chain.phase, phases.Stopped) and self.chain.phase.reason is phases.StopReason.REFUSED:
            self._step(phases.RejectionCorrected())

    @property
    def waiting(self) -> int:
        """Sales that the API does not have yet, as far as they were looked at."""
        return len(self._waiting)

    async def run_once(self) -> float:
        """One request, or less; returns how many seconds to wait then."""
        pause_s = await self._advance()
        if pause_s:
            self._around.outbox.flush()
        return pause_s

    async def _advance(self) -> float:
        if isinstance(self.chain.phase, phases.Stopped):
            return await self._handle_stopped(self.chain.phase)
        # Also for the API's time of day: a record that is made by a wrong clock would lie in its future.
        if (lost := await self._client.sign_in()) is not None:
            return self._back_off(lost.message)
        if isinstance(self.chain.phase, phases.Outage):
            self._step(phases.ApiReachable())
        before = self.chain
        try:
            self._step(self._waiting.due(self.chain, self._around.now_ms()))
        except (NoPriceList, NoVatCode) as error:
            self._report_error(str(error))
            return IDLE_S
        if self.chain.request is None:
            if self.chain != before:
                self._around.outbox.save_chain(self.chain)
                self._report_error("")
                return 0.0
            return IDLE_S
        self._around.outbox.save_request(self.chain, self._around.now_ms())
        return await self._send()

    # -- What is sent ----------------------------------------------------------------------------------------------

    async def _send(self) -> float:
        request = self.chain.request
        assert request is not None
        answer = await self._client.request("POST", "/records", request.body, request.headers)
        if isinstance(answer, RequestFailure):
            self._apply_response(phases.ResponseLost() if answer.may_have_arrived else phases.NotSent(), None)
            return self._back_off(answer.message)
        event = await self._await_signature(answer)
        if isinstance(event, RetryRequest):
            return self._back_off(answer.message)
        self._apply_response(event, answer)
        match event:
            case phases.RecordAccepted():
                self._failures = 0
                return 0.0
            case phases.RecordRejected():
                return IDLE_S
            case _:
                return self._back_off(answer.message)

    async def _await_signature(
        self, answer: Answer
    ) -> phases.RecordAccepted | phases.RecordRejected | phases.ResponseLost | RetryRequest:
        sending = self.chain.sending
        is_replay = sending is not None and sending.mode is SendMode.REPLAYED
        resolved = self._declared.settings.resolved_id if is_replay else ResolvedId.ID
        event = classify_response(answer.status, answer.body, resolved)
        for _ in range(SIGNATURE_POLLS_MAX):
            if not isinstance(event, PollRecord):
                break
            await self._around.sleep(1.0)
            again = await self._client.get(f"/records/{event.record_id}")
            if isinstance(again, RequestFailure) or not again.is_success:
                return phases.ResponseLost()
            event = classify_response(again.status, again.body, resolved)
        return phases.ResponseLost() if isinstance(event, PollRecord) else event

    def _apply_response(self, event: phases.Event, answer: Answer | None) -> None:
        before = self.chain
        self._step(event)
        sale = None
        sending = before.sending
        if (
            isinstance(event, phases.RecordAccepted)
            and sending is not None
            and sending.source.step is RecordStep.TRANSACTION
        ):
            sale = self._waiting.complete_first(event.resolved_id or event.record_id, self._around.now_ms())
        self._around.outbox.queue_response(before, self.chain, answer, self._around.now_ms(), sale)
        if not isinstance(event, phases.RecordAccepted) or not self._waiting:
            self._around.outbox.flush()  # Before people hear that something is wrong, or that all is declared.
        if isinstance(event, phases.RecordRejected) and answer is not None:
            self._report_error(f"the API refuses a record, {answer.message}. {_REFUSED}")
        elif isinstance(event, phases.RecordAccepted):
            self._trouble = ""
            self._tell(AgentProgress(self.register, self.chain, len(self._waiting), event, sale))

    # -- What goes wrong -------------------------------------------------------------------------------------------

    async def _handle_stopped(self, phase: phases.Stopped) -> float:
        if phase.reason is not phases.StopReason.UNKNOWN or self.chain.sending is None:
            self._report_error(
                _TOO_OLD
                if phase.reason is phases.StopReason.TOO_OLD
                else f"the API refused a record: {phase.message}. {_REFUSED}"
            )
            return RETRY_S_MAX
        held = await fetch_remote_records(self._client)
        if isinstance(held, RequestFailure):
            return self._back_off(held.message)
        sent = self.chain.sending
        number = (
            "" if sent.source.step is not RecordStep.TRANSACTION else self._waiting.current_document_number(self.chain)
        )
        mine = [one for one in held if one.entry == source_key(sent.source) or (number and one.number == number)]
        self._apply_response(mine[0].acceptance if mine else phases.RecordNotFound(), None)
        return 0.0

    def _back_off(self, words: str) -> float:
        """How long to wait: longer each time, and not in step with others."""
        self._failures += 1
        self._report_error(f"{words}. Every sale is kept, and sent later")
        return min(RETRY_S_MAX, 2.0 ** min(self._failures - 1, 16)) * self._around.jitter(0.5, 1.0)

    def _report_error(self, trouble: str) -> None:
        """Once, not at every attempt."""
        if trouble != self._trouble:
            self._trouble = trouble
            self._tell(AgentProgress(self.register, self.chain, len(self._waiting), error=trouble))

    def _step(self, event: phases.Event) -> None:
        self.chain = step(self.chain, event, self._declared)

    def take_over(self, other: TakeoverState) -> None:
        """See :meth:`SalesQueue.take_over`."""
        chain, done = self._waiting.take_over(self.chain, other, self._around.now_ms())
        self.chain = chain
        self._around.outbox.save_sales(done)
        self._around.outbox.save_chain(chain)


_REFUSED: Final = (
    "This register's sales wait, and no others. Correct the cause ('tapmesh fiscal --help'), then start the agent again"
)
_TOO_OLD: Final = (
    "its oldest unsent sale is a day old, and the API takes it no more. Run 'tapmesh fiscal reset' with the register's "
    "name: it sells on with a new system, and the accountant gets a list of what was not sent"
)
