"""Settlement acknowledgements: encoding, field ranges and signature verification."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import pytest
from nacl.signing import VerifyKey

from mesh.core.acknowledgement import (
    Acknowledgement,
    BadReceipt,
    VerifiedAcknowledgement,
    decode_acknowledgement,
    sign_acknowledgement,
    verify_acknowledgement,
)
from mesh.core.certificate import ForeignVenue, parse_venue_root
from mesh.core.codec import NotCanonical, TooLarge, Value, encode
from mesh.core.kinds import Role
from mesh.core.settlement_signature import BadSettlementSignature, NotSettlement
from mesh.core.signing import Domain
from mesh.errors import PeerError
from mesh.limits import ACK_BYTES_MAX, ACK_QUARANTINED_IDS_MAX, ENTRY_SEQ_MAX
from tests.factory import EnrolledDevice, LogWriter, Venue

VECTORS = Path(__file__).parents[3] / "vectors" / "receipt.json"


def receipt_about(log: LogWriter, device: EnrolledDevice) -> Acknowledgement:
    return Acknowledgement(
        log_id=log.log_id,
        head_seq=log.head_seq,
        head_id=log.head_id,
        count=log.head_seq + 1,
        sum_minor=650,
        verified_up_to=log.head_seq + 1,
        set_aside_count=1,
        set_aside=(log.head_id,),
        store_epoch=bytes(range(16)),
        certificate=device.certificate.der,
    )


@pytest.fixture
def venue() -> Venue:
    return Venue()


@pytest.fixture
def settlement(venue: Venue) -> EnrolledDevice:
    return venue.device("settlement", Role.SETTLEMENT)


@pytest.fixture
def receipt(venue: Venue, settlement: EnrolledDevice) -> Acknowledgement:
    return receipt_about(LogWriter(venue.device("bar A", Role.READER)), settlement)


@pytest.mark.proves("B4")
def test_acknowledgement_is_verified_from_the_venue_root_alone(
    venue: Venue, settlement: EnrolledDevice, receipt: Acknowledgement
) -> None:
    data = sign_acknowledgement(settlement.sign, receipt)
    verified = verify_acknowledgement(data, parse_venue_root(venue.root.der))
    assert verified.receipt == receipt
    assert verified.signer.name == "settlement"
    assert verified.receipt.fully_verified


def test_no_flipped_byte_of_an_acknowledgement_is_believed(
    venue: Venue, settlement: EnrolledDevice, receipt: Acknowledgement
) -> None:
    data = sign_acknowledgement(settlement.sign, receipt)
    for position in range(len(data)):
        damaged = data[:position] + bytes([data[position] ^ 1]) + data[position + 1 :]
        with pytest.raises(PeerError):
            verify_acknowledgement(damaged, venue.root)


def test_acknowledgement_signed_by_a_reader_is_not_believed(venue: Venue, receipt: Acknowledgement) -> None:
    reader = venue.device("bar B", Role.READER)
    data = sign_acknowledgement(reader.sign, replace(receipt, certificate=reader.certificate.der))
    with pytest.raises(NotSettlement, match="bar B"):
        verify_acknowledgement(data, venue.root)


def test_acknowledgement_of_another_venue_is_not_believed(receipt: Acknowledgement) -> None:
    other = Venue("Another venue")
    device = other.device("settlement", Role.SETTLEMENT)
    data = sign_acknowledgement(device.sign, replace(receipt, certificate=device.certificate.der))
    with pytest.raises(ForeignVenue):
        verify_acknowledgement(data, Venue().root)


def test_acknowledgement_signed_with_another_key_than_its_certificate_binds_is_not_believed(
    venue: Venue, receipt: Acknowledgement
) -> None:
    thief = venue.device("bar C", Role.READER)
    with pytest.raises(BadSettlementSignature):
        verify_acknowledgement(sign_acknowledgement(thief.sign, receipt), venue.root)


@pytest.mark.parametrize(
    "change",
    [
        {"verified_up_to": 2},
        {"count": 0},
        {"set_aside_count": 0},
        {"set_aside_count": 2, "set_aside": (bytes(32), bytes(32))},
        {"head_id": bytes(31)},
        {"store_epoch": bytes(15)},
        {"sum_minor": 2**60},
    ],
)
def test_acknowledgement_that_says_something_impossible_is_neither_signed_nor_read(
    settlement: EnrolledDevice, receipt: Acknowledgement, change: dict[str, Any]
) -> None:
    with pytest.raises(BadReceipt):
        sign_acknowledgement(settlement.sign, replace(receipt, **change))


def test_acknowledgement_names_at_most_the_maximum_of_entries_and_counts_them_all(
    settlement: EnrolledDevice, receipt: Acknowledgement
) -> None:
    ids = tuple(number.to_bytes(32, "big") for number in range(ACK_QUARANTINED_IDS_MAX))
    many = replace(receipt, head_seq=999, count=1000, set_aside_count=900, set_aside=ids)
    assert decode_acknowledgement(sign_acknowledgement(settlement.sign, many)) == many
    with pytest.raises(BadReceipt):
        sign_acknowledgement(settlement.sign, replace(many, set_aside=ids[:-1]))


def test_golden_vectors_hold(venue: Venue, settlement: EnrolledDevice, receipt: Acknowledgement) -> None:
    vectors = json.loads(VECTORS.read_text())
    assert bytes.fromhex(vectors["root"]) == venue.root.der
    valid = bytes.fromhex(vectors["valid"][0]["receipt"])
    assert sign_acknowledgement(settlement.sign, receipt) == valid
    assert verify_acknowledgement(valid, venue.root).receipt == receipt
    for case in vectors["must_reject"]:
        with pytest.raises(PeerError) as refused:
            verify_acknowledgement(bytes.fromhex(case["receipt"]), venue.root)
        assert type(refused.value).__name__ == case["error"], case["why"]


def make_vectors() -> dict[str, object]:
    """What `python -m tests.unit.mesh.core.test_acknowledgement` prints into tests/vectors/receipt.json."""
    venue = Venue()
    settlement = venue.device("settlement", Role.SETTLEMENT)
    receipt = receipt_about(LogWriter(venue.device("bar A", Role.READER)), settlement)
    reader = venue.device("bar B", Role.READER)
    valid = sign_acknowledgement(settlement.sign, receipt)
    payload = valid[:-64]

    def signed(changed: bytes) -> bytes:
        return changed + settlement.sign(Domain.RECEIPT, changed)

    second_version = signed(payload[:1] + encode(2) + payload[2:])
    trailing = signed(payload + b"\x00")
    wide_version = signed(payload[:1] + b"\x18\x01" + payload[2:])
    by_reader = sign_acknowledgement(reader.sign, replace(receipt, certificate=reader.certificate.der))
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


VENUE: Final = Venue("Receipts")
SETTLEMENT: Final = VENUE.device("settlement", Role.SETTLEMENT)
OTHER: Final = VENUE.device("settlement 2", Role.SETTLEMENT)
RECEIPT: Final = Acknowledgement(
    log_id=b"L" * 16,
    head_seq=9,
    head_id=b"H" * 32,
    count=11,
    sum_minor=-650,
    verified_up_to=7,
    set_aside_count=2,
    set_aside=(b"1" * 32, b"2" * 32),
    store_epoch=b"E" * 16,
    certificate=SETTLEMENT.certificate.der,
)
FIELDS: Final[list[Value]] = [
    1,
    b"L" * 16,
    9,
    b"H" * 32,
    11,
    -650,
    7,
    2,
    [b"1" * 32, b"2" * 32],
    b"E" * 16,
    SETTLEMENT.certificate.der,
]
IDS: Final = tuple(number.to_bytes(32, "big") for number in range(ACK_QUARANTINED_IDS_MAX + 1))


def signed(fields: Value) -> bytes:
    """Any fields at all, under a good signature."""
    payload = encode(fields)
    return payload + SETTLEMENT.sign(Domain.RECEIPT, payload)


def changed(**change: Any) -> Acknowledgement:
    return replace(RECEIPT, **change)


def test_each_field_stands_in_its_place_before_a_signature_over_its_domain() -> None:
    data = sign_acknowledgement(SETTLEMENT.sign, RECEIPT)
    assert data[:-64] == encode(FIELDS)
    VerifyKey(SETTLEMENT.certificate.log_key).verify(b"tapmesh/receipt/1" + data[:-64], data[-64:])


def test_acknowledgement_is_read_back_field_by_field_with_who_signed_it() -> None:
    data = signed(FIELDS)
    assert decode_acknowledgement(data) == RECEIPT
    assert verify_acknowledgement(data, VENUE.root) == VerifiedAcknowledgement(RECEIPT, SETTLEMENT.certificate, data)


def test_signature_of_another_settlement_device_is_not_that_of_the_certificate_shown() -> None:
    payload = encode(FIELDS)
    for signature in (OTHER.sign(Domain.RECEIPT, payload), SETTLEMENT.sign(Domain.REQUEST, payload), bytes(64)):
        with pytest.raises(BadSettlementSignature):
            verify_acknowledgement(payload + signature, VENUE.root)


def test_chain_is_verified_once_the_signature_of_its_head_was_checked() -> None:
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
def test_acknowledgement_at_the_edge_of_what_is_possible_is_signed_and_read(change: dict[str, Any]) -> None:
    receipt = changed(**change)
    assert decode_acknowledgement(sign_acknowledgement(SETTLEMENT.sign, receipt)) == receipt


BEYOND: Final[list[tuple[int, Value]]] = [
    (1, b"L" * 15),
    (1, b"L" * 17),
    (2, -1),
    (2, ENTRY_SEQ_MAX + 1),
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
    (9, b"E" * 17),
]


@pytest.mark.parametrize(("at", "value"), BEYOND)
def test_acknowledgement_one_step_beyond_the_edge_is_not_read_though_its_signature_is_good(
    at: int, value: Value
) -> None:
    with pytest.raises(BadReceipt):
        decode_acknowledgement(signed([*FIELDS[:at], value, *FIELDS[at + 1 :]]))


@pytest.mark.parametrize(
    ("head_seq", "named", "counted"), [(8, 10, 10), (300, 257, 257), (300, 256, 255), (300, 255, 257), (255, 256, 257)]
)
def test_acknowledgement_names_the_first_that_were_quarantined_and_no_other_number_of_them(
    head_seq: int, named: int, counted: int
) -> None:
    wrong = changed(head_seq=head_seq, count=1000, set_aside_count=counted, set_aside=IDS[:named])
    with pytest.raises(BadReceipt):
        sign_acknowledgement(SETTLEMENT.sign, wrong)


@pytest.mark.parametrize("at", [0, 2, 4, 5, 6, 7])
def test_bool_is_no_number_in_an_acknowledgement(at: int) -> None:
    zero = {0: 1, 2: 0, 4: 1, 5: 0, 6: 0, 7: 0}[at]
    small: list[Value] = [1, b"L" * 16, 0, b"H" * 32, 1, 0, 0, 0, [], b"E" * 16, b""]
    assert decode_acknowledgement(signed(small)).head_seq == 0
    with pytest.raises(BadReceipt, match="integers"):
        decode_acknowledgement(signed([*small[:at], bool(zero), *small[at + 1 :]]))


@pytest.mark.parametrize("at", range(11))
def test_field_of_another_type_or_a_field_too_many_or_too_few_is_no_acknowledgement(at: int) -> None:
    for fields in ([*FIELDS[:at], None, *FIELDS[at + 1 :]], [*FIELDS[:at], *FIELDS[at + 1 :]], [*FIELDS, 0]):
        with pytest.raises(BadReceipt, match="eleven fields"):
            decode_acknowledgement(signed(fields))


def test_acknowledgement_of_another_version_is_not_guessed_at() -> None:
    for version in (0, 2):
        with pytest.raises(BadReceipt, match=f"version {version}"):
            decode_acknowledgement(signed([version, *FIELDS[1:]]))


def test_acknowledgement_of_the_largest_size_is_read_and_one_byte_more_is_not() -> None:
    def sized(filling: int) -> bytes:
        return signed([*FIELDS[:-1], bytes(filling)])

    spare = ACK_BYTES_MAX - len(sized(1000))
    assert len(decode_acknowledgement(sized(1000 + spare)).certificate) == 1000 + spare
    with pytest.raises(TooLarge):
        decode_acknowledgement(sized(1000 + spare + 1))


def test_signature_alone_is_no_acknowledgement_and_one_byte_before_it_is_examined() -> None:
    for length in (0, 1, 63, 64):
        with pytest.raises(NotCanonical, match="shorter than a signature"):
            decode_acknowledgement(b"\x80" * length)
    with pytest.raises(BadReceipt):
        decode_acknowledgement(b"\x80" + bytes(64))


def test_what_would_not_be_read_is_not_signed() -> None:
    asked: list[bytes] = []

    def sign(_domain: Domain, message: bytes) -> bytes:
        asked.append(message)
        return bytes(64)

    with pytest.raises(BadReceipt):
        sign_acknowledgement(sign, changed(verified_up_to=11))
    assert asked == []


if __name__ == "__main__":
    VECTORS.write_text(json.dumps(make_vectors(), indent=1) + "\n")
