"""Entries exchanged with the settlement service: RECEIPT, SUCCESSION, CHECK_REQUEST, CHECK_ANSWER and FISCAL_MARK.

The service signs all but the request, so the device that publishes them need not be trusted.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import Final

from mesh.core.acknowledgement import VerifiedAcknowledgement, verify_acknowledgement
from mesh.core.fiscal_mark import VerifiedMark, verify_mark
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.core.online_check import CheckRequest, VerifiedCheckResponse, decode_check_request, verify_check_response
from mesh.core.succession import Succession, verify_succession
from mesh.entries.definition import DisplayValue, EntryDefinition


def _show_acknowledgement(verified: VerifiedAcknowledgement) -> dict[str, DisplayValue]:
    receipt = verified.receipt
    return {
        "log": receipt.log_id.hex(),
        "head_seq": receipt.head_seq,
        "count": receipt.count,
        "sum_minor": receipt.sum_minor,
        "verified_up_to": receipt.verified_up_to,
        "set_aside": receipt.set_aside_count,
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
    answer = verified.answer
    return {
        "card": answer.card.hex(),
        "record": answer.record_hash.hex(),
        "verdict": answer.verdict.name,
        "allowed_minor": answer.allowed_minor,
        "ledger_entries": answer.entries,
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
        "begun": None if mark.begun is None else asdict(mark.begun),
        "outage": None if mark.outage is None else asdict(mark.outage),
    }


RECEIPT: Final = EntryDefinition(Kind.RECEIPT, Lane.CONTROL, verify_acknowledgement, _show_acknowledgement)
SUCCESSION: Final = EntryDefinition(Kind.SUCCESSION, Lane.CONTROL, verify_succession, _show_succession)
CHECK_REQUEST: Final = EntryDefinition(
    Kind.CHECK_REQUEST, Lane.CONTROL, lambda body, root: decode_check_request(body), _show_check_request, SELLING
)
CHECK_ANSWER: Final = EntryDefinition(Kind.CHECK_ANSWER, Lane.CONTROL, verify_check_response, _show_check_response)
FISCAL_MARK: Final = EntryDefinition(Kind.FISCAL_MARK, Lane.CONTROL, verify_mark, _show_fiscal_acknowledgement)
