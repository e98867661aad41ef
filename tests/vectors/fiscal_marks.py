"""Test vectors for fiscal acknowledgements (fiscal_mark.json)."""

from copy import replace
from typing import Final

from mesh.core.codec import Value, encode
from mesh.core.entry import SIGNATURE_BYTES
from mesh.core.signing import Domain
from mesh.limits import FISCAL_TEXT_CHARS_MAX
from mesh.payments.formats.fiscal_mark import Begun, FiscalState, OutageUnderWay, sign_mark
from tests.support.factory import EnrolledDevice
from tests.support.fiscal.acknowledgements import RECORD, SIGNATURE, mark_about

OUTAGE: Final = OutageUnderWay(RECORD, SIGNATURE, "c2VlZA==", 7, 1_783_191_000_000)


def fiscal_mark_vectors(settlement: EnrolledDevice, register: EnrolledDevice) -> dict[str, object]:
    """Build valid acknowledgements, and malformed ones with a correct signature."""
    der, mark = settlement.certificate.der, mark_about(register)
    valid = {
        "live": mark,
        "nothing acknowledged yet": replace(
            mark, receipt=0, log_id=bytes(16), seq=0, record_id="", signature="", acknowledged_ms=0, recorded_ms=0
        ),
        "outage under way": replace(mark, state=FiscalState.OUTAGE, outage=OUTAGE, begun=Begun(RECORD, 6), turn=3),
        "first record of a sale was made online": replace(mark, begun=Begun(RECORD, None)),
        "stopped": replace(mark, state=FiscalState.STOPPED, turn=1),
    }
    good, fields = sign_mark(settlement.sign, mark, der), mark.as_value()

    def signed(place: int, value: Value) -> bytes:
        payload = encode([*fields[:place], value, *fields[place + 1 :], der])
        return payload + settlement.sign(Domain.FISCAL_MARK, payload)

    short = encode([*fields, der][1:])
    rejected = [
        ("version 2", signed(0, 2), "BadMark"),
        ("version true", signed(0, True), "BadMark"),
        ("register with a leading zero", signed(1, b"\x00\x01"), "BadMark"),
        ("receipt below nothing", signed(2, -1), "BadMark"),
        ("turn true", signed(3, True), "BadMark"),
        ("system of too many characters", signed(4, "x" * (FISCAL_TEXT_CHARS_MAX + 1)), "BadMark"),
        ("half a log id", signed(5, bytes(8)), "BadMark"),
        ("state that is not known", signed(9, 3), "BadMark"),
        ("begun without a place", signed(12, [RECORD]), "BadMark"),
        ("outage of four fields", signed(13, [RECORD, SIGNATURE, "", 7]), "BadMark"),
        ("fourteen fields", short + settlement.sign(Domain.FISCAL_MARK, short), "BadMark"),
        ("shorter than a signature", good[:SIGNATURE_BYTES], "NotCanonical"),
        ("signature changed", good[:-1] + bytes([good[-1] ^ 1]), "BadSettlementSignature"),
        (
            "signed as a receipt",
            good[:-SIGNATURE_BYTES] + settlement.sign(Domain.RECEIPT, good[:-SIGNATURE_BYTES]),
            "BadSettlementSignature",
        ),
        ("signed by a register", sign_mark(register.sign, mark, register.certificate.der), "NotSettlement"),
    ]
    return {
        "root": settlement.venue.root.der.hex(),
        "valid": [
            {
                "name": name,
                "mark": sign_mark(settlement.sign, one, der).hex(),
                "register": str(one.register),
                "place": list(one.place),
                "log": one.log_id.hex(),
                "seq": one.seq,
                "state": one.state.name,
            }
            for name, one in valid.items()
        ],
        "must_reject": [{"name": name, "mark": data.hex(), "error": error} for name, data, error in rejected],
    }
