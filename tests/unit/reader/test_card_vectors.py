"""The golden vectors of docs/spec/card.md: what any implementation must accept, and what it must reject."""

import json
from pathlib import Path
from typing import Any

import pytest
from nacl.signing import SigningKey

from mesh.core.signing import Domain, encode_statement
from mesh.payments.entries.packed_record import derive_chip_password, derive_wristband_key, expand, pack
from mesh.payments.entries.wristband_record import WristbandRecord, decode_record, is_writer, key_id, record_hash
from mesh.payments.formats.wristband_id import card_id
from reader import card

VECTORS: dict[str, Any] = json.loads((Path(__file__).parents[2] / "vectors" / "card.json").read_text())
DEVICES: dict[str, Any] = {device["name"]: device for device in VECTORS["devices"]}


def keys_by_id(key: bytes) -> list[bytes]:
    enrolled = [device for device in VECTORS["devices"] if device["enrolled"]]
    return [bytes.fromhex(device["log_key"]) for device in enrolled if device["key_id"] == key.hex()]


def named(cases: list[dict[str, Any]]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("case", cases, ids=[case["name"] for case in cases])


class SeedSigner:
    """A device of the vectors."""

    def __init__(self, seed: str) -> None:
        self._key = SigningKey(bytes.fromhex(seed))

    @property
    def public_key(self) -> bytes:
        return bytes(self._key.verify_key)

    def sign(self, domain: Domain, message: bytes) -> bytes:
        return self._key.sign(encode_statement(domain, message)).signature


def test_a_card_id_is_the_keyed_hash_of_chip_and_applet():
    case = VECTORS["card_id"]
    made = card_id(*(bytes.fromhex(case[name]) for name in ("card_id_key", "uid", "serial")))
    assert made.hex() == case["card"]


@named(VECTORS["records"])
def test_a_record_encodes_hashes_and_seals_to_these_bytes(case):
    fields: dict[str, Any] = {
        name: bytes.fromhex(value) if isinstance(value, str) else value for name, value in case["fields"].items()
    }
    record = WristbandRecord(**fields)
    signer = SeedSigner(DEVICES[case["writer"]]["seed"])
    assert record.encode().hex() == case["encoded"] and decode_record(record.encode()) == record
    assert record_hash(record.encode()).hex() == case["hash"]
    assert record.reader == key_id(signer.public_key)
    assert card.seal(record, signer).hex() == case["sealed"]


@named(VECTORS["two_slots"])
def test_slot_pair_is_read_as_specified(case):
    first, second = (bytes.fromhex(slot) for slot in case["slots"])
    match card.read_card((first, second), keys_by_id):
        case card.BlankWristband(idle=idle):
            assert (case["view"], case["idle"]) == ("blank", idle)
        case card.ValidWristband(record=record, idle=idle, previous=previous):
            assert (case["view"], case["idle"], case["record"]) == ("shown", idle, record.encode().hex())
            assert case["previous"] == (previous.encode().hex() if previous else None)
        case card.InconsistentWristband():
            assert case["view"] == "disagreeing"
        case card.UnreadableWristband(unproven=unproven):
            assert (case["view"], case["unproven"]) == (
                "unreadable",
                unproven.encode().hex() if unproven else None,
            )


@pytest.mark.proves("S1.21")
@named(VECTORS["must_reject"])
def test_invalid_slot_is_rejected(case):
    state = card.open_slot(bytes.fromhex(case["slot"]), keys_by_id).state
    assert state is not card.SlotState.VALID and state.value == case["state"]


PACKED: dict[str, Any] = VECTORS["packed"]
MAC_KEY, CARD, EVENT = (bytes.fromhex(PACKED[name]) for name in ("card_mac_key", "card", "event"))


def test_derived_ntag21x_keys_match():
    assert derive_wristband_key(MAC_KEY, CARD).hex() == PACKED["card_key"]
    secret, answer = derive_chip_password(MAC_KEY, CARD)
    assert (secret.hex(), answer.hex()) == (PACKED["password"], PACKED["password_answer"])


@named(PACKED["records"])
def test_a_packed_record_expands_to_these_bytes_and_back(case):
    slot = bytes.fromhex(case["slot"])
    sealed = expand(slot, CARD, EVENT)
    assert sealed.hex() == case["encoded"] + case["mac"] and pack(sealed) == slot
    assert record_hash(sealed).hex() == case["hash"]
    assert is_writer(sealed, bytes.fromhex(DEVICES[PACKED["writer"]]["key_id"]))
    assert card.open_slot(sealed, keys_by_id, MAC_KEY).state is card.SlotState.VALID


@pytest.mark.proves("S1.21")
@named(PACKED["must_reject"])
def test_invalid_packed_slot_is_rejected(case):
    slot = expand(bytes.fromhex(case["slot"]), CARD, EVENT)
    assert card.open_slot(slot, keys_by_id, MAC_KEY).state is card.SlotState.BROKEN
