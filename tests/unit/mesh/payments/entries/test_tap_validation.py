"""Decoding and validation of TAP and ABORT bodies, at the boundary of each rule."""

import hashlib
from copy import replace
from types import SimpleNamespace

import pytest

from mesh.core.chain import KnownHead
from mesh.core.codec import NotCanonical, TooLarge, encode
from mesh.core.kinds import Operation, Role
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, CARD_SLOT_BYTES_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.entries import tap_body, tap_validation
from mesh.payments.entries.tap_validation import (
    LogAuthor,
    TapRejection,
    ValidTap,
    VoidOrReissue,
    read_tap,
    validate_taps,
)
from mesh.payments.entries.transaction import BLANK, CORRECTED, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import WristbandRecord, key_id
from tests.support.factory import Venue

KEY = b"bar1"
AUTHOR = LogAuthor(KEY, frozenset({Operation.ISSUE, Operation.TOP_UP, Operation.SALE}), bytes(32))
WRISTBAND, EVENT, TAP_ID, DOCUMENT = b"wristbnd", b"2031", b"i" * 16, b"d" * 32
ISSUED = WristbandRecord(WRISTBAND, EVENT, 1, 2000, 300, 7, 1, b"till", bytes(8))
SOLD = WristbandRecord(WRISTBAND, EVENT, 2, 1350, 950, 7, 1, KEY, hashlib.sha256(ISSUED.encode()).digest()[:8])
SALE = tap_body.TapBody(TAP_ID, Operation.SALE, 650, ISSUED.encode(), SOLD.encode(), DOCUMENT)
FIRST = WristbandRecord(WRISTBAND, EVENT, 1, 500, 0, 0, 0, KEY, bytes(8))
ISSUE = tap_body.TapBody(TAP_ID, Operation.ISSUE, 500, b"", FIRST.encode(), DOCUMENT)
VALID_SALE = (WRISTBAND, hashlib.sha256(ISSUED.encode()).digest()[:16])
VALID_ISSUE = (WRISTBAND, bytes(16))


def validate(tap, author=AUTHOR):
    """Validate a tap between two valid ones, whose results it must not affect."""
    before, verdict, after = validate_taps(tap_body.decode_taps([ISSUE.encode(), tap.encode(), SALE.encode()]), author)
    if author is AUTHOR:
        assert (before, after) == (VALID_ISSUE, VALID_SALE)
    return verdict


def sale(read=ISSUED, **changes):
    """Return a sale of 650 that consumes `read`, with `changes` applied to its written record."""
    written = replace(SOLD, balance=read.balance - 650, parent=hashlib.sha256(read.encode()).digest()[:8])
    return replace(SALE, witness=read.encode(), written=replace(written, **changes).encode())


def issue(amount_minor=500, **changes):
    return replace(ISSUE, amount_minor=amount_minor, written=replace(FIRST, **changes).encode())


# -- Valid taps --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("tap", "expected"),
    [
        (SALE, VALID_SALE),
        (replace(sale(balance=2650), operation=Operation.TOP_UP), VALID_SALE),
        # No reader issues over an existing record, but the signer took a guest's money, so it acts as a top-up.
        (replace(sale(balance=2650), operation=Operation.ISSUE), VALID_SALE),
        (ISSUE, VALID_ISSUE),
        (issue(0, balance=0), VALID_ISSUE),
    ],
)
def test_valid_tap_yields_its_wristband_and_consumed_record(tap, expected):
    assert validate(tap) == expected


def test_valid_tap_becomes_a_transaction():
    result = read_tap(SALE.encode(), AUTHOR, entry_id=b"e" * 16 + b"f" * 16, log=3, seq=9)
    written = hashlib.sha256(SOLD.encode()).digest()[:16]
    assert result == ValidTap(
        WRISTBAND, Transaction(VALID_SALE[1], written, TAP_ID, b"e" * 16, 3, 9, 650, Operation.SALE, KEY)
    )


def test_record_hashes_exclude_the_signature():
    sealed = replace(SALE, witness=SALE.witness + b"s" * 64, written=SALE.written + b"t" * 64)
    bare, result = (read_tap(tap.encode(), AUTHOR, entry_id=bytes(32), log=0, seq=1) for tap in (SALE, sealed))
    assert result == bare
    assert tap_validation.consumed_hash(sealed.witness) == VALID_SALE[1] == tap_validation.consumed_hash(SALE.witness)
    assert tap_validation.consumed_hash(b"") == BLANK


