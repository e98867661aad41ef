"""The displayed fields of each entry kind."""

import hashlib
import json
from pathlib import Path

import pytest

from mesh.core.bundle_key import BOX_BYTES, KeyName, encode_sealed_keys
from mesh.core.certificate import parse_venue_root
from mesh.core.entry import decode_entry, entry_id
from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.reimbursement import ReimbursementBody
from mesh.payments.entries.table import body_fields, entry_fields, kind_name
from mesh.payments.entries.tap_body import AbortBody
from mesh.payments.entries.wristband_record import RECORD_BYTES
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.views.config.automerge_document import make_initial_change
from tests.support.factory import NO_DOCUMENT, NOON_MS, LogWriter, Venue, Wristband
from tests.support.rules import make_config

VENUE = Venue("Shown")
BAR = VENUE.device("bar A", Role.READER, Role.TILL)
OFFICE = VENUE.device("office", Role.MANAGER)
SETTLEMENT = VENUE.device("settlement", Role.SETTLEMENT)
BAR_FIELDS = {
    "device": "bar A",
    "roles": ["reader", "till"],
    "serial": str(BAR.certificate.serial),
    "fingerprint": BAR.certificate.fingerprint,
}


def display(kind, body, root=VENUE.root):
    return body_fields(decode_entry(LogWriter(BAR).append(kind, body)), root)


def test_every_kind_has_its_name_and_an_unknown_one_its_number():
    assert [kind_name(int(kind)) for kind in Kind] == [kind.name for kind in Kind]
    assert kind_name(16) == "TAP"
    assert kind_name(999) == "kind 999"


def test_fields_keep_their_released_keys_values_and_order():
    """Each line has a kind, a body, the venue root if the body is signed, and what a release showed for it."""
    for line in Path(__file__).with_name("released_fields.jsonl").read_text("utf-8").splitlines():
        kind, body, root, released = json.loads(line)
        shown = display(Kind[kind], bytes.fromhex(body), parse_venue_root(bytes.fromhex(root)) if root else VENUE.root)
        assert json.dumps(shown) == json.dumps(released), kind


def test_entry_fields_include_the_header():
    log = LogWriter(BAR)
    entry = decode_entry(log.append(999, b"\x01\xff"))
    assert entry_fields(entry, VENUE.root) == {
        "seq": 1,
        "id": entry_id(entry.data).hex(),
        "prev": entry_id(log.entries[0]).hex(),
        "time_ms": NOON_MS + 1000,
        "kind": "kind 999",
        "body": {"bytes": "01ff"},
    }
    genesis = entry_fields(decode_entry(log.entries[0]), VENUE.root)
    assert (genesis["seq"], genesis["prev"], genesis["kind"]) == (0, "00" * 32, "GENESIS")
    assert genesis["body"] == {**BAR_FIELDS, "lane": "MONEY", "known_heads": []}


@pytest.mark.parametrize(
    "kind", [Kind.TAP, Kind.ABORT, Kind.RECEIPT, Kind.DEVICE, Kind.FORK_PROOF, Kind.REVOCATION, Kind.BUNDLE_KEY]
)
def test_malformed_body_is_shown_in_hex(kind):
    fields = display(kind, b"\xfe\xff")
    assert set(fields) == {"malformed", "bytes"}
    assert fields["bytes"] == "feff"
    assert isinstance(fields["malformed"], str) and len(fields["malformed"]) > 10


def test_malformed_body_shows_the_validation_error():
    fields = display(Kind.VENUE_CHANGE, b"\xfe\xff")
    assert fields == {"malformed": "not an uncompressed Automerge change", "bytes": "feff"}


def test_genesis_shows_the_device_its_lane_and_the_logs_it_knew_of():
    first = LogWriter(BAR, Lane.CONTROL)
    first.append(999, b"")
    second = LogWriter(BAR, Lane.TELEMETRY, number=1, known=[first])
    assert body_fields(decode_entry(second.entries[0]), VENUE.root) == {
        **BAR_FIELDS,
        "lane": "TELEMETRY",
        "known_heads": [{"log": first.log_id.hex(), "seq": 1, "id": first.ids[1].hex()}],
    }
    assert body_fields(decode_entry(first.entries[0]), VENUE.root)["known_heads"] == []
    foreign = body_fields(decode_entry(first.entries[0]), Venue("Another").root)
    assert set(foreign) == {"malformed", "bytes"}


