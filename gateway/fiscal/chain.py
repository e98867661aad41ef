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

A program that starts, and finds a chain that was sending, says :class:`ResponseLost` first.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from gateway.fiscal import phases, request_builder
from gateway.fiscal.records import Declared, FiscalRecord, RecordStep
from gateway.fiscal.state import Chain, Intention, InvalidChainEvent, SendMode

HOUR_MS: Final = 3_600_000
SALE_AGE_MS_MAX: Final = 24 * HOUR_MS
"""Without the API a register may sell for so long."""
RETRY_WINDOW_MS: Final = 23 * HOUR_MS
"""The API knows a repeat for a day; the last hour is for clocks that differ and for slow answers."""


def step(chain: Chain, event: phases.Event, declared: Declared) -> Chain:
    """The chain after this event, or :class:`InvalidChainEvent`."""
    allowed = phases.TRANSITIONS[type(chain.phase)].get(type(event))
    if allowed is None:
        raise InvalidChainEvent(f"{type(event).__name__} cannot happen while a system is {type(chain.phase).__name__}")
    after = _dispatch(chain, event, declared)
    assert type(after.phase) in allowed, f"{type(chain.phase)} leads to {type(after.phase)} by {type(event)}"
    return after


def _dispatch(chain: Chain, event: phases.Event, declared: Declared) -> Chain:
    match event:
        case phases.Due():
            return _on_due(chain, event, declared)
        case phases.RecordAccepted():
            return _on_accepted(chain, event)
        case phases.ApiReachable():
            assert isinstance(chain.phase, phases.Outage)
            return replace(chain, phase=phases.Replaying(chain.phase.buffer))
        case phases.ResponseLost():
            doubt = None if chain.sending is None else replace(chain.sending, is_in_doubt=True)
            return replace(chain, phase=_offline_phase(chain.phase), sending=doubt)
        case phases.NotSent():
            doubt = chain.sending if chain.sending is not None and chain.sending.is_in_doubt else None
            return replace(chain, phase=_offline_phase(chain.phase), sending=doubt)
        case phases.RecordNotFound():
            return replace(chain, phase=_resumed_phase(chain, phases.StopReason.UNKNOWN), sending=None)
        case phases.RecordRejected(message=message):
            return replace(chain, phase=phases.Stopped(phases.StopReason.REFUSED, chain.phase, message), sending=None)
        case phases.RejectionCorrected():
            return replace(chain, phase=_resumed_phase(chain, phases.StopReason.REFUSED), attempt=chain.attempt + 1)


def _offline_phase(phase: phases.Phase) -> phases.Phase:
    match phase:
        case phases.Live(last=last):
            return phases.Outage(phases.Buffer(last, last.signature))
        case phases.Replaying(buffer=buffer) | phases.Closing(buffer=buffer):
            return phases.Outage(buffer)
        case phases.New() | phases.Outage() | phases.Stopped():
            return phase


def _resumed_phase(chain: Chain, why: phases.StopReason) -> phases.Phase:
    """What a system that stopped goes on with."""
    if not isinstance(chain.phase, phases.Stopped) or chain.phase.reason is not why:
        raise InvalidChainEvent(f"this system did not stop because something was {why.value}")
    return chain.phase.previous


# --- What is sent next ------------------------------------------------------------------------------------------


def _on_due(chain: Chain, due: phases.Due, declared: Declared) -> Chain:
    first, phase = due.first, chain.phase
    if first is not None and _is_too_old(chain, due, first):
        is_known = isinstance(phase, phases.Stopped) and phase.reason is phases.StopReason.TOO_OLD
        return chain if is_known else replace(chain, phase=phases.Stopped(phases.StopReason.TOO_OLD, phase))
    if chain.sending is not None and not isinstance(phase, phases.Outage | phases.Stopped):
        is_safe = due.now_ms - chain.sending.since_ms < RETRY_WINDOW_MS
        return chain if is_safe else replace(chain, phase=phases.Stopped(phases.StopReason.UNKNOWN, phase))
    match phase:
        case phases.New() | phases.Closing():
            return request_builder.prepare_event(chain, due, declared)
        case phases.Live(last=last) if first is not None:
            is_late = due.now_ms - first.sold_ms > declared.settings.late_after_s * 1000
            if is_late and chain.intention is None:
                return replace(chain, phase=phases.Outage(phases.Buffer(last, last.signature)))
            return request_builder.prepare_online(chain, due, first, declared)
        case phases.Replaying(buffer=buffer):
            return _continue_replay(chain, buffer, due, first, declared)
        case _:
            return chain


def _is_too_old(chain: Chain, due: phases.Due, first: FiscalRecord) -> bool:
    """Only where both clocks say so: one that is wrong must not end a system. Else the API is asked, and decides."""
    by_register = due.register_ms - first.time_ms
    return min(by_register, due.now_ms - request_builder.clamp_time(chain, due, first.time_ms)) >= SALE_AGE_MS_MAX


def _continue_replay(
    chain: Chain, buffer: phases.Buffer, due: phases.Due, first: FiscalRecord | None, declared: Declared
) -> Chain:
    if buffer.remaining == 0 or (first is None and buffer.remaining is None and buffer.index):
        return request_builder.prepare_event(replace(chain, phase=phases.Closing(buffer)), due, declared)
    if first is None or (buffer.remaining is not None and due.behind + 1 < buffer.remaining):
        # A short one: all that was lost was an answer. Else the API waits for records that are not here now.
        return chain if buffer.index else replace(chain, phase=phases.Live(buffer.anchor))
    if chain.intention is not None and chain.intention.index is None:
        return request_builder.prepare_online(chain, due, first, declared)
    return request_builder.prepare_replay(chain, buffer, due, first, declared)


# --- What was accepted ------------------------------------------------------------------------------------------


def _on_accepted(chain: Chain, answer: phases.RecordAccepted) -> Chain:
    sent = chain.sending
    if sent is None:
        raise InvalidChainEvent("an answer came, and nothing was sent")
    phase = _resumed_phase(chain, phases.StopReason.UNKNOWN) if isinstance(chain.phase, phases.Stopped) else chain.phase
    online, intention = phases.Online(answer.record_id, answer.signature), chain.intention
    index: int | None = None
    match sent.mode, phase:
        case SendMode.REPLAYED, phases.Replaying(buffer=buffer):
            index = buffer.index
            since_ms = buffer.since_ms if index else sent.at_ms
            left = int(sent.request.headers["X-Replay-Remaining"])
            phase = phases.Replaying(phases.Buffer(buffer.anchor, sent.hash, index + 1, since_ms, left))
        case SendMode.ONLINE, phases.Replaying():
            phase = phases.Replaying(phases.Buffer(online, online.signature))
        case _:
            phase = phases.Live(online)
    match sent.source.step:
        case RecordStep.INTENTION:
            intention = Intention(answer.resolved_id or answer.record_id, index)
        case RecordStep.TRANSACTION:
            intention = None
        case RecordStep.EVENT:
            # The outage is over: the transaction of a last intention names it by the id that the server gave it.
            intention = None if intention is None else replace(intention, index=None)
    last = chain.last if sent.source.step is RecordStep.EVENT else sent.source
    return replace(chain, phase=phase, sending=None, intention=intention, last=last, last_ms=sent.at_ms, attempt=0)
