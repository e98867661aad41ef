"""Conversion between a submission chain and the fiscal acknowledgements that are replicated through the mesh.

An acknowledgement tells a register which of its sales the API has, and is the checkpoint from which a replacement agent
resumes. It is built only between sales, never between a sale's two records.
"""

from __future__ import annotations

from dataclasses import replace

from gateway.fiscal.outbox import ProcessedSale
from gateway.fiscal.phases import Buffer, Closing, Live, New, Online, Outage, Phase, RecordAccepted, Replaying, Stopped
from gateway.fiscal.records import RecordSource, RecordStep
from gateway.fiscal.state import Chain
from mesh.core.fiscal_mark import FiscalMark, FiscalState, OutageUnderWay


def build_acknowledgement(chain: Chain, sale: ProcessedSale, record: RecordAccepted, now_ms: int) -> FiscalMark:
    """Acknowledge all sales up to `sale`. `record` is the last record that the API accepted."""
    active_phase = chain.phase.previous if isinstance(chain.phase, Stopped) else chain.phase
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
        outage=_outage_progress(active_phase),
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
    """Announce a register's new `system`. Sales up to `last` will no longer be submitted."""
    position = (last.serial, last.receipt, system, last.log_id, last.seq)
    return FiscalMark(*position, record_id="", signature="", state=FiscalState.LIVE, acknowledged_ms=now_ms)


def restore_chain(acknowledgement: FiscalMark, remaining: int | None) -> Chain:
    """Rebuild the chain at a checkpoint. `remaining` counts the records left in its replay, if one was running."""
    chain = Chain(acknowledgement.system)
    if not acknowledgement.record_id:
        return chain
    phase: Phase = Live(Online(acknowledgement.record_id, acknowledgement.signature))
    if acknowledgement.outage is not None:
        outage = acknowledgement.outage
        anchor = Online(outage.anchor_id, outage.anchor_signature)
        phase = Outage(Buffer(anchor, outage.seed, outage.index, outage.since_ms, remaining if outage.index else None))
    return replace(
        chain,
        phase=phase,
        last=RecordSource(acknowledgement.log_id, acknowledgement.seq, RecordStep.TRANSACTION),
        last_ms=acknowledgement.recorded_ms,
    )
