"""Entries exchanged with the settlement service: acknowledgements, epoch successions and online checks.

RECEIPT and ACK_BATCH acknowledge settled entries, and FISCAL_MARK acknowledges sales submitted to the tax authority.
The service signs all but the request, so the device that publishes them need not be trusted.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import Final

from mesh.core.kinds import SELLING, Kind, Lane
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.formats.acknowledgement import VerifiedAcknowledgement, verify_acknowledgement
from mesh.payments.formats.acknowledgement_batch import VerifiedAcknowledgementBatch, verify_acknowledgement_batch
from mesh.payments.formats.fiscal_mark import VerifiedMark, verify_mark
from mesh.payments.formats.online_check import (
    CheckRequest,
    VerifiedCheckResponse,
    decode_check_request,
    verify_check_response,
)
from mesh.payments.formats.succession import Succession, verify_succession


def _show_acknowledgement(verified: VerifiedAcknowledgement) -> dict[str, DisplayValue]:
    acknowledgement = verified.receipt
    return {
        "log": acknowledgement.log_id.hex(),
        "head_seq": acknowledgement.head_seq,
        "count": acknowledgement.count,
        "sum_minor": acknowledgement.sum_minor,
        "verified_up_to": acknowledgement.verified_up_to,
        "set_aside": acknowledgement.set_aside_count,
    }


def _show_batch(verified: VerifiedAcknowledgementBatch) -> dict[str, DisplayValue]:
    return {
        "service": verified.signer.name,
        "epoch": verified.batch.store_epoch.hex(),
        "logs": [
            {"log": log_id.hex(), "head_seq": head_seq, "sum_minor": sum_minor}
            for log_id, head_seq, sum_minor in verified.batch.heads
        ],
    }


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
    acknowledgement = verified.mark
    return {
        "register": str(acknowledgement.register),
        "receipt": acknowledgement.receipt,
        "turn": acknowledgement.turn,
        "system": acknowledgement.system,
        "log": acknowledgement.log_id.hex(),
        "seq": acknowledgement.seq,
        "record_id": acknowledgement.record_id,
        "signature": acknowledgement.signature,
        "state": acknowledgement.state.name,
        "acknowledged_ms": acknowledgement.acknowledged_ms,
        "recorded_ms": acknowledgement.recorded_ms,
        "begun": None if acknowledgement.begun is None else asdict(acknowledgement.begun),
        "outage": None if acknowledgement.outage is None else asdict(acknowledgement.outage),
    }


RECEIPT: Final = EntryDefinition(Kind.RECEIPT, Lane.CONTROL, verify_acknowledgement, _show_acknowledgement)
ACK_BATCH: Final = EntryDefinition(Kind.ACK_BATCH, Lane.CONTROL, verify_acknowledgement_batch, _show_batch)
SUCCESSION: Final = EntryDefinition(Kind.SUCCESSION, Lane.CONTROL, verify_succession, _show_succession)
CHECK_REQUEST: Final = EntryDefinition(
    Kind.CHECK_REQUEST, Lane.CONTROL, lambda body, root: decode_check_request(body), _show_check_request, SELLING
)
CHECK_ANSWER: Final = EntryDefinition(Kind.CHECK_ANSWER, Lane.CONTROL, verify_check_response, _show_check_response)
FISCAL_MARK: Final = EntryDefinition(Kind.FISCAL_MARK, Lane.CONTROL, verify_mark, _show_fiscal_acknowledgement)
