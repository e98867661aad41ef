"""Test vectors for online check requests and responses (check.json)."""

from copy import replace
from typing import Final

from mesh.core.codec import Value, encode
from mesh.core.entry import SIGNATURE_BYTES
from mesh.core.signing import Domain
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest, CheckResponse, CheckVerdict, sign_check_response
from tests.support.factory import EnrolledDevice

CARD: Final = bytes(range(8))
RECORD: Final = bytes(range(32))


def check_vectors(settlement: EnrolledDevice, reader: EnrolledDevice) -> dict[str, object]:
    """Build valid messages, and malformed ones with a correct signature."""
    der = settlement.certificate.der
    answer = CheckResponse(CARD, RECORD, CheckVerdict.ALLOWED, 4150, 812, der)
    valid = {
        "allowed": answer,
        "allowed the most there is": replace(answer, allowed_minor=AMOUNT_MINOR_MAX),
        **{
            verdict.name.lower(): replace(answer, verdict=verdict, allowed_minor=0)
            for verdict in list(CheckVerdict)[1:]
        },
    }
    good = sign_check_response(settlement.sign, answer)

    def signed(*fields: Value) -> bytes:
        payload = encode(list(fields))
        return payload + settlement.sign(Domain.CHECK, payload)

    rejected = [
        ("version 2", signed(2, CARD, RECORD, 0, 1, 1, der), "BadCheck"),
        ("version true", signed(True, CARD, RECORD, 0, 1, 1, der), "BadCheck"),
        ("card of 7 bytes", signed(1, CARD[:7], RECORD, 0, 1, 1, der), "BadCheck"),
        ("half a record hash", signed(1, CARD, RECORD[:16], 0, 1, 1, der), "BadCheck"),
        ("verdict that is not known", signed(1, CARD, RECORD, 5, 0, 1, der), "BadCheck"),
        ("an amount where nothing is allowed", signed(1, CARD, RECORD, 1, 1, 1, der), "BadCheck"),
        ("an amount below nothing", signed(1, CARD, RECORD, 0, -1, 1, der), "BadCheck"),
        ("six fields", signed(1, CARD, RECORD, 0, 1, 1), "BadCheck"),
        ("shorter than a signature", good[:SIGNATURE_BYTES], "NotCanonical"),
        ("signature changed", good[:-1] + bytes([good[-1] ^ 1]), "BadSettlementSignature"),
        (
            "signed as a receipt",
            good[:-SIGNATURE_BYTES] + settlement.sign(Domain.RECEIPT, good[:-SIGNATURE_BYTES]),
            "BadSettlementSignature",
        ),
        (
            "signed by a reader",
            sign_check_response(reader.sign, replace(answer, certificate=reader.certificate.der)),
            "NotSettlement",
        ),
    ]
    questions = [CheckRequest(CARD, RECORD, limit) for limit in Limit]
    no_questions: list[tuple[str, list[Value]]] = [
        ("limit that is not known", [CARD, RECORD, 4]),
        ("limit true", [CARD, RECORD, True]),
        ("no limit", [CARD, RECORD]),
        ("card of 9 bytes", [CARD + b"\x00", RECORD, 0]),
    ]
    return {
        "root": settlement.venue.root.der.hex(),
        "valid": [
            {
                "name": name,
                "answer": sign_check_response(settlement.sign, one).hex(),
                "card": one.card.hex(),
                "record": one.record_hash.hex(),
                "says": [int(one.verdict), one.allowed_minor, one.entries],
            }
            for name, one in valid.items()
        ],
        "must_reject": [{"name": name, "answer": data.hex(), "error": error} for name, data, error in rejected],
        "questions": [
            {
                "question": one.encode().hex(),
                "card": one.card.hex(),
                "record": one.record_hash.hex(),
                "limit": int(one.limit),
            }
            for one in questions
        ],
        "no_questions": [
            {"name": name, "question": encode(body).hex(), "error": "BadCheck"} for name, body in no_questions
        ],
    }
