"""The layout, limits and hash of a wristband record."""

from __future__ import annotations

import hashlib
from typing import Any, Final

import pytest

from mesh.entries.wristband_record import (
    BadWristbandRecord,
    WristbandRecord,
    decode_record,
    key_id,
    record_hash,
    writer_of,
)
from mesh.limits import AMOUNT_MINOR_MAX

RECORD: Final = WristbandRecord(b"wristbnd", b"2031", 2, 3, 4, 5, 6, b"bar1", b"parent!!")
DATA: Final = b"\x01wristbnd2031" + bytes.fromhex("00000002 00000003 00000004 00000005 06") + b"bar1parent!!"


def test_record_is_these_42_bytes() -> None:
    assert RECORD.encode() == DATA
    assert decode_record(DATA) == RECORD
    assert writer_of(DATA) == writer_of(DATA + b"s" * 64) == b"bar1"


@pytest.mark.parametrize("data", [DATA[:-1], DATA + b"\x00", b"", b"\x00" + DATA[1:], b"\x02" + DATA[1:]])
def test_bytes_of_another_length_or_version_are_no_record(data: bytes) -> None:
    with pytest.raises(BadWristbandRecord):
        decode_record(data)


@pytest.mark.parametrize("name", ["balance", "offline_spent"])
def test_amounts_of_a_record_end_at_the_largest_amount(name: str) -> None:
    values: dict[str, Any] = {field: getattr(RECORD, field) for field in WristbandRecord.__slots__}
    largest, over = (WristbandRecord(**{**values, name: AMOUNT_MINOR_MAX + more}) for more in (0, 1))
    assert decode_record(largest.encode()) == largest
    with pytest.raises(BadWristbandRecord):
        decode_record(over.encode())


def test_the_signature_is_no_part_of_a_records_hash() -> None:
    digest = hashlib.sha256(DATA).digest()
    assert record_hash(DATA) == record_hash(DATA + b"s" * 64) == digest
    assert record_hash(DATA[:-1] + b"?") != digest


def test_device_is_named_by_the_first_four_bytes_of_its_keys_hash() -> None:
    assert key_id(b"k" * 32) == hashlib.sha256(b"k" * 32).digest()[:4]
