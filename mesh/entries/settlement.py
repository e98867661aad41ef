"""Entries exchanged with the settlement service: RECEIPT, SUCCESSION, CHECK_REQUEST, CHECK_ANSWER and FISCAL_MARK.

The service signs all but the request, so the device that publishes them need not be trusted.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import Final

from mesh.core.acknowledgement import VerifiedReceipt, verify_receipt
from mesh.core.fiscal_mark import VerifiedMark, verify_mark
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.core.online_check import CheckRequest, VerifiedAnswer, decode_check_request, verify_check_answer
from mesh.core.succession import Succession, verify_succession
from mesh.entries.definition import Meaning, Shown


def _receipt(verified: VerifiedReceipt) -> dict[str, Shown]:
    receipt = verified.receipt
    return {
        "log": receipt.log_id.hex(),
        "head_seq": receipt.head_seq,
        "count": receipt.count,
        "sum_minor": receipt.sum_minor,
        "verified_up_to": receipt.verified_up_to,
        "set_aside": receipt.set_aside_count,
    }


def _succession(succession: Succession) -> dict[str, Shown]:
    return {
        "service": succession.signer.name,
        "epoch": succession.epoch.hex(),
        "superseded": [epoch.hex() for epoch in succession.superseded],
    }


def _request(request: CheckRequest) -> dict[str, Shown]:
    return {"card": request.card.hex(), "record": request.record_hash.hex(), "limit": request.limit.name}


def _answer(verified: VerifiedAnswer) -> dict[str, Shown]:
    answer = verified.answer
    return {
        "card": answer.card.hex(),
        "record": answer.record_hash.hex(),
        "verdict": answer.verdict.name,
        "allowed_minor": answer.allowed_minor,
        "ledger_entries": answer.entries,
    }


def _mark(verified: VerifiedMark) -> dict[str, Shown]:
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


RECEIPT: Final = Meaning(Kind.RECEIPT, Lane.CONTROL, verify_receipt, _receipt)
SUCCESSION: Final = Meaning(Kind.SUCCESSION, Lane.CONTROL, verify_succession, _succession)
CHECK_REQUEST: Final = Meaning(
    Kind.CHECK_REQUEST, Lane.CONTROL, lambda body, root: decode_check_request(body), _request, SELLING
)
CHECK_ANSWER: Final = Meaning(Kind.CHECK_ANSWER, Lane.CONTROL, verify_check_answer, _answer)
FISCAL_MARK: Final = Meaning(Kind.FISCAL_MARK, Lane.CONTROL, verify_mark, _mark)
