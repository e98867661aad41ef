"""Test vectors for the body of a PRINT entry."""

from mesh.core.codec import encode

SALE = bytes(range(16))


def print_vectors():
    valid = {"original": (412, 0, 0), "first copy": (412, 1, 7), "largest values": (2**32 - 1, 9999, 2**32 - 1)}
    rejected = {
        "version 2": [2, SALE, 412, 0, 0],
        "version true": [True, SALE, 412, 0, 0],
        "short nonce": [1, SALE[1:], 412, 0, 0],
        "receipt 0": [1, SALE, 0, 0, 0],
        "negative copy": [1, SALE, 412, -1, 0],
        "copy of five digits": [1, SALE, 412, 10_000, 0],
        "missing cashier": [1, SALE, 412, 0],
        "extra field": [1, SALE, 412, 0, 0, 0],
    }
    return {
        "valid": [
            {
                "name": name,
                "body": encode([1, SALE, receipt, copy, cashier]).hex(),
                "sale": SALE.hex(),
                "receipt": receipt,
                "copy": copy,
                "cashier": cashier,
            }
            for name, (receipt, copy, cashier) in valid.items()
        ],
        "must_reject": [
            {"name": name, "body": encode(fields).hex(), "error": "BadPrint"} for name, fields in rejected.items()
        ],
    }