def test_read_tap_returns_the_rejection():
    assert read_tap(b"garbage", AUTHOR, entry_id=bytes(32), log=0, seq=1) is TapRejection.MALFORMED
    greedy = replace(SALE, amount_minor=649)
    assert read_tap(greedy.encode(), AUTHOR, entry_id=bytes(32), log=0, seq=1) is TapRejection.WRONG_BALANCE


# -- Roles -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("roles", "expected"),
    [
        ({Role.TILL}, set(Operation) - {Operation.SALE, Operation.VOID, Operation.DEPOSIT_RETURN}),
        ({Role.READER}, {Operation.SALE, Operation.VOID, Operation.DEPOSIT_RETURN}),
        ({Role.READER, Role.TILL}, set(Operation)),
        ({Role.MANAGER, Role.COURIER, Role.GATEWAY, Role.SETTLEMENT}, set()),
    ],
)
def test_operations_allowed_for_each_role(roles, expected):
    assert tap_validation.allowed_operations(frozenset(roles)) == expected
    device = Venue().device("device", *roles)
    assert tap_validation.author_of(device.certificate) == LogAuthor(
        key_id(device.public_key), frozenset(expected), device.public_key
    )


@pytest.mark.proves("M7")
def test_operation_of_another_role_is_invalid():
    no_roles = LogAuthor(KEY, frozenset(), bytes(32))
    for tap in (SALE, ISSUE, VOID, REISSUE):
        assert validate(tap, no_roles) is TapRejection.ROLE
    seller = LogAuthor(KEY, tap_validation.allowed_operations(frozenset({Role.READER})), bytes(32))
    assert validate(REISSUE, seller) is TapRejection.ROLE
    assert validate(replace(SALE, operation=Operation.REFUND), seller) is TapRejection.ROLE


# -- Voids and reissues ------------------------------------------------------------------------------------------------

ALL_ROLES = LogAuthor(KEY, frozenset(Operation), bytes(32))
RAISED = replace(SOLD, balance=2650)
VOID = replace(SALE, operation=Operation.VOID, written=RAISED.encode(), about=b"v" * 16)
LOST = replace(ISSUED, card=b"lostband", balance=650)
REISSUE = replace(VOID, operation=Operation.REISSUE, about=LOST.encode())


def test_void_names_the_voided_tap():
    assert validate(VOID, ALL_ROLES) == VoidOrReissue(*VALID_SALE, Operation.VOID, voided=b"v" * 16)
    assert validate(replace(VOID, about=b""), ALL_ROLES) is TapRejection.MALFORMED
    assert validate(replace(VOID, amount_minor=1), ALL_ROLES) is TapRejection.WRONG_BALANCE


def test_reissue_consumes_a_record_of_each_wristband():
    consumed = hashlib.sha256(LOST.encode()).digest()[:16]
    assert validate(REISSUE, ALL_ROLES) == VoidOrReissue(*VALID_SALE, Operation.REISSUE, replaced=(LOST.card, consumed))
    result = read_tap(REISSUE.encode(), ALL_ROLES, entry_id=b"e" * 32, log=3, seq=9)
    assert isinstance(result, ValidTap) and result.replaced is not None
    assert (result.card, result.fact.operation, result.fact.delta_minor) == (WRISTBAND, Operation.REISSUE, 650)
    old = result.replaced
    assert (old.card, old.fact.consumed, old.fact.operation) == (LOST.card, consumed, MOVED_AWAY)
    assert (old.fact.delta_minor, old.fact.written, old.replaced) == (-650, result.fact.written, None)


def test_reissue_onto_the_same_wristband_is_a_correction():
    assert validate(replace(REISSUE, about=ISSUED.encode()), ALL_ROLES) == VoidOrReissue(*VALID_SALE, CORRECTED)
    other = replace(ISSUED, balance=1)
    assert validate(replace(REISSUE, about=other.encode()), ALL_ROLES) is TapRejection.BAD_REISSUE


