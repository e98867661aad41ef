"""One system of the fiscal API: sends its register's sales, one record after the other, and survives what happens.

The row is written before the request and the answer after it. Whatever breaks off between the two is repeated with the
same key and the same bytes; after a day the record is looked for instead. The rules are in `chain.py`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from gateway.fiscal.chain import step
from gateway.fiscal.client import Answer, Client, Lost
from gateway.fiscal.lookup import held_records
from gateway.fiscal.outbox import Outbox, Sent, System
from gateway.fiscal.pending import Ledger, OtherAgent, WaitingSales
from gateway.fiscal.phases import (
    Accepted,
    Connected,
    Corrected,
    Event,
    NoAnswer,
    NotFound,
    NotSent,
    Outage,
    Refused,
    Stopped,
    Why,
)
from gateway.fiscal.receipt import NoVatCode
from gateway.fiscal.records import Declared, NoPriceList, Step
from gateway.fiscal.requests import name_of
from gateway.fiscal.responses import ReadRecord, SendAgain, read_answer
from gateway.fiscal.settings import ResolvedId
from gateway.fiscal.state import Chain, How

IDLE_S: Final = 1.0
"""Between two looks for new sales."""
RETRY_S_MAX: Final = 60.0
READS_MAX: Final = 30
"""A record that is not signed yet is read so often, once a second. Then its request is repeated."""


@dataclass(frozen=True, slots=True)
class Around:
    """What the systems of one agent share."""

    ledger: Ledger
    sent: dict[bytes, Sent]
    """By nonce, the sales of all registers that need no more."""
    outbox: Outbox
    now_ms: Callable[[], int]
    """Time of day, since 1970."""
    jitter: Callable[[float, float], float]
    sleep: Callable[[float], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class News:
    """How a register's sales stand now."""

    register: str
    chain: Chain
    waiting: int
    """Sales that the API does not have yet, as far as they were looked at."""
    record: Accepted | None = None
    """The API has taken this one just now."""
    sale: Sent | None = None
    """With it this sale is declared."""
    trouble: str = ""
    """Why nothing goes on, for people; empty where it does."""


