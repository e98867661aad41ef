"""Settlement acknowledgements: encoding, field ranges and signature verification."""

import json
from copy import replace

import pytest
from nacl.signing import VerifyKey

from mesh.core.certificate import ForeignVenue
from mesh.core.codec import NotCanonical, TooLarge, encode
from mesh.core.kinds import Role
from mesh.core.signing import Domain
from mesh.errors import PeerError
from mesh.limits import ACK_BYTES_MAX, ACK_QUARANTINED_IDS_MAX, ENTRY_SEQ_MAX
from mesh.payments.formats import acknowledgement
from mesh.payments.formats.settlement_signature import BadSettlementSignature, NotSettlement
from tests.support.factory import LogWriter, Venue
from tests.support.paths import TREE
from tests.support.settlement.acknowledgements import receipt_about
from tests.vectors.make import flipped

VECTORS = TREE / "tests/vectors/receipt.json"
VENUE = Venue("Receipts")
SETTLEMENT = VENUE.device("settlement", Role.SETTLEMENT)
QUARANTINED = (b"1" * 32, b"2" * 32)
FIELDS = [1, b"L" * 16, 9, b"H" * 32, 11, -650, 7, 2, QUARANTINED, b"E" * 16, SETTLEMENT.certificate.der]
ACK = acknowledgement.Acknowledgement(*FIELDS[1:])
IDS = tuple(number.to_bytes(32, "big") for number in range(ACK_QUARANTINED_IDS_MAX + 1))


def signed(fields):
    payload = encode(fields)
    return payload + SETTLEMENT.sign(Domain.RECEIPT, payload)


def changed(**change):
    return replace(ACK, **change)


@pytest.mark.proves("B4")
def test_acknowledgement_is_verified_from_the_venue_root_alone():
    data = acknowledgement.sign_acknowledgement(SETTLEMENT.sign, ACK)
    assert data[:-64] == encode(FIELDS)
    VerifyKey(SETTLEMENT.certificate.log_key).verify(b"tapmesh/receipt/1" + data[:-64], data[-64:])
    assert acknowledgement.decode_acknowledgement(data) == ACK
    assert acknowledgement.verify_acknowledgement(data, VENUE.root) == acknowledgement.VerifiedAcknowledgement(
        ACK, SETTLEMENT.certificate, data
    )


def test_any_flipped_byte_is_rejected():
    data = signed(FIELDS)
    for position in range(len(data)):
        with pytest.raises(PeerError):
            acknowledgement.verify_acknowledgement(flipped(data, position), VENUE.root)


def test_signer_without_the_settlement_role_is_rejected():
    reader = VENUE.device("bar B", Role.READER)
    data = acknowledgement.sign_acknowledgement(reader.sign, changed(certificate=reader.certificate.der))
    with pytest.raises(NotSettlement, match="bar B"):
        acknowledgement.verify_acknowledgement(data, VENUE.root)


def test_acknowledgement_of_another_venue_is_rejected():
    with pytest.raises(ForeignVenue):
        acknowledgement.verify_acknowledgement(signed(FIELDS), Venue("Another venue").root)


def test_wrong_key_or_domain_is_rejected():
    payload, other = encode(FIELDS), VENUE.device("settlement 2", Role.SETTLEMENT)
    for signature in (other.sign(Domain.RECEIPT, payload), SETTLEMENT.sign(Domain.REQUEST, payload), bytes(64)):
        with pytest.raises(BadSettlementSignature):
            acknowledgement.verify_acknowledgement(payload + signature, VENUE.root)


@pytest.mark.parametrize(
    ("head_seq", "listed", "count"), [(8, 10, 10), (300, 257, 257), (300, 256, 255), (300, 255, 257), (255, 256, 257)]
)
def test_inconsistent_quarantine_list_is_not_signed(head_seq, listed, count):
    invalid = changed(head_seq=head_seq, count=1000, set_aside_count=count, set_aside=IDS[:listed])
    with pytest.raises(acknowledgement.BadReceipt):
        acknowledgement.sign_acknowledgement(lambda *_: pytest.fail("the key was used"), invalid)


def test_golden_vectors():
    venue = Venue()
    settlement = venue.device("settlement", Role.SETTLEMENT)
    ack = receipt_about(LogWriter(venue.device("bar A", Role.READER)), settlement)
    vectors = json.loads(VECTORS.read_text())
    assert bytes.fromhex(vectors["root"]) == venue.root.der
    valid = bytes.fromhex(vectors["valid"][0]["receipt"])
    assert acknowledgement.sign_acknowledgement(settlement.sign, ack) == valid
    assert acknowledgement.verify_acknowledgement(valid, venue.root).receipt == ack
    for case in vectors["must_reject"]:
        with pytest.raises(PeerError) as refused:
            acknowledgement.verify_acknowledgement(bytes.fromhex(case["receipt"]), venue.root)
        assert type(refused.value).__name__ == case["error"], case["why"]