@pytest.mark.parametrize(
    ("lost", "why"),
    [
        (replace(LOST, event=b"2030"), TapRejection.BAD_REISSUE),
        (replace(LOST, balance=AMOUNT_MINOR_MAX + 1), TapRejection.MALFORMED),
        (replace(LOST, offline_spent=AMOUNT_MINOR_MAX + 1), TapRejection.MALFORMED),
    ],
)
def test_reissue_of_a_foreign_or_malformed_record_is_rejected(lost, why):
    assert validate(replace(REISSUE, about=lost.encode()), ALL_ROLES) is why
    assert validate(replace(REISSUE, about=b"\x02" + LOST.encode()[1:]), ALL_ROLES) is TapRejection.MALFORMED


@pytest.mark.parametrize(
    "tap", [replace(SALE, about=b"v" * 16), replace(VOID, about=b"v" * 42), replace(REISSUE, about=b"v" * 16)]
)
def test_about_field_must_match_the_operation(tap):
    assert tap_body.decode_taps([SALE.encode(), tap.encode(), VOID.encode()])[1] is None
    with pytest.raises(tap_body.BadTapBody):
        tap_body.decode_tap(tap.encode())


# -- Records -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", ["written", "witness"])
def test_truncated_record_or_wrong_version_is_malformed(name):
    record = getattr(SALE, name)
    for invalid in (record[:-1], b"\x00" + record[1:], b"\x02" + record[1:]):
        assert validate(replace(SALE, **{name: invalid})) is TapRejection.MALFORMED


@pytest.mark.parametrize(("name", "amount"), [("balance", AMOUNT_MINOR_MAX), ("offline_spent", 500)])
def test_amount_limits_of_both_records(name, amount):
    largest, too_large = {name: AMOUNT_MINOR_MAX}, {name: AMOUNT_MINOR_MAX + 1}
    assert validate(issue(amount, **largest)) == VALID_ISSUE
    assert validate(issue(amount, **too_large)) is TapRejection.MALFORMED
    assert isinstance(validate(sale(replace(ISSUED, **largest))), tuple)
    assert validate(sale(replace(ISSUED, **too_large))) is TapRejection.MALFORMED


@pytest.mark.parametrize(
    ("tap", "rejection"),
    [
        (sale(reader=b"bar2"), TapRejection.FOREIGN_RECORD),
        (issue(reader=b"bar2"), TapRejection.FOREIGN_RECORD),
        (sale(replace(ISSUED, card=b"wristbnE")), TapRejection.FOREIGN_RECORD),
        (sale(replace(ISSUED, card=b"Wristbnd")), TapRejection.FOREIGN_RECORD),
        (sale(replace(ISSUED, event=b"2032")), TapRejection.FOREIGN_RECORD),
        *((sale(seq=seq), TapRejection.NOT_A_CHILD) for seq in (0, 1, 3)),
        *((issue(seq=seq), TapRejection.NOT_A_CHILD) for seq in (0, 2)),
        (sale(parent=SOLD.parent[:-1] + bytes([SOLD.parent[-1] ^ 1])), TapRejection.NOT_A_CHILD),
        (sale(parent=bytes(8)), TapRejection.NOT_A_CHILD),
        (issue(parent=bytes(7) + b"\x01"), TapRejection.NOT_A_CHILD),
        *((sale(balance=balance), TapRejection.WRONG_BALANCE) for balance in (1349, 1351, 2650)),
        *((issue(balance=balance), TapRejection.WRONG_BALANCE) for balance in (499, 501)),
        (issue(amount_minor=499), TapRejection.WRONG_BALANCE),
        (replace(SALE, operation=Operation.TOP_UP), TapRejection.WRONG_BALANCE),
    ],
)
def test_written_record_must_follow_the_consumed_one(tap, rejection):
    assert validate(tap) is rejection


def test_malformed_body_does_not_affect_the_rest_of_its_batch():
    results = validate_taps(tap_body.decode_taps([b"\xff", SALE.encode(), b"", ISSUE.encode()]), AUTHOR)
    assert results == [TapRejection.MALFORMED, VALID_SALE, TapRejection.MALFORMED, VALID_ISSUE]


# -- Bodies --------------------------------------------------------------------------------------------------------

SALE_VALUES = [TAP_ID, 2, 650, ISSUED.encode(), SOLD.encode(), DOCUMENT]


def decode_values(body):
    """Decode a body alone and in a batch, and check that the results agree."""
    before, values, after = tap_body.decode_taps([SALE.encode(), body, ISSUE.encode()])
    assert before is not None and after is not None
    assert tap_body.decode_taps([body]) == [values]
    return values


