"""Verify a double-spend proof independently of tapmesh, using only PyNaCl, cbor2 and cryptography.

    python tools/audit/double_spend/run.py case.cbor venue.pem
    python tools/audit/double_spend/run.py --flip case.cbor venue.pem

A valid proof prints HOLDS and exits with 0. An invalid one prints REFUSED with the reason and exits with 1. --flip
inverts each bit of a valid proof in turn, and prints the number of rejected variants as JSON. docs/spec/evidence.md
defines the format.
"""

import hashlib
import json
import struct
import sys
import warnings
from pathlib import Path
from typing import Any

import cbor2
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import Encoding
from nacl.exceptions import BadSignatureError
from nacl.signing import VerifyKey

BINDING = x509.ObjectIdentifier("2.25.135659146443093880262595286185255167780")
GENESIS, TAP, RECORD_BYTES = 0, 16, 42
MONEY_LANE = 1
ISSUE, TOP_UP, SALE, VOID, REFUND, PAYOUT, REISSUE, DEPOSIT_RETURN = range(8)
ROLE_FOR = {
    **dict.fromkeys((ISSUE, TOP_UP, REFUND, PAYOUT, REISSUE), "till"),
    **dict.fromkeys((SALE, VOID, DEPOSIT_RETURN), "reader"),
}
REFERENCE_BYTES = {VOID: 16, REISSUE: 42}


class InvalidProof(Exception):
    """The file does not prove a double spend."""


def require(condition: bool, reason: str) -> None:
    if not condition:
        raise InvalidProof(reason)


def decode_canonical(data: bytes) -> list[Any]:
    """Decode a CBOR array, requiring canonical encoding."""
    try:
        value: list[Any] = cbor2.loads(data)
        require(type(value) is list and cbor2.dumps(value) == data, "not deterministic CBOR")
    except (cbor2.CBORError, ValueError, TypeError, ArithmeticError, LookupError) as error:
        raise InvalidProof(f"not CBOR: {error}") from error
    return value


def verify_certificate(der: bytes, root: x509.Certificate) -> tuple[str, bytes, list[str]]:
    """Verify a device certificate against the venue's root. Return its name, log key and roles."""
    try:
        certificate = x509.load_der_x509_certificate(der)
        root_key = root.public_key()
        assert isinstance(root_key, Ed25519PublicKey)
        root_key.verify(certificate.signature, certificate.tbs_certificate_bytes)
        binding = certificate.extensions.get_extension_for_oid(BINDING).value.public_bytes()
    except (ValueError, InvalidSignature, x509.InvalidVersion, x509.ExtensionNotFound) as error:
        raise InvalidProof(f"a device certificate was not issued by this venue ({type(error).__name__})") from error
    version, log_key, roles = decode_canonical(binding)
    require(version == 1 and len(log_key) == 32, "a certificate's key binding has an unknown format")
    name = certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)[0].value
    return str(name), log_key, roles


def verify_entry(entry: bytes, key: bytes) -> list[Any]:
    """Verify an entry's signature and return its seven fields."""
    payload, signature = entry[:-64], entry[-64:]
    try:
        VerifyKey(key).verify(b"tapmesh/entry/1" + payload, signature)
    except (BadSignatureError, ValueError) as error:
        raise InvalidProof("an entry's signature is invalid") from error
    fields = decode_canonical(payload)
    require(len(fields) == 7 and fields[0] == 1, "an entry has an unsupported version")
    return fields


def check_record(record: bytes) -> None:
    """Check a wristband record's version and ranges (docs/spec/card.md)."""
    require(len(record) == RECORD_BYTES and record[0] in (1, 2), "a record is malformed")
    seq, balance, spent, allowance_seq, period = struct.unpack_from(">4IB", record, 13)
    require(max(balance, spent) < 2**31, "a record's amount is out of range")
    if record[0] == 2:
        fits = seq < 2**16 and max(balance, spent) < 2**24 and 0 <= seq - allowance_seq < 256 and period < 64
        require(fits and not any(record[32:34] + record[38:42]), "a version 2 record is out of range")