def make_vectors():
    """Return the contents of tests/vectors/receipt.json. Run this module to rewrite that file."""
    venue = Venue()
    settlement = venue.device("settlement", Role.SETTLEMENT)
    ack = receipt_about(LogWriter(venue.device("bar A", Role.READER)), settlement)
    reader = venue.device("bar B", Role.READER)
    valid = acknowledgement.sign_acknowledgement(settlement.sign, ack)
    payload = valid[:-64]

    def signed(changed):
        return changed + settlement.sign(Domain.RECEIPT, changed)

    second_version = signed(payload[:1] + encode(2) + payload[2:])
    trailing = signed(payload + b"\x00")
    wide_version = signed(payload[:1] + b"\x18\x01" + payload[2:])
    by_reader = acknowledgement.sign_acknowledgement(reader.sign, replace(ack, certificate=reader.certificate.der))
    rejected = [
        ("the signature is of other bytes", "BadSettlementSignature", valid[:-1] + bytes([valid[-1] ^ 1])),
        ("an unknown version", "BadReceipt", second_version),
        ("a byte behind the array", "NotCanonical", trailing),
        ("an integer that is not in its shortest form", "NotCanonical", wide_version),
        ("signed by a device without the role", "NotSettlement", by_reader),
        ("shorter than a signature", "NotCanonical", valid[:64]),
    ]
    return {
        "root": venue.root.der.hex(),
        "valid": [{"why": "one entry set aside, every signature checked", "receipt": valid.hex()}],
        "must_reject": [{"why": why, "error": error, "receipt": data.hex()} for why, error, data in rejected],
    }


def test_chain_is_verified_once_the_signature_of_its_head_was_checked():
    assert [changed(verified_up_to=seq).fully_verified for seq in (0, 9, 10)] == [False, False, True]


@pytest.mark.parametrize(
    "change",
    [
        {"head_seq": 0, "count": 1, "verified_up_to": 0, "set_aside_count": 1, "set_aside": IDS[:1]},
        {"head_seq": 0, "count": 1, "verified_up_to": 1, "set_aside_count": 0, "set_aside": ()},
        {"head_seq": ENTRY_SEQ_MAX, "count": ENTRY_SEQ_MAX + 1, "verified_up_to": ENTRY_SEQ_MAX + 1},
        {"count": 10},
        {"count": 2**53},
        {"sum_minor": 2**53},
        {"sum_minor": -(2**53)},
        {"verified_up_to": 10},
        {"set_aside_count": 10, "set_aside": IDS[:10]},
        {"head_seq": 255, "count": 256, "set_aside_count": 255, "set_aside": IDS[:255]},
        {"head_seq": 255, "count": 256, "set_aside_count": 256, "set_aside": IDS[:256]},
        {"head_seq": 256, "count": 257, "set_aside_count": 257, "set_aside": IDS[:256]},
    ],
)
def test_boundary_values_round_trip(change):
    ack = changed(**change)
    assert acknowledgement.decode_acknowledgement(acknowledgement.sign_acknowledgement(SETTLEMENT.sign, ack)) == ack


OUT_OF_RANGE = [
    (1, b"L" * 15),
    (1, b"L" * 17),
    (2, -1),
    (2, ENTRY_SEQ_MAX + 1),
    (3, b"H" * 31),
    (3, b"H" * 33),
    (4, 9),
    (4, 2**53 + 1),
    (5, 2**53 + 1),
    (5, -(2**53) - 1),
    (6, -1),
    (6, 11),
    (7, 1),
    (7, 3),
    (7, -1),
    (8, [b"1" * 32, b"1" * 32]),
    (8, [b"1" * 32, b"2" * 31]),
    (8, [b"1" * 32, "2" * 32]),
    (8, [b"1" * 32]),
    (9, b"E" * 15),
    (9, b"E" * 17),
]


@pytest.mark.parametrize(("at", "value"), OUT_OF_RANGE)
def test_out_of_range_field_is_rejected(at, value):
    with pytest.raises(acknowledgement.BadReceipt):
        acknowledgement.decode_acknowledgement(signed([*FIELDS[:at], value, *FIELDS[at + 1 :]]))


@pytest.mark.parametrize("at", [0, 2, 4, 5, 6, 7])
def test_bool_is_not_an_integer(at):
    zero = {0: 1, 2: 0, 4: 1, 5: 0, 6: 0, 7: 0}[at]
    small = [1, b"L" * 16, 0, b"H" * 32, 1, 0, 0, 0, [], b"E" * 16, b""]
    assert acknowledgement.decode_acknowledgement(signed(small)).head_seq == 0
    with pytest.raises(acknowledgement.BadReceipt, match="integers"):
        acknowledgement.decode_acknowledgement(signed([*small[:at], bool(zero), *small[at + 1 :]]))


@pytest.mark.parametrize("at", range(11))
def test_wrong_field_type_or_count_is_rejected(at):
    for fields in ([*FIELDS[:at], None, *FIELDS[at + 1 :]], [*FIELDS[:at], *FIELDS[at + 1 :]], [*FIELDS, 0]):
        with pytest.raises(acknowledgement.BadReceipt, match="eleven fields"):
            acknowledgement.decode_acknowledgement(signed(fields))


def test_acknowledgement_of_another_version_is_not_guessed_at():
    for version in (0, 2):
        with pytest.raises(acknowledgement.BadReceipt, match=f"version {version}"):
            acknowledgement.decode_acknowledgement(signed([version, *FIELDS[1:]]))


def test_maximum_size():
    def sized(filling):
        return signed([*FIELDS[:-1], bytes(filling)])

    spare = ACK_BYTES_MAX - len(sized(1000))
    assert len(acknowledgement.decode_acknowledgement(sized(1000 + spare)).certificate) == 1000 + spare
    with pytest.raises(TooLarge):
        acknowledgement.decode_acknowledgement(sized(1000 + spare + 1))


def test_minimum_size():
    for length in (0, 1, 63, 64):
        with pytest.raises(NotCanonical, match="shorter than a signature"):
            acknowledgement.decode_acknowledgement(b"\x80" * length)
    with pytest.raises(acknowledgement.BadReceipt):
        acknowledgement.decode_acknowledgement(b"\x80" + bytes(64))


if __name__ == "__main__":
    VECTORS.write_text(json.dumps(make_vectors(), indent=1) + "\n")
