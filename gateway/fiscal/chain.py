"""Sans-I/O state machine that chooses the next request for one system (a register's record chain at the fiscal API).

Sales are sent *online* as they happen, or *replayed* as a hash chain after an outage.

1. Records are sent one at a time, in log order. The next request is built only after the previous response.
2. The last online record *anchors* the next replay. Its signature seeds the first hash; each hash seeds the next.
3. A request whose response was lost is in doubt, and is retried before anything else so that nothing is recorded twice.
   If it was an online request, its response supplies the anchor.
4. A transaction whose intention was sent online is sent online too, however late, because references by index are valid
   only within one replay.
5. A replay has the length announced with its first record, and ends with an online EVENT. Sales that arrive meanwhile
   form the next replay: the API's documentation does not say whether a replay may grow. If an agent that took over
   has fewer records than were announced, events fill the remaining places.
6. Record times never decrease and are never in the future. The register's own time is sent as a property.
7. An EVENT takes the place of a rejected record, which keeps a replay's length and explains the gap in the journal.
   If the API rejects that too, the record was not at fault: this system stops, and its sale stays queued.

For crash safety, persist the chain before sending its request and again after the response::

    if isinstance(chain.phase, Outage):  # once signing in succeeds
        chain = step(chain, ApiReachable(), config)
    chain = step(chain, Due(now_ms, register_ms, first, behind, original_id), config)
    if chain.request is not None:  # persist, send, classify the response
        chain = step(chain, response, config)

After a restart with a request in flight, apply :class:`ResponseLost` first.
"""

from typing import Final

from gateway.fiscal import phases, request_builder
from gateway.fiscal.records import Declared, FiscalRecord, RecordStep
from gateway.fiscal.state import Chain, Intention, InvalidChainEvent, Rejection, SendMode
from mesh.values import replace

HOUR_MS: Final = 3_600_000
SALE_AGE_MS_MAX: Final = 24 * HOUR_MS
"""The longest that a register may sell without reaching the API."""
RETRY_WINDOW_MS: Final = 23 * HOUR_MS
"""Idempotency keys expire after a day. One hour is reserved for clock skew and slow responses."""


def step(chain: Chain, event: phases.Event, config: Declared) -> Chain:
    """Return the chain after `event`, or raise :class:`InvalidChainEvent`."""
    allowed = phases.TRANSITIONS[type(chain.phase)].get(type(event))
    if allowed is None:
        raise InvalidChainEvent(f"{type(event).__name__} cannot happen while a system is {type(chain.phase).__name__}")
    after = _dispatch(chain, event, config)
    assert type(after.phase) in allowed, f"{type(chain.phase)} leads to {type(after.phase)} by {type(event)}"
    return after


def _dispatch(chain: Chain, event: phases.Event, config: Declared) -> Chain:
    match event:
        case phases.Due():
            return _on_due(chain, event, config)
        case phases.RecordAccepted():
            return _on_accepted(chain, event)
        case phases.ApiReachable():
            assert isinstance(chain.phase, phases.Outage)
            return replace(chain, phase=phases.Replaying(chain.phase.buffer))
        case phases.ResponseLost():
            in_doubt = None if chain.sending is None else replace(chain.sending, is_in_doubt=True)
            return replace(chain, phase=_offline_phase(chain.phase), sending=in_doubt)
        case phases.NotSent():
            in_doubt = chain.sending if chain.sending is not None and chain.sending.is_in_doubt else None
            return replace(chain, phase=_offline_phase(chain.phase), sending=in_doubt)
        case phases.RecordNotFound():
            return _abandon_request(replace(chain, phase=_active_phase(chain.phase)))
        case phases.RecordRejected():
            return _on_rejected(chain, event)
        case phases.RejectionCorrected():
            return replace(chain, phase=_active_phase(chain.phase), attempt=chain.attempt + 1)


def _offline_phase(phase: phases.Phase) -> phases.Phase:
    match phase:
        case phases.Live(last=last):
            return phases.Outage(phases.Buffer(last, last.signature))
        case phases.Replaying(buffer=buffer) | phases.Closing(buffer=buffer):
            return phases.Outage(buffer)
        case phases.New() | phases.Outage() | phases.Stopped():
            return phase


def _active_phase(phase: phases.Phase) -> phases.Phase:
    return phase.previous if isinstance(phase, phases.Stopped) else phase


def _abandon_request(chain: Chain) -> Chain:
    """Drop the request in flight. Its time selects the next key, which no other agent can have used."""
    if chain.sending is None:
        raise InvalidChainEvent("no request is in flight")
    return replace(chain, sending=None, attempt=max(chain.attempt + 1, chain.sending.since_ms))