def verify_tap(genesis: bytes, tap: bytes, root: x509.Certificate) -> dict[str, Any]:
    """Verify a tap entry against its log's genesis entry, and return its details.

    `witness` is the wristband record that the tap read, and `written` is its successor. A record has the version in
    byte 0, wristband id in 1:9, event in 9:13, counter in 13:17, balance in 17:21, writer in 30:34 and parent hash in
    34:42.
    """
    certificate, _, lane, _ = decode_canonical(decode_canonical(genesis[:-64])[6])
    name, key, roles = verify_certificate(certificate, root)
    genesis_fields, fields = verify_entry(genesis, key), verify_entry(tap, key)
    log_id = hashlib.sha256(genesis).digest()[:16]
    require(
        genesis_fields[1:4] == [b"", 0, bytes(32)] and genesis_fields[5] == GENESIS,
        "a log does not begin with a genesis",
    )
    require(fields[1] == log_id and fields[5] == TAP, "an entry is not a tap of its log")
    require(lane == MONEY_LANE and type(lane) is int, "a tap is valid only in a money log")
    tap_id, operation, amount, witness, written, _, *references = decode_canonical(fields[6])
    require(ROLE_FOR.get(operation) in roles, "a device's role does not allow what it signed")
    expected = [REFERENCE_BYTES[operation]] if operation in REFERENCE_BYTES else []
    require([len(reference) for reference in references] == expected, "a tap's reference does not fit its operation")
    before, after = witness[:RECORD_BYTES], written[:RECORD_BYTES]
    check_record(after)
    to_int = int.from_bytes
    consumed = hashlib.sha256(before).digest()[:16] if witness else bytes(16)
    # Version 2 records, for small chips, truncate both hashes and pad them with zeros (docs/spec/card.md).
    parent_bytes, reader_bytes = (4, 2) if after[0] == 2 else (8, 4)
    is_successor = after[34:42] == consumed[:parent_bytes].ljust(8, b"\0")
    if witness:
        check_record(before)
        require(before[0] == after[0], "a tap's records have different versions")
        is_successor = is_successor and after[1:13] == before[1:13]
    is_successor = is_successor and to_int(after[13:17], "big") == to_int(before[13:17], "big") + 1
    change = -amount if operation in (SALE, PAYOUT) else amount
    balance = to_int(before[17:21], "big") if witness else 0
    require(
        is_successor and to_int(after[17:21], "big") == balance + change,
        "a written record does not follow the one read",
    )
    writer_id = hashlib.sha256(key).digest()[:reader_bytes].ljust(4, b"\0")
    require(after[30:34] == writer_id, "a record was not written by the tap's signer")
    spent = {(after[1:9], consumed)}
    if operation == REISSUE:
        (old,) = references
        check_record(old)
        require(old[9:13] == after[9:13], "a reissue replaces a wristband of another event")
        require(old[1:9] != after[1:9] or old == before, "a reissue corrects a record that it did not read")
        spent.add((old[1:9], hashlib.sha256(old).digest()[:16]))
    return {"reader": name, "key": key, "tap": tap_id, "amount": amount, "spent": spent, "written": after,
            "id": hashlib.sha256(tap).digest()}  # fmt: skip


def spent_by_all(taps: list[dict[str, Any]]) -> set[tuple[bytes, bytes]]:
    """Return the (wristband id, record hash) pairs that every tap consumed. A reissue can consume two."""
    return set.intersection(*(tap["spent"] for tap in taps))


def verify_proof(proof: bytes, root_pem: bytes) -> list[dict[str, Any]]:
    """Return the taps of a valid proof, or raise `InvalidProof`."""
    root = x509.load_pem_x509_certificate(root_pem)
    require(isinstance(root.public_key(), Ed25519PublicKey), "the root's key is not Ed25519")
    version, root_der, pairs = decode_canonical(proof)
    require(version == 1 and type(version) is int, "the proof has an unsupported version")
    require(root_der == root.public_bytes(Encoding.DER), "the proof is from another venue")
    taps = [verify_tap(genesis, tap, root) for genesis, tap in pairs]
    require(2 <= len(taps) <= 16, "a proof must have 2 to 16 taps")
    require(bool(spent_by_all(taps)), "the taps did not consume the same wristband record")
    tap_ids = {(hashlib.sha256(tap["key"]).digest()[:4], tap["tap"]) for tap in taps}
    require(len(tap_ids) == len(taps), "two of the taps are duplicates")
    require(len({tap["written"] for tap in taps}) == len(taps), "two of the taps are duplicates")
    require([tap["id"] for tap in taps] == sorted(tap["id"] for tap in taps), "the taps are out of order")
    return taps


def main(proof_path: str, root_path: str) -> int:
    try:
        taps = verify_proof(Path(proof_path).read_bytes(), Path(root_path).read_bytes())
    except (InvalidProof, ValueError, TypeError, IndexError) as error:
        print(f"REFUSED: {error}")
        return 1
    readers = " and ".join(f"{tap['reader']} ({tap['amount'] / 100:.2f})" for tap in taps)
    wristband, _ = min(spent_by_all(taps))
    print(f"HOLDS: card {wristband.hex()} was spent {len(taps)} times from one state, at {readers}")
    print(f"signed by keys that {root_path} certifies: {', '.join(tap['key'].hex()[:16] for tap in taps)}")
    return 0


def flip_every_bit(proof_path: str, root_path: str) -> int:
    """Return 0 if the proof is valid and every single-bit change is rejected."""
    proof, root_pem = Path(proof_path).read_bytes(), Path(root_path).read_bytes()
    verify_proof(proof, root_pem)
    warnings.simplefilter("ignore")  # cryptography warns about some corrupted certificates.
    refused = 0
    for offset in range(len(proof)):
        for bit in range(8):
            flipped = proof[:offset] + bytes([proof[offset] ^ (1 << bit)]) + proof[offset + 1 :]
            try:
                verify_proof(flipped, root_pem)
            except InvalidProof, ValueError, TypeError, IndexError:
                refused += 1
    print(json.dumps({"bytes": len(proof), "flips": len(proof) * 8, "refused": refused}))
    return 0 if refused == len(proof) * 8 else 1


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--flip", proof_file, root_file]:
            sys.exit(flip_every_bit(proof_file, root_file))
        case [proof_file, root_file]:
            sys.exit(main(proof_file, root_file))
        case _:
            sys.exit(__doc__)