def test_reimbursement_shows_the_wristband_and_the_disputed_tap():
    valid, zero = (ReimbursementBody(b"c" * 8, b"r" * 16, b"t" * 16, amount).encode() for amount in (200, 0))
    expected = {"card": "63" * 8, "spent_twice": "72" * 16, "tap": "74" * 16, "amount_minor": 200}
    assert display(Kind.BORNE, valid) == expected
    assert set(display(Kind.BORNE, zero)) == {"malformed", "bytes"}


def test_device_entry_shows_the_certificate_in_it():
    assert display(Kind.DEVICE, BAR.certificate.der) == BAR_FIELDS


def test_tap_shows_the_record_read_and_the_record_written():
    log, band = LogWriter(BAR), Wristband(VENUE, 1)
    read, parent = None, "00" * 8
    for seq, operation, amount, balance in ((1, "ISSUE", 2000, 2000), (2, "SALE", 650, 1350)):
        tap = band.tap(log, Operation[operation], amount)
        written = {
            "card": band.card.hex(),
            "card_seq": seq,
            "balance_minor": balance,
            "reader": hashlib.sha256(BAR.public_key).hexdigest()[:8],
            "parent": parent,
            "hash": hashlib.sha256(tap.written[:RECORD_BYTES]).hexdigest(),
        }
        assert display(Kind.TAP, tap.encode()) == {
            "tap": tap.tap_id.hex(),
            "operation": operation,
            "amount_minor": amount,
            "read": read,
            "written": written,
            "document": NO_DOCUMENT.hex(),
        }
        read, parent = written, written["hash"][:16]


def test_abort_shows_the_tap_and_the_written_record():
    assert display(Kind.ABORT, AbortBody(b"t" * 16, b"w" * 32).encode()) == {
        "tap": "74" * 16,
        "written_hash": "77" * 32,
    }


def test_acknowledgement_shows_the_settled_part_of_a_log():
    ack = Acknowledgement(
        b"L" * 16, 7, b"h" * 32, 9, 650, 8, 2, (b"1" * 32, b"2" * 32), b"e" * 16, SETTLEMENT.certificate.der
    )
    assert display(Kind.RECEIPT, sign_acknowledgement(SETTLEMENT.sign, ack)) == {
        "log": (b"L" * 16).hex(),
        "head_seq": 7,
        "count": 9,
        "sum_minor": 650,
        "verified_up_to": 8,
        "set_aside": 2,
    }


def test_fork_proof_shows_the_log_and_where_it_forked():
    log = LogWriter(BAR)
    log.append(999, b"")
    twin = log.fork()
    for branch, body in ((log, b"one"), (twin, b"other")):
        branch.append(999, body)
    proof = prove_fork(log.entries[0], log.entries[2], twin.entries[2], VENUE.root)
    assert proof is not None
    assert display(Kind.FORK_PROOF, proof.body) == {"log": log.log_id.hex(), "at_seq": 2}
    foreign = display(Kind.FORK_PROOF, proof.body, Venue("Another").root)
    assert set(foreign) == {"malformed", "bytes"}


def test_revocation_shows_the_device_and_its_cutoffs():
    logs = sorted((LogWriter(BAR, number=number) for number in range(2)), key=lambda log: log.log_id)
    logs[1].append(999, b"")
    body = VENUE.revocation(BAR, (logs[0], 0), (logs[1], 1), number=3)
    cutoffs = [{"log": log.log_id.hex(), "seq": seq, "id": log.ids[seq].hex()} for seq, log in enumerate(logs)]
    assert display(Kind.REVOCATION, body) == {"serial": str(BAR.certificate.serial), "number": 3, "cut": cutoffs}


def test_bundle_key_shows_its_generation_and_recipients():
    body = encode_sealed_keys(KeyName(4, b"k" * 16), {12: bytes(BOX_BYTES), 2**100: bytes(BOX_BYTES)})
    assert display(Kind.BUNDLE_KEY, body) == {
        "generation": 4,
        "key_id": (b"k" * 16).hex(),
        "sealed_for": ["12", str(2**100)],
    }


def test_venue_change_shows_its_hash_its_number_and_its_operations():
    log = LogWriter(OFFICE, Lane.CONTROL)
    fields = make_config(event=b"2031", card_id_key=b"k" * 16)
    raw = make_initial_change(log.log_id, fields)
    assert display(Kind.VENUE_CHANGE, raw) == {
        "change": hashlib.sha256(raw[8:]).hexdigest(),
        "change_seq": 1,
        "operations": 9,
    }