def _on_rejected(chain: Chain, rejected: phases.RecordRejected) -> Chain:
    sent, chain = chain.sending, _abandon_request(chain)
    assert sent is not None
    message = rejected.message
    if sent.source.step is not RecordStep.EVENT and rejected.stop is None:
        if chain.rejection is None:
            return replace(chain, rejection=Rejection(sent.source, message))
        message = f"{chain.rejection.reason}, and then the event in its place: {message}"
    # The record itself is tried again, unless an event has already replaced its intention.
    rejection = chain.rejection if chain.intention is not None and not chain.intention.record_id else None
    stopped = phases.Stopped(rejected.stop or phases.StopReason.REFUSED, chain.phase, message)
    return replace(chain, phase=stopped, rejection=rejection)


def _on_due(chain: Chain, due: phases.Due, config: Declared) -> Chain:
    first, phase = due.first, chain.phase
    if chain.sending is not None and not isinstance(phase, phases.Outage | phases.Stopped):
        can_retry = due.now_ms - chain.sending.since_ms < RETRY_WINDOW_MS
        return chain if can_retry else replace(chain, phase=phases.Stopped(phases.StopReason.UNKNOWN, phase))
    if first is not None and first.problem and chain.rejection is None:
        chain = replace(chain, rejection=Rejection(first.source, first.problem))
    match phase:
        case phases.New() if first is not None and is_too_old(chain, due):
            # An expired sale keeps its own time, so that the API can judge its age.
            return request_builder.prepare_event(chain, due, first.time_ms, config)
        case phases.New() | phases.Closing():
            return request_builder.prepare_event(chain, due, due.now_ms, config)
        case phases.Live(last=last) if first is not None:
            is_late = due.now_ms - first.sold_ms > config.settings.late_after_s * 1000
            if is_late and chain.intention is None:
                return replace(chain, phase=phases.Outage(phases.Buffer(last, last.signature)))
            return request_builder.prepare_online(chain, due, first, config)
        case phases.Replaying(buffer=buffer):
            return _continue_replay(chain, buffer, due, first, config)
        case _:
            return chain


def is_too_old(chain: Chain, due: phases.Due) -> bool:
    """True if the next record has expired by both clocks, so that one wrong clock cannot end a system."""
    if due.first is None:
        return False
    api_age_ms = due.now_ms - request_builder.clamp_time(chain, due, due.first.time_ms)
    return min(due.register_ms - due.first.time_ms, api_age_ms) >= SALE_AGE_MS_MAX


def _continue_replay(
    chain: Chain, buffer: phases.Buffer, due: phases.Due, first: FiscalRecord | None, config: Declared
) -> Chain:
    if buffer.remaining == 0:
        return request_builder.prepare_event(replace(chain, phase=phases.Closing(buffer)), due, due.now_ms, config)
    if first is None and buffer.index:
        return request_builder.prepare_replay(chain, buffer, due, request_builder.padding(chain, config), config)
    if first is None:
        return replace(chain, phase=phases.Live(buffer.anchor))  # Only a response was lost.
    if chain.intention is not None and chain.intention.index is None:
        return request_builder.prepare_online(chain, due, first, config)
    return request_builder.prepare_replay(chain, buffer, due, first, config)


def _on_accepted(chain: Chain, accepted: phases.RecordAccepted) -> Chain:
    sent = chain.sending
    if sent is None:
        raise InvalidChainEvent("received a response with no request in flight")
    phase, intention, rejection = chain.phase, chain.intention, chain.rejection
    online = phases.Online(accepted.record_id, accepted.signature)
    index: int | None = None
    match sent.mode, phase:
        case SendMode.REPLAYED, phases.Replaying(buffer=buffer):
            index = buffer.index
            since_ms = buffer.since_ms if index else sent.at_ms
            remaining = int(sent.request.headers["X-Replay-Remaining"])
            phase = phases.Replaying(phases.Buffer(buffer.anchor, sent.hash, index + 1, since_ms, remaining))
        case SendMode.ONLINE, phases.Replaying():
            phase = phases.Replaying(phases.Buffer(online, online.signature))
        case _:
            phase = phases.Live(online)
    match sent.source.step:
        case RecordStep.INTENTION:
            intention = Intention("" if rejection else accepted.resolved_id or accepted.record_id, index)
        case RecordStep.TRANSACTION | RecordStep.COPY:
            intention = rejection = None
        case RecordStep.EVENT:
            # The replay has ended, so an open intention must now be referenced by its server-assigned id.
            intention = None if intention is None else replace(intention, index=None)
    last = chain.last if sent.source.step is RecordStep.EVENT else sent.source
    return Chain(chain.system, phase, None, intention, last, sent.at_ms, length=chain.length + 1, rejection=rejection)
