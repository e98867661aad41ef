"""Entries exchanged with the settlement service: acknowledgements, epoch successions and online checks.

RECEIPT and ACK_BATCH acknowledge settled entries, and FISCAL_MARK acknowledges sales submitted to the tax authority.
The service signs all but the request, so the device that publishes them need not be trusted.
"""

from typing import Final

from mesh.core.kinds import SELLING, Kind, Lane
from mesh.payments.entries.definition import DisplayValue, EntryDefinition, WithRoot
from mesh.payments.formats.acknowledgement import VerifiedAcknowledgement, verify_acknowledgement
from mesh.payments.formats.acknowledgement_batch import VerifiedAcknowledgementBatch, verify_acknowledgement_batch
from mesh.payments.formats.fiscal_mark import Begun, OutageUnderWay, VerifiedMark, verify_mark
from mesh.payments.formats.online_check import (
    CheckRequest,
    VerifiedCheckResponse,
    decode_check_request,
    verify_check_response,
)
from mesh.payments.formats.succession import Succession, verify_succession


def _show_acknowledgement(verified: VerifiedAcknowledgement) -> dict[str, DisplayValue]:
    ack = verified.receipt
    return {
        "log": ack.log_id.hex(),
        "head_seq": ack.head_seq,
        "count": ack.count,
        "sum_minor": ack.sum_minor,
        "verified_up_to": ack.verified_up_to,
        "set_aside": ack.set_aside_count,
    }


def _show_batch(verified: VerifiedAcknowledgementBatch) -> dict[str, DisplayValue]:
    logs: list[DisplayValue] = [
        {"log": head.log_id.hex(), "head_seq": head.head_seq, "sum_minor": head.sum_minor}
        for head in verified.batch.heads
    ]
    return {"service": verified.signer.name, "epoch": verified.batch.store_epoch.hex(), "logs": logs}


def _show_succession(succession: Succession) -> dict[str, DisplayValue]:
    return {
        "service": succession.signer.name,
        "epoch": succession.epoch.hex(),
        "superseded": [epoch.hex() for epoch in succession.superseded],
    }


def _show_check_request(request: CheckRequest) -> dict[str, DisplayValue]:
    return {"card": request.card.hex(), "record": request.record_hash.hex(), "limit": request.limit.name}


def _show_check_response(verified: VerifiedCheckResponse) -> dict[str, DisplayValue]:
    response = verified.answer
    return {
        "card": response.card.hex(),
        "record": response.record_hash.hex(),
        "verdict": response.verdict.name,
        "allowed_minor": response.allowed_minor,
        "ledger_entries": response.entries,
    }


def _show_fiscal_acknowledgement(verified: VerifiedMark) -> dict[str, DisplayValue]:
    mark = verified.mark
    return {
        "register": str(mark.register),
        "receipt": mark.receipt,
        "turn": mark.turn,
        "system": mark.system,
        "log": mark.log_id.hex(),
        "seq": mark.seq,
        "record_id": mark.record_id,
        "signature": mark.signature,
        "state": mark.state.name,
        "acknowledged_ms": mark.acknowledged_ms,
        "recorded_ms": mark.recorded_ms,
        "begun": None if mark.begun is None else _show_begun(mark.begun),
        "outage": None if mark.outage is None else _show_outage(mark.outage),
    }


def _show_begun(begun: Begun) -> dict[str, DisplayValue]:
    return {"record_id": begun.record_id, "index": begun.index}


def _show_outage(outage: OutageUnderWay) -> dict[str, DisplayValue]:
    return {
        "anchor_id": outage.anchor_id,
        "anchor_signature": outage.anchor_signature,
        "seed": outage.seed,
        "index": outage.index,
        "since_ms": outage.since_ms,
    }


RECEIPT: Final = EntryDefinition(Kind.RECEIPT, Lane.CONTROL, WithRoot(verify_acknowledgement), _show_acknowledgement)
ACK_BATCH: Final = EntryDefinition(Kind.ACK_BATCH, Lane.CONTROL, WithRoot(verify_acknowledgement_batch), _show_batch)
SUCCESSION: Final = EntryDefinition(Kind.SUCCESSION, Lane.CONTROL, WithRoot(verify_succession), _show_succession)
CHECK_REQUEST: Final = EntryDefinition(
    Kind.CHECK_REQUEST, Lane.CONTROL, decode_check_request, _show_check_request, SELLING
)
CHECK_ANSWER: Final = EntryDefinition(
    Kind.CHECK_ANSWER, Lane.CONTROL, WithRoot(verify_check_response), _show_check_response
)
FISCAL_MARK: Final = EntryDefinition(
    Kind.FISCAL_MARK, Lane.CONTROL, WithRoot(verify_mark), _show_fiscal_acknowledgement
)