class SystemAgent:
    """See the module's docstring."""

    def __init__(
        self,
        system: System,
        declared: Declared,
        client: Client,
        around: Around,
        tell: Callable[[News], None],
    ) -> None:
        self.register, self.chain = system.register, system.chain
        self._declared, self._client, self._around, self._tell = declared, client, around, tell
        self._waiting = WaitingSales(declared, system.id, around.ledger, around.sent)
        self._failures = 0
        self._trouble = ""
        # A program that starts does not know what became of its last request. And whoever started it has looked at
        # what the API refused.
        if self.chain.sending is not None:
            self._step(NoAnswer())
        if isinstance(self.chain.phase, Stopped) and self.chain.phase.why is Why.REFUSED:
            self._step(Corrected())

    @property
    def waiting(self) -> int:
        """Sales that the API does not have yet, as far as they were looked at."""
        return len(self._waiting)

    async def round(self) -> float:
        """One request, or less; returns how many seconds to wait then."""
        pause_s = await self._round()
        if pause_s:
            self._around.outbox.flush()
        return pause_s

    async def _round(self) -> float:
        if isinstance(self.chain.phase, Stopped):
            return await self._stopped(self.chain.phase)
        # Also for the API's time of day: a record that is made by a wrong clock would lie in its future.
        if (lost := await self._client.sign_in()) is not None:
            return self._failed(lost.words)
        if isinstance(self.chain.phase, Outage):
            self._step(Connected())
        before = self.chain
        try:
            self._step(self._waiting.due(self.chain, self._around.now_ms()))
        except (NoPriceList, NoVatCode) as error:
            self._say(str(error))
            return IDLE_S
        if self.chain.request is None:
            if self.chain != before:
                self._around.outbox.keep_chain(self.chain)
                self._say("")
                return 0.0
            return IDLE_S
        self._around.outbox.sends(self.chain, self._around.now_ms())
        return await self._send()

    # -- What is sent ----------------------------------------------------------------------------------------------

    async def _send(self) -> float:
        request = self.chain.request
        assert request is not None
        answer = await self._client.ask("POST", "/records", request.body, request.headers)
        if isinstance(answer, Lost):
            self._took(NoAnswer() if answer.may_have_arrived else NotSent(), None)
            return self._failed(answer.words)
        event = await self._read(answer)
        if isinstance(event, SendAgain):
            return self._failed(answer.words)
        self._took(event, answer)
        match event:
            case Accepted():
                self._failures = 0
                return 0.0
            case Refused():
                return IDLE_S
            case _:
                return self._failed(answer.words)

    async def _read(self, answer: Answer) -> Accepted | Refused | NoAnswer | SendAgain:
        sending = self.chain.sending
        is_replay = sending is not None and sending.how is How.REPLAYED
        resolved = self._declared.settings.resolved_id if is_replay else ResolvedId.ID
        event = read_answer(answer.status, answer.body, resolved)
        for _ in range(READS_MAX):
            if not isinstance(event, ReadRecord):
                break
            await self._around.sleep(1.0)
            again = await self._client.get(f"/records/{event.record_id}")
            if isinstance(again, Lost) or not again.is_good:
                return NoAnswer()
            event = read_answer(again.status, again.body, resolved)
        return NoAnswer() if isinstance(event, ReadRecord) else event

    def _took(self, event: Event, answer: Answer | None) -> None:
        before = self.chain
        self._step(event)
        sale = None
        sending = before.sending
        if isinstance(event, Accepted) and sending is not None and sending.place.step is Step.TRANSACTION:
            sale = self._waiting.done(event.resolved_id or event.record_id, self._around.now_ms())
        self._around.outbox.answered(before, self.chain, answer, self._around.now_ms(), sale)
        if not isinstance(event, Accepted) or not self._waiting:
            self._around.outbox.flush()  # Before people hear that something is wrong, or that all is declared.
        if isinstance(event, Refused) and answer is not None:
            self._say(f"the API refuses a record, {answer.words}. {_REFUSED}")
        elif isinstance(event, Accepted):
            self._trouble = ""
            self._tell(News(self.register, self.chain, len(self._waiting), event, sale))

    # -- What goes wrong -------------------------------------------------------------------------------------------

    async def _stopped(self, phase: Stopped) -> float:
        if phase.why is not Why.UNKNOWN or self.chain.sending is None:
            self._say(
                _TOO_OLD if phase.why is Why.TOO_OLD else f"the API refused a record: {phase.message}. {_REFUSED}"
            )
            return RETRY_S_MAX
        held = await held_records(self._client)
        if isinstance(held, Lost):
            return self._failed(held.words)
        sent = self.chain.sending
        number = "" if sent.place.step is not Step.TRANSACTION else self._waiting.number_of(self.chain)
        mine = [one for one in held if one.entry == name_of(sent.place) or (number and one.number == number)]
        self._took(mine[0].answer if mine else NotFound(), None)
        return 0.0

    def _failed(self, words: str) -> float:
        """How long to wait: longer each time, and not in step with others."""
        self._failures += 1
        self._say(f"{words}. Every sale is kept, and sent later")
        return min(RETRY_S_MAX, 2.0 ** min(self._failures - 1, 16)) * self._around.jitter(0.5, 1.0)

    def _say(self, trouble: str) -> None:
        """Once, not at every attempt."""
        if trouble != self._trouble:
            self._trouble = trouble
            self._tell(News(self.register, self.chain, len(self._waiting), trouble=trouble))

    def _step(self, event: Event) -> None:
        self.chain = step(self.chain, event, self._declared)

    def take_over(self, other: OtherAgent) -> None:
        """See :meth:`WaitingSales.follow`."""
        chain, done = self._waiting.follow(self.chain, other, self._around.now_ms())
        self.chain = chain
        self._around.outbox.keep_sales(done)
        self._around.outbox.keep_chain(chain)


_REFUSED: Final = (
    "This register's sales wait, and no others. Correct the cause ('tapmesh fiscal --help'), then start the agent again"
)
_TOO_OLD: Final = (
    "its oldest unsent sale is a day old, and the API takes it no more. Run 'tapmesh fiscal reset' with the register's "
    "name: it sells on with a new system, and the accountant gets a list of what was not sent"
)
