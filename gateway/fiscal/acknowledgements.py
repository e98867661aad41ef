"""What the mesh is told of a register's system, and how another machine's chain begins from that. Pure.

Marks are made between two sales only: then no sale is half declared.
"""

from __future__ import annotations

from dataclasses import replace

from gateway.fiscal.outbox import ProcessedSale
from gateway.fiscal.phases import Buffer, Closing, Live, New, Online, Outage, Phase, RecordAccepted, Replaying, Stopped
from gateway.fiscal.records import RecordSource, RecordStep
from gateway.fiscal.state import Chain
from mesh.core.fiscal_mark import FiscalMark, FiscalState, OutageUnderWay


def build_acknowledgement(chain: Chain, sale: ProcessedSale, record: RecordAccepted, now_ms: int) -> FiscalMark:
    """After `record`, the last one that the API acknowledged; `sale` is the last one that needs no more."""
    before = chain.phase.previous if isinstance(chain.phase, Stopped) else chain.phase
    return FiscalMark(
        register=sale.serial,
        receipt=sale.receipt,
        system=chain.system,
        log_id=sale.log_id,
        seq=sale.seq,
        record_id=record.record_id,
        signature=record.signature,
        state=_state(chain.phase),
        acknowledged_ms=now_ms,
        recorded_ms=chain.last_ms,
        outage=_outage_progress(before),
    )


def _state(phase: Phase) -> FiscalState:
    match phase:
        case Stopped():
            return FiscalState.STOPPED
        case Outage() | Replaying() | Closing():
            return FiscalState.OUTAGE
        case New() | Live():
            return FiscalState.LIVE


def _outage_progress(phase: Phase) -> OutageUnderWay | None:
    if not isinstance(phase, Outage | Replaying | Closing):
        return None
    buffer = phase.buffer
    return OutageUnderWay(buffer.anchor.record_id, buffer.anchor.signature, buffer.seed, buffer.index, buffer.since_ms)


def build_reset_acknowledgement(last: ProcessedSale, system: str, now_ms: int) -> FiscalMark:
    """A register begins anew with this system: what it sold up to here is not sent any more."""
    place = (last.serial, last.receipt, system, last.log_id, last.seq)
    return FiscalMark(*place, record_id="", signature="", state=FiscalState.LIVE, acknowledged_ms=now_ms)


def restore_chain(mark: FiscalMark, left: int | None) -> Chain:
    """Where the agent was that made the mark. `left` is how much of its replay was to come, if it was in one."""
    chain = Chain(mark.system)
    if not mark.record_id:
        return chain
    phase: Phase = Live(Online(mark.record_id, mark.signature))
    if mark.outage is not None:
        one = mark.outage
        anchor = Online(one.anchor_id, one.anchor_signature)
        phase = Outage(Buffer(anchor, one.seed, one.index, one.since_ms, left if one.index else None))
    return replace(
        chain, phase=phase, last=RecordSource(mark.log_id, mark.seq, RecordStep.TRANSACTION), last_ms=mark.recorded_ms
    )
