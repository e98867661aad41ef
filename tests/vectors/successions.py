"""Test vectors for epoch successions."""

from mesh.core.signing import Domain
from mesh.limits import STORE_EPOCHS_MAX
from mesh.payments.formats.settlement_signature import sign_service_statement

A, B, CURRENT = b"\x0a" * 16, b"\x0b" * 16, b"\x0c" * 16


def succession_vectors(settlement, reader):
    def signed(superseded, version=1, signer=settlement, domain=Domain.SUCCESSION):
        return sign_service_statement(signer.sign, domain, (version, CURRENT, superseded, signer.certificate.der)).hex()

    rejected = [
        ("version 2", signed([A], version=2), "BadSuccession"),
        ("version true", signed([A], version=True), "BadSuccession"),
        ("supersedes itself", signed([CURRENT]), "BadSuccession"),
        ("descending order", signed([B, A]), "BadSuccession"),
        ("repeated epoch", signed([A, A]), "BadSuccession"),
        ("short epoch", signed([A[1:]]), "BadSuccession"),
        ("too many epochs", signed([n.to_bytes(16) for n in range(STORE_EPOCHS_MAX + 1)]), "BadSuccession"),
        ("signed as a receipt", signed([A], domain=Domain.RECEIPT), "BadSettlementSignature"),
        ("signed by a reader", signed([A], signer=reader), "NotSettlement"),
    ]
    return {
        "root": settlement.venue.root.der.hex(),
        "valid": [
            {"name": name, "succession": signed(old), "epoch": CURRENT.hex(), "superseded": [one.hex() for one in old]}
            for name, old in {"no earlier epoch": [], "two earlier epochs": [A, B]}.items()
        ],
        "must_reject": [{"name": name, "succession": data, "error": error} for name, data, error in rejected],
    }
