"""The layout, limits and hash of a wristband record."""

import hashlib
from copy import replace

import pytest

from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.wristband_record import (
    BadWristbandRecord,
    WristbandRecord,
    decode_record,
    key_id,
    record_hash,
    writer_of,
)

RECORD = WristbandRecord(b"wristbnd", b"2031", 2, 3, 4, 5, 6, b"bar1", b"parent!!")
DATA = b"\x01wristbnd2031" + bytes.fromhex("00000002 00000003 00000004 00000005 06") + b"bar1parent!!"


def test_encoding():
    assert RECORD.encode() == DATA
    assert decode_record(DATA) == RECORD
    assert writer_of(DATA) == writer_of(DATA + b"s" * 64) == b"bar1"


@pytest.mark.parametrize("data", [DATA[:-1], DATA + b"\x00", b"", b"\x00" + DATA[1:], b"\x02" + DATA[1:]])
def test_wrong_length_or_version_is_rejected(data):
    with pytest.raises(BadWristbandRecord):
        decode_record(data)


@pytest.mark.parametrize("name", ["balance", "offline_spent"])
def test_amount_limits(name):
    largest, over = (replace(RECORD, **{name: AMOUNT_MINOR_MAX + excess}) for excess in (0, 1))
    assert decode_record(largest.encode()) == largest
    with pytest.raises(BadWristbandRecord):
        decode_record(over.encode())


def test_hash_excludes_the_signature():
    digest = hashlib.sha256(DATA).digest()
    assert record_hash(DATA) == record_hash(DATA + b"s" * 64) == digest
    assert record_hash(DATA[:-1] + b"?") != digest


def test_key_id_is_a_four_byte_hash_prefix():
    assert key_id(b"k" * 32) == hashlib.sha256(b"k" * 32).digest()[:4]
