"""Test vectors for acknowledgement batches."""

from mesh.core.signing import Domain
from mesh.limits import ACK_BATCH_LOGS_MAX, ENTRY_SEQ_MAX
from mesh.payments.formats.settlement_signature import sign_service_statement

A, B, EPOCH = b"\x0a" * 16, b"\x0b" * 16, b"\x0c" * 16


def batch_vectors(settlement, reader):
    def signed(heads, version=1, epoch=EPOCH, signer=settlement, domain=Domain.ACK_BATCH):
        return sign_service_statement(signer.sign, domain, (version, heads, epoch, signer.certificate.der)).hex()

    valid = {
        "no logs": [],
        "sales and a forked log": [[A, 812, 365_400], [B, 7, None]],
        "extreme values": [[A, 0, -(2**53)], [B, ENTRY_SEQ_MAX, 2**53]],
    }
    malformed = {
        "version 2": signed([], version=2),
        "version true": signed([], version=True),
        "short epoch": signed([], epoch=EPOCH[1:]),
        "descending order": signed([[B, 1, 0], [A, 1, 0]]),
        "repeated log": signed([[A, 1, 0], [A, 2, 0]]),
        "short log id": signed([[A[1:], 1, 0]]),
        "no sum": signed([[A, 1]]),
        "negative seq": signed([[A, -1, 0]]),
        "seq true": signed([[A, True, 0]]),
        "seq too large": signed([[A, ENTRY_SEQ_MAX + 1, 0]]),
        "sum too large": signed([[A, 1, 2**53 + 1]]),
        "too many logs": signed([[n.to_bytes(16), 0, 0] for n in range(ACK_BATCH_LOGS_MAX + 1)]),
    }
    rejected = [
        *((name, data, "BadAcknowledgementBatch") for name, data in malformed.items()),
        ("signed as an individual acknowledgement", signed([], domain=Domain.RECEIPT), "BadSettlementSignature"),
        ("signed by a reader", signed([], signer=reader), "NotSettlement"),
    ]
    return {
        "root": settlement.venue.root.der.hex(),
        "valid": [
            {
                "name": name,
                "batch": signed(heads),
                "epoch": EPOCH.hex(),
                "heads": [[log_id.hex(), seq, total] for log_id, seq, total in heads],
            }
            for name, heads in valid.items()
        ],
        "must_reject": [{"name": name, "batch": data, "error": error} for name, data, error in rejected],
    }