def test_tap_body_is_read_field_by_field():
    assert tap_body.decode_tap(encode(SALE_VALUES)) == SALE
    assert SALE.encode() == encode(SALE_VALUES)
    assert isinstance(tap_body.decode_tap(SALE.encode()).operation, Operation)
    assert list(decode_values(SALE.encode()) or ()) == SALE_VALUES


@pytest.mark.parametrize(
    ("index", "valid", "invalid"),
    [
        (0, [TAP_ID], [TAP_ID[:-1], TAP_ID + b"i", "i" * 16]),
        (1, [0, max(Operation)], [-1, max(Operation) + 1, True, b"\x02"]),
        (2, [0, AMOUNT_MINOR_MAX], [-1, AMOUNT_MINOR_MAX + 1, False, b"650"]),
        (3, [b"", bytes(CARD_SLOT_BYTES_MAX)], [bytes(CARD_SLOT_BYTES_MAX + 1), "witness", None]),
        (4, [b"w", bytes(CARD_SLOT_BYTES_MAX)], [b"", bytes(CARD_SLOT_BYTES_MAX + 1), "written"]),
        (5, [DOCUMENT], [DOCUMENT[:-1], DOCUMENT + b"d", "d" * 32, None]),
    ],
)
def test_field_types_and_ranges(index, valid, invalid):
    def body_with(value):
        return encode([*SALE_VALUES[:index], value, *SALE_VALUES[index + 1 :]])

    for value in valid:
        assert decode_values(body_with(value))[index] == value
        tap_body.decode_tap(body_with(value))
    for value in invalid:
        assert decode_values(body_with(value)) is None
        with pytest.raises(tap_body.BadTapBody):
            tap_body.decode_tap(body_with(value))


@pytest.mark.parametrize("values", [SALE_VALUES[:-1], [*SALE_VALUES, 0], []])
def test_tap_has_six_values(values):
    assert decode_values(encode(values)) is None
    with pytest.raises(tap_body.BadTapBody):
        tap_body.check_tap_values(values)
    with pytest.raises(tap_body.BadTapBody):
        tap_body.check_tap_values(tuple(SALE_VALUES))


def test_non_canonical_tap_is_rejected():
    body = SALE.encode()
    for data in (body + b"\x00", b"\x98\x06" + body[1:], body[:-1], b"", b"\x80", b"\x01"):
        assert decode_values(data) is None
        with pytest.raises(PeerError):
            tap_body.decode_tap(data)
    with pytest.raises(NotCanonical):
        tap_body.decode_tap(body + b"\x00")


def test_oversized_bodies_are_not_decoded():
    for decode in (tap_body.decode_tap, tap_body.decode_abort):
        with pytest.raises(TooLarge):
            decode(bytes(ENTRY_BODY_BYTES_MAX + 1))


def test_abort_round_trip():
    abort = tap_body.AbortBody(TAP_ID, b"w" * 32)
    assert abort.encode() == encode([TAP_ID, b"w" * 32])
    assert tap_body.decode_abort(abort.encode()) == abort


@pytest.mark.parametrize(
    "values",
    [
        [TAP_ID[:-1], b"w" * 32],
        [TAP_ID + b"i", b"w" * 32],
        [TAP_ID, b"w" * 31],
        [TAP_ID, b"w" * 33],
        [TAP_ID, 7],
        ["i" * 16, b"w" * 32],
        [TAP_ID],
        [TAP_ID, b"w" * 32, 0],
    ],
)
def test_malformed_abort_is_rejected(values):
    with pytest.raises(tap_body.BadTapBody):
        tap_body.decode_abort(encode(values))


@pytest.mark.parametrize(("author", "applies"), [(AUTHOR, True), (replace(AUTHOR, log_key=b"k" * 32), False)])
def test_colliding_key_id_cannot_abort_another_devices_tap(author, applies):
    tap_log = SimpleNamespace(log_id=bytes(16), author=AUTHOR)
    abort_log = SimpleNamespace(log_id=b"l" * 16, author=author, known_heads=[KnownHead(bytes(16), 9, bytes(32))])
    assert tap_validation.abort_applies(abort_log, 1, tap_log, 9) is applies
