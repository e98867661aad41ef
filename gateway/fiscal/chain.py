"""One system of the fiscal API: what was accepted so far, and the next request. Pure.

Rules:

1. Records go out one at a time, in the order of the register's log. The next one is made when the last is answered.
2. What was made online is the anchor of the next outage: its signature is the first seed, each hash the next seed.
3. An answer that was lost leaves a doubt. The same request is repeated before anything else, so nothing is recorded
   twice; if it was one that is made online, its answer gives the anchor.
4. A transaction whose intention was made online is made online too, however late: only within one outage can it name
   its intention by an index.
5. A replay is as long as the API was told at its first record. An EVENT made online ends it. Sales that came meanwhile
   are the next one: whether they could join the first, nobody says.
6. Times never go back and never lie in the future, whatever the register's clock says. What it said is in the record.
7. A refusal, or a sale that waited for a day, stops this system and no other one.

Store the chain before its request is sent, and again after the answer: then a crash at any moment loses nothing::

    if isinstance(chain.phase, Outage):  # ask for a token; where one comes:
        chain = step(chain, Connected(), declared)
    chain = step(chain, Due(now_ms, register_ms, first, behind, about_id), declared)
    if chain.request is not None:  # store the chain, send the request, read its answer
        chain = step(chain, answer, declared)

A program that starts, and finds a chain that was sending, says :class:`NoAnswer` first.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from gateway.fiscal import request_builder
from gateway.fiscal.phases import (
    TABLE,
    Accepted,
    Buffer,
    Closing,
    Connected,
    Corrected,
    Due,
    Event,
    Live,
    New,
    NoAnswer,
    NotFound,
    NotSent,
    Online,
    Outage,
    Phase,
    Refused,
    Replaying,
    Stopped,
    Why,
)
from gateway.fiscal.records import Declared, FiscalRecord, Step
from gateway.fiscal.state import Chain, How, Intention, OutOfPlace

HOUR_MS: Final = 3_600_000
SALE_WAITS_MS_MAX: Final = 24 * HOUR_MS
"""Without the API a register may sell for so long."""
REPEAT_MS_MAX: Final = 23 * HOUR_MS
"""The API knows a repeat for a day; the last hour is for clocks that differ and for slow answers."""


def step(chain: Chain, event: Event, declared: Declared) -> Chain:
    """The chain after this event, or :class:`OutOfPlace`."""
    allowed = TABLE[type(chain.phase)].get(type(event))
    if allowed is None:
        raise OutOfPlace(f"{type(event).__name__} cannot happen while a system is {type(chain.phase).__name__}")
    after = _after(chain, event, declared)
    assert type(after.phase) in allowed, f"{type(chain.phase)} leads to {type(after.phase)} by {type(event)}"
    return after


def _after(chain: Chain, event: Event, declared: Declared) -> Chain:
    match event:
        case Due():
            return _due(chain, event, declared)
        case Accepted():
            return _accepted(chain, event)
        case Connected():
            assert isinstance(chain.phase, Outage)
            return replace(chain, phase=Replaying(chain.phase.buffer))
        case NoAnswer():
            doubt = None if chain.sending is None else replace(chain.sending, is_in_doubt=True)
            return replace(chain, phase=_offline(chain.phase), sending=doubt)
        case NotSent():
            doubt = chain.sending if chain.sending is not None and chain.sending.is_in_doubt else None
            return replace(chain, phase=_offline(chain.phase), sending=doubt)
        case NotFound():
            return replace(chain, phase=_before(chain, Why.UNKNOWN), sending=None)
        case Refused(message=message):
            return replace(chain, phase=Stopped(Why.REFUSED, chain.phase, message), sending=None)
        case Corrected():
            return replace(chain, phase=_before(chain, Why.REFUSED), attempt=chain.attempt + 1)


def _offline(phase: Phase) -> Phase:
    match phase:
        case Live(last=last):
            return Outage(Buffer(last, last.signature))
        case Replaying(buffer=buffer) | Closing(buffer=buffer):
            return Outage(buffer)
        case New() | Outage() | Stopped():
            return phase


def _before(chain: Chain, why: Why) -> Phase:
    """What a system that stopped goes on with."""
    if not isinstance(chain.phase, Stopped) or chain.phase.why is not why:
        raise OutOfPlace(f"this system did not stop because something was {why.value}")
    return chain.phase.before


# --- What is sent next ------------------------------------------------------------------------------------------


def _due(chain: Chain, due: Due, declared: Declared) -> Chain:
    first, phase = due.first, chain.phase
    if first is not None and _is_too_old(chain, due, first):
        is_known = isinstance(phase, Stopped) and phase.why is Why.TOO_OLD
        return chain if is_known else replace(chain, phase=Stopped(Why.TOO_OLD, phase))
    if chain.sending is not None and not isinstance(phase, Outage | Stopped):
        is_safe = due.now_ms - chain.sending.since_ms < REPEAT_MS_MAX
        return chain if is_safe else replace(chain, phase=Stopped(Why.UNKNOWN, phase))
    match phase:
        case New() | Closing():
            return request_builder.event(chain, due, declared)
        case Live(last=last) if first is not None:
            is_late = due.now_ms - first.sold_ms > declared.settings.late_after_s * 1000
            if is_late and chain.intention is None:
                return replace(chain, phase=Outage(Buffer(last, last.signature)))
            return request_builder.online(chain, due, first, declared)
        case Replaying(buffer=buffer):
            return _next_of_outage(chain, buffer, due, first, declared)
        case _:
            return chain


def _is_too_old(chain: Chain, due: Due, first: FiscalRecord) -> bool:
    """Only where both clocks say so: one that is wrong must not end a system. Else the API is asked, and decides."""
    by_register = due.register_ms - first.time_ms
    return min(by_register, due.now_ms - request_builder.time_of(chain, due, first.time_ms)) >= SALE_WAITS_MS_MAX


def _next_of_outage(chain: Chain, buffer: Buffer, due: Due, first: FiscalRecord | None, declared: Declared) -> Chain:
    if buffer.left == 0 or (first is None and buffer.left is None and buffer.index):
        return request_builder.event(replace(chain, phase=Closing(buffer)), due, declared)
    if first is None or (buffer.left is not None and due.behind + 1 < buffer.left):
        # A short one: all that was lost was an answer. Else the API waits for records that are not here now.
        return chain if buffer.index else replace(chain, phase=Live(buffer.anchor))
    if chain.intention is not None and chain.intention.index is None:
        return request_builder.online(chain, due, first, declared)
    return request_builder.replayed(chain, buffer, due, first, declared)


# --- What was accepted ------------------------------------------------------------------------------------------


def _accepted(chain: Chain, answer: Accepted) -> Chain:
    sent = chain.sending
    if sent is None:
        raise OutOfPlace("an answer came, and nothing was sent")
    phase = _before(chain, Why.UNKNOWN) if isinstance(chain.phase, Stopped) else chain.phase
    online, intention = Online(answer.record_id, answer.signature), chain.intention
    index: int | None = None
    match sent.how, phase:
        case How.REPLAYED, Replaying(buffer=buffer):
            index = buffer.index
            since_ms = buffer.since_ms if index else sent.at_ms
            left = int(sent.request.headers["X-Replay-Remaining"])
            phase = Replaying(Buffer(buffer.anchor, sent.hash, index + 1, since_ms, left))
        case How.ONLINE, Replaying():
            phase = Replaying(Buffer(online, online.signature))
        case _:
            phase = Live(online)
    match sent.place.step:
        case Step.INTENTION:
            intention = Intention(answer.resolved_id or answer.record_id, index)
        case Step.TRANSACTION:
            intention = None
        case Step.EVENT:
            # The outage is over: the transaction of a last intention names it by the id that the server gave it.
            intention = None if intention is None else replace(intention, index=None)
    last = chain.last if sent.place.step is Step.EVENT else sent.place
    return replace(chain, phase=phase, sending=None, intention=intention, last=last, last_ms=sent.at_ms, attempt=0)
