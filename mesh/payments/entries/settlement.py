"""Entries exchanged with the settlement service: acknowledgements, epoch successions and online checks.

RECEIPT and ACK_BATCH acknowledge settled entries, and FISCAL_MARK acknowledges sales submitted to the tax authority.
The service signs all but the request, so the device that publishes them need not be trusted.
"""

from __future__ import annotations

from typing import Final

from mesh.core.kinds import SELLING, Kind, Lane
from mesh.payments.entries.definition import DisplayValue, EntryDefinition, WithRoot, show_fields
from mesh.payments.formats.acknowledgement import VerifiedAcknowledgement, verify_acknowledgement
from mesh.payments.formats.acknowledgement_batch import VerifiedAcknowledgementBatch, verify_acknowledgement_batch
from mesh.payments.formats.fiscal_mark import VerifiedMark, verify_mark
from mesh.payments.formats.online_check import VerifiedCheckResponse, decode_check_request, verify_check_response
from mesh.payments.formats.succession import Succession, verify_succession


def _show_acknowledgement(verified: VerifiedAcknowledgement) -> dict[str, DisplayValue]:
    omit = ("head_id", "set_aside_count", "store_epoch", "certificate")
    return show_fields(verified.receipt, omit=omit, set_aside=verified.receipt.set_aside_count)


def _show_batch(verified: VerifiedAcknowledgementBatch) -> dict[str, DisplayValue]:
    logs = [show_fields(head) for head in verified.batch.heads]
    return {"service": verified.signer.name, "epoch": verified.batch.store_epoch.hex(), "logs": logs}


def _show_succession(succession: Succession) -> dict[str, DisplayValue]:
    return {"service": succession.signer.name, **show_fields(succession, omit=("signer", "data"))}


def _show_check_response(verified: VerifiedCheckResponse) -> dict[str, DisplayValue]:
    return show_fields(verified.answer, omit=("entries", "certificate"), ledger_entries=verified.answer.entries)


def _show_fiscal_acknowledgement(verified: VerifiedMark) -> dict[str, DisplayValue]:
    mark = verified.mark
    return {
        "register": str(mark.register),
        "receipt": mark.receipt,
        "turn": mark.turn,
        **show_fields(mark, omit=("register",)),
    }


RECEIPT: Final = EntryDefinition(Kind.RECEIPT, Lane.CONTROL, WithRoot(verify_acknowledgement), _show_acknowledgement)
ACK_BATCH: Final = EntryDefinition(Kind.ACK_BATCH, Lane.CONTROL, WithRoot(verify_acknowledgement_batch), _show_batch)
SUCCESSION: Final = EntryDefinition(Kind.SUCCESSION, Lane.CONTROL, WithRoot(verify_succession), _show_succession)
CHECK_REQUEST: Final = EntryDefinition(Kind.CHECK_REQUEST, Lane.CONTROL, decode_check_request, writers=SELLING)
CHECK_ANSWER: Final = EntryDefinition(
    Kind.CHECK_ANSWER, Lane.CONTROL, WithRoot(verify_check_response), _show_check_response
)
FISCAL_MARK: Final = EntryDefinition(
    Kind.FISCAL_MARK, Lane.CONTROL, WithRoot(verify_mark), _show_fiscal_acknowledgement
)
