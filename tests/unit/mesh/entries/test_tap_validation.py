"""Decoding and validation of TAP and ABORT bodies, at the boundary of each rule."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Final

import pytest

from mesh.core.chain import KnownHead
from mesh.core.codec import NotCanonical, TooLarge, encode
from mesh.core.kinds import Operation, Role
from mesh.entries import tap_body
from mesh.entries.tap_validation import (
    LogAuthor,
    TapRejection,
    TapValidation,
    ValidTap,
    VoidOrReissue,
    abort_applies,
    allowed_operations,
    author_of,
    consumed_hash,
    read_tap,
    validate_taps,
)
from mesh.entries.transaction import BLANK, CORRECTED, MOVED_AWAY, Transaction
from mesh.entries.wristband_record import WristbandRecord, key_id
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, CARD_SLOT_BYTES_MAX, ENTRY_BODY_BYTES_MAX
from tests.factory import Venue

KEY: Final = b"bar1"
AUTHOR: Final = LogAuthor(KEY, frozenset({Operation.ISSUE, Operation.TOP_UP, Operation.SALE}), bytes(32))
CARD, EVENT, TAP_ID, DOCUMENT = b"wristbnd", b"2031", b"i" * 16, b"d" * 32
ISSUED: Final = WristbandRecord(CARD, EVENT, 1, 2000, 300, 7, 1, b"till", bytes(8))
"""What a till wrote; the record that a sale reads."""
SOLD: Final = WristbandRecord(CARD, EVENT, 2, 1350, 950, 7, 1, KEY, hashlib.sha256(ISSUED.encode()).digest()[:8])
SALE: Final = tap_body.TapBody(TAP_ID, Operation.SALE, 650, ISSUED.encode(), SOLD.encode(), DOCUMENT)
FIRST: Final = WristbandRecord(CARD, EVENT, 1, 500, 0, 0, 0, KEY, bytes(8))
ISSUE: Final = tap_body.TapBody(TAP_ID, Operation.ISSUE, 500, b"", FIRST.encode(), DOCUMENT)
SALE_COUNTS: Final = (CARD, hashlib.sha256(ISSUED.encode()).digest()[:16])
ISSUE_COUNTS: Final = (CARD, bytes(16))


def judged(tap: tap_body.TapBody, author: LogAuthor = AUTHOR) -> TapValidation:
    """Validate a tap between two valid ones, whose results it must not affect."""
    before, verdict, after = validate_taps(tap_body.decode_taps([ISSUE.encode(), tap.encode(), SALE.encode()]), author)
    if author is AUTHOR:
        assert (before, after) == (ISSUE_COUNTS, SALE_COUNTS)
    return verdict


def sale(
    *,
    read: WristbandRecord = ISSUED,
    written: Callable[[WristbandRecord], WristbandRecord] = lambda record: record,
    amount: int = 650,
) -> tap_body.TapBody:
    """The honest sale over the record `read`, with its written record changed."""
    honest = replace(
        SOLD, balance=max(0, read.balance - amount), parent=hashlib.sha256(read.encode()).digest()[:8], seq=read.seq + 1
    )
    return tap_body.TapBody(TAP_ID, Operation.SALE, amount, read.encode(), written(honest).encode(), DOCUMENT)


# -- Valid taps --------------------------------------------------------------------------------------------------------


def test_valid_tap_is_known_by_its_wristband_and_the_record_it_consumed() -> None:
    assert judged(SALE) == SALE_COUNTS
    assert judged(ISSUE) == ISSUE_COUNTS


def test_valid_tap_becomes_a_transaction_with_everything_an_account_needs() -> None:
    found = read_tap(SALE.encode(), AUTHOR, entry_id=b"e" * 16 + b"f" * 16, log=3, seq=9)
    written = hashlib.sha256(SOLD.encode()).digest()[:16]
    assert found == ValidTap(
        CARD, Transaction(SALE_COUNTS[1], written, TAP_ID, b"e" * 16, 3, 9, 650, Operation.SALE, KEY)
    )


def test_the_signature_is_no_part_of_what_a_tap_consumed_or_wrote() -> None:
    sealed = replace(SALE, witness=SALE.witness + b"s" * 64, written=SALE.written + b"t" * 64)
    bare, found = (read_tap(tap.encode(), AUTHOR, entry_id=bytes(32), log=0, seq=1) for tap in (SALE, sealed))
    assert found == bare
    assert consumed_hash(sealed.witness) == SALE_COUNTS[1] == consumed_hash(SALE.witness)
    assert consumed_hash(b"") == BLANK


def test_read_tap_returns_the_rejection() -> None:
    assert read_tap(b"garbage", AUTHOR, entry_id=bytes(32), log=0, seq=1) is TapRejection.MALFORMED
    greedy = replace(SALE, amount_minor=649)
    assert read_tap(greedy.encode(), AUTHOR, entry_id=bytes(32), log=0, seq=1) is TapRejection.WRONG_BALANCE


def test_top_up_adds_and_a_sale_takes_away() -> None:
    up = replace(SOLD, balance=2650)
    assert judged(replace(SALE, operation=Operation.TOP_UP, written=up.encode())) == SALE_COUNTS
    assert judged(replace(SALE, written=up.encode())) is TapRejection.WRONG_BALANCE
    assert judged(replace(SALE, operation=Operation.TOP_UP)) is TapRejection.WRONG_BALANCE


# -- Roles -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("roles", "expected"),
    [
        ({Role.TILL}, set(Operation) - {Operation.SALE, Operation.VOID}),
        ({Role.READER}, {Operation.SALE, Operation.VOID}),
        ({Role.READER, Role.TILL}, set(Operation)),
        ({Role.MANAGER, Role.COURIER, Role.GATEWAY, Role.SETTLEMENT}, set()),
    ],
)
def test_tills_raise_balances_readers_sell_and_nobody_else_does_either(
    roles: set[Role], expected: set[Operation]
) -> None:
    assert allowed_operations(frozenset(roles)) == expected
    device = Venue().device("device", *roles)
    assert author_of(device.certificate) == LogAuthor(key_id(device.public_key), frozenset(expected), device.public_key)


@pytest.mark.proves("M7")
def test_operation_of_another_role_is_invalid() -> None:
    nobody = LogAuthor(KEY, frozenset(), bytes(32))
    for tap in (SALE, ISSUE, VOID, REISSUE):
        assert judged(tap, nobody) is TapRejection.ROLE
    seller = LogAuthor(KEY, allowed_operations(frozenset({Role.READER})), bytes(32))
    assert judged(REISSUE, seller) is TapRejection.ROLE
    assert judged(replace(SALE, operation=Operation.REFUND), seller) is TapRejection.ROLE


# -- Voids and reissues ------------------------------------------------------------------------------------------------

ANYBODY: Final = LogAuthor(KEY, frozenset(Operation), bytes(32))
RAISED: Final = replace(SOLD, balance=2650)
VOID: Final = replace(SALE, operation=Operation.VOID, written=RAISED.encode(), about=b"v" * 16)
LOST: Final = replace(ISSUED, card=b"lostband", balance=650)
REISSUE: Final = replace(VOID, operation=Operation.REISSUE, about=LOST.encode())


def test_void_names_the_voided_tap() -> None:
    assert judged(VOID, ANYBODY) == VoidOrReissue(*SALE_COUNTS, Operation.VOID, voided=b"v" * 16)
    assert judged(replace(VOID, about=b""), ANYBODY) is TapRejection.MALFORMED
    assert judged(replace(VOID, amount_minor=1), ANYBODY) is TapRejection.WRONG_BALANCE


def test_reissue_consumes_a_record_of_each_wristband() -> None:
    consumed = hashlib.sha256(LOST.encode()).digest()[:16]
    assert judged(REISSUE, ANYBODY) == VoidOrReissue(*SALE_COUNTS, Operation.REISSUE, replaced=(LOST.card, consumed))
    found = read_tap(REISSUE.encode(), ANYBODY, entry_id=b"e" * 32, log=3, seq=9)
    assert isinstance(found, ValidTap) and found.replaced is not None
    assert (found.card, found.fact.operation, found.fact.delta_minor) == (CARD, Operation.REISSUE, 650)
    old = found.replaced
    assert (old.card, old.fact.consumed, old.fact.operation) == (LOST.card, consumed, MOVED_AWAY)
    assert (old.fact.delta_minor, old.fact.written, old.replaced) == (-650, found.fact.written, None)


def test_reissue_onto_the_same_wristband_is_a_correction_of_the_record_it_showed() -> None:
    assert judged(replace(REISSUE, about=ISSUED.encode()), ANYBODY) == VoidOrReissue(*SALE_COUNTS, CORRECTED)
    other = replace(ISSUED, balance=1)
    assert judged(replace(REISSUE, about=other.encode()), ANYBODY) is TapRejection.BAD_REISSUE


@pytest.mark.parametrize(
    ("lost", "why"),
    [
        (replace(LOST, event=b"2030"), TapRejection.BAD_REISSUE),
        (replace(LOST, balance=AMOUNT_MINOR_MAX + 1), TapRejection.MALFORMED),
        (replace(LOST, offline_spent=AMOUNT_MINOR_MAX + 1), TapRejection.MALFORMED),
    ],
)
def test_reissue_of_no_record_of_this_event_is_invalid(lost: WristbandRecord, why: TapRejection) -> None:
    assert judged(replace(REISSUE, about=lost.encode()), ANYBODY) is why
    assert judged(replace(REISSUE, about=b"\x02" + LOST.encode()[1:]), ANYBODY) is TapRejection.MALFORMED


@pytest.mark.parametrize(
    "tap", [replace(SALE, about=b"v" * 16), replace(VOID, about=b"v" * 42), replace(REISSUE, about=b"v" * 16)]
)
def test_only_a_void_and_a_reissue_have_a_seventh_value_each_of_one_length(tap: tap_body.TapBody) -> None:
    assert tap_body.decode_taps([SALE.encode(), tap.encode(), VOID.encode()])[1] is None
    with pytest.raises(tap_body.BadTapBody):
        tap_body.decode_tap(tap.encode())


# -- Records -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", ["written", "witness"])
def test_record_may_come_without_its_signature_but_not_one_byte_shorter(name: str) -> None:
    assert judged(SALE) == SALE_COUNTS
    assert judged(replace(SALE, **{name: getattr(SALE, name)[:-1]})) is TapRejection.MALFORMED


@pytest.mark.parametrize("version", [b"\x00", b"\x02"])
@pytest.mark.parametrize("name", ["written", "witness"])
def test_record_of_another_version_is_malformed(name: str, version: bytes) -> None:
    assert judged(replace(SALE, **{name: version + getattr(SALE, name)[1:]})) is TapRejection.MALFORMED


@pytest.mark.parametrize("name", ["balance", "offline_spent"])
def test_amounts_of_the_written_record_end_at_the_largest_amount(name: str) -> None:
    at_most: dict[str, Any] = {name: AMOUNT_MINOR_MAX}
    largest = replace(FIRST, **at_most)
    amount = AMOUNT_MINOR_MAX if name == "balance" else 500
    fits = replace(ISSUE, amount_minor=amount, written=largest.encode())
    assert judged(fits) == ISSUE_COUNTS
    more: dict[str, Any] = {name: AMOUNT_MINOR_MAX + 1}
    over = replace(FIRST, **more)
    assert judged(replace(fits, written=over.encode())) is TapRejection.MALFORMED


@pytest.mark.parametrize("name", ["balance", "offline_spent"])
def test_amounts_of_the_record_read_end_at_the_largest_amount(name: str) -> None:
    at_most: dict[str, Any] = {name: AMOUNT_MINOR_MAX}
    more: dict[str, Any] = {name: AMOUNT_MINOR_MAX + 1}
    assert isinstance(judged(sale(read=replace(ISSUED, **at_most))), tuple)
    assert judged(sale(read=replace(ISSUED, **more))) is TapRejection.MALFORMED


def test_record_that_names_another_writer_is_foreign() -> None:
    assert judged(sale(written=lambda record: replace(record, reader=b"bar2"))) is TapRejection.FOREIGN_RECORD
    assert judged(replace(ISSUE, written=replace(FIRST, reader=b"bar2").encode())) is TapRejection.FOREIGN_RECORD


@pytest.mark.parametrize("change", [{"card": b"wristbnE"}, {"card": b"Wristbnd"}, {"event": b"2032"}])
def test_record_of_another_wristband_or_event_than_the_one_read_is_foreign(change: dict[str, Any]) -> None:
    assert judged(sale(read=replace(ISSUED, **change))) is TapRejection.FOREIGN_RECORD


@pytest.mark.parametrize("seq", [0, 1, 3])
def test_record_whose_seq_is_not_the_next_is_no_child(seq: int) -> None:
    assert judged(sale(written=lambda record: replace(record, seq=seq))) is TapRejection.NOT_A_CHILD


def test_record_that_names_another_parent_is_no_child() -> None:
    flipped = SOLD.parent[:-1] + bytes([SOLD.parent[-1] ^ 1])
    assert judged(sale(written=lambda record: replace(record, parent=flipped))) is TapRejection.NOT_A_CHILD
    assert judged(sale(written=lambda record: replace(record, parent=bytes(8)))) is TapRejection.NOT_A_CHILD


@pytest.mark.parametrize("change", [{"seq": 0}, {"seq": 2}, {"parent": b"\x00" * 7 + b"\x01"}])
def test_the_first_record_of_a_wristband_is_number_one_and_has_no_parent(change: dict[str, Any]) -> None:
    assert judged(replace(ISSUE, written=replace(FIRST, **change).encode())) is TapRejection.NOT_A_CHILD


@pytest.mark.parametrize("change", [-1, 1])
def test_balance_one_cent_off_is_invalid(change: int) -> None:
    off = sale(written=lambda record: replace(record, balance=record.balance + change))
    assert judged(off) is TapRejection.WRONG_BALANCE
    assert judged(replace(ISSUE, written=replace(FIRST, balance=500 + change).encode())) is TapRejection.WRONG_BALANCE


def test_first_record_with_an_unfunded_balance_is_invalid() -> None:
    assert judged(replace(ISSUE, amount_minor=499)) is TapRejection.WRONG_BALANCE
    empty = replace(FIRST, balance=0)
    assert judged(replace(ISSUE, amount_minor=0, written=empty.encode())) == ISSUE_COUNTS


def test_issue_over_a_record_counts_as_a_top_up_would() -> None:
    """No reader writes one; but whoever signed it took somebody's money."""
    raised = sale(written=lambda record: replace(record, balance=ISSUED.balance + 650))
    assert judged(replace(raised, operation=Operation.ISSUE)) == judged(replace(raised, operation=Operation.TOP_UP))
    assert judged(replace(raised, operation=Operation.ISSUE)) == SALE_COUNTS


def test_body_that_cannot_be_read_is_malformed_and_the_next_is_judged_all_the_same() -> None:
    assert validate_taps(tap_body.decode_taps([b"\xff", SALE.encode(), b"", ISSUE.encode()]), AUTHOR) == [
        TapRejection.MALFORMED,
        SALE_COUNTS,
        TapRejection.MALFORMED,
        ISSUE_COUNTS,
    ]


# -- Bodies --------------------------------------------------------------------------------------------------------

HONEST: Final[list[Any]] = [TAP_ID, 2, 650, ISSUED.encode(), SOLD.encode(), DOCUMENT]


def changed(at: int, value: Any) -> bytes:
    """The honest body with one value exchanged."""
    return encode([*HONEST[:at], value, *HONEST[at + 1 :]])


def both_readings(body: bytes) -> tap_body.TapValues | None:
    """Decode a body alone and in a batch, and check that the results agree."""
    alone = tap_body.decode_taps([body])
    assert tap_body.decode_taps([SALE.encode(), body, ISSUE.encode()])[1:2] == alone
    assert [values is not None for values in tap_body.decode_taps([SALE.encode(), body, ISSUE.encode()])][::2] == [
        True,
        True,
    ]
    return alone[0]


def test_tap_body_is_read_field_by_field() -> None:
    assert tap_body.decode_tap(encode(HONEST)) == SALE
    assert SALE.encode() == encode(HONEST)
    assert isinstance(tap_body.decode_tap(SALE.encode()).operation, Operation)
    assert list(both_readings(SALE.encode()) or ()) == HONEST


@pytest.mark.parametrize(
    ("at", "value"),
    [
        (1, 0),
        (1, max(Operation)),
        (2, 0),
        (2, AMOUNT_MINOR_MAX),
        (3, b""),
        (3, bytes(CARD_SLOT_BYTES_MAX)),
        (4, b"w"),
        (4, bytes(CARD_SLOT_BYTES_MAX)),
    ],
)
def test_values_at_the_end_of_their_range_are_read(at: int, value: Any) -> None:
    values = both_readings(changed(at, value))
    assert values is not None
    assert values[at] == value
    tap_body.decode_tap(changed(at, value))


@pytest.mark.parametrize(
    ("at", "value"),
    [
        (0, TAP_ID[:-1]),
        (0, TAP_ID + b"i"),
        (0, "i" * 16),
        (1, -1),
        (1, max(Operation) + 1),
        (1, True),
        (1, b"\x02"),
        (2, -1),
        (2, AMOUNT_MINOR_MAX + 1),
        (2, False),
        (2, b"650"),
        (3, bytes(CARD_SLOT_BYTES_MAX + 1)),
        (3, "witness"),
        (3, None),
        (4, b""),
        (4, bytes(CARD_SLOT_BYTES_MAX + 1)),
        (4, "written"),
        (5, DOCUMENT[:-1]),
        (5, DOCUMENT + b"d"),
        (5, "d" * 32),
        (5, None),
    ],
)
def test_values_of_another_type_or_out_of_range_are_no_tap(at: int, value: Any) -> None:
    body = changed(at, value)
    assert both_readings(body) is None
    with pytest.raises(tap_body.BadTapBody):
        tap_body.decode_tap(body)


@pytest.mark.parametrize("values", [HONEST[:-1], [*HONEST, 0], []])
def test_tap_has_six_values(values: list[Any]) -> None:
    assert both_readings(encode(values)) is None
    with pytest.raises(tap_body.BadTapBody):
        tap_body.check_tap_values(values)
    with pytest.raises(tap_body.BadTapBody):
        tap_body.check_tap_values(tuple(HONEST))


def test_tap_that_is_not_in_its_one_encoding_is_none_and_its_neighbours_are_read() -> None:
    body = SALE.encode()
    for data in (body + b"\x00", b"\x98\x06" + body[1:], body[:-1], b"", b"\x80", b"\x01"):
        assert both_readings(data) is None
        with pytest.raises(PeerError):
            tap_body.decode_tap(data)
    with pytest.raises(NotCanonical):
        tap_body.decode_tap(body + b"\x00")


def test_bodies_beyond_the_bound_of_an_entry_are_not_decoded() -> None:
    for decode in (tap_body.decode_tap, tap_body.decode_abort):
        with pytest.raises(TooLarge):
            decode(bytes(ENTRY_BODY_BYTES_MAX + 1))


def test_abort_body_names_the_tap_and_the_record_it_may_have_left() -> None:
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
def test_abort_of_another_shape_is_refused(values: list[Any]) -> None:
    with pytest.raises(tap_body.BadTapBody):
        tap_body.decode_abort(encode(values))


@dataclass(frozen=True)
class Named:
    """The attributes of a log that `abort_applies` needs."""

    log_id: bytes
    author: LogAuthor
    known_heads: tuple[KnownHead, ...] = ()


def test_colliding_key_id_cannot_abort_another_devices_tap() -> None:
    imitator = LogAuthor(KEY, AUTHOR.operations, b"k" * 32)
    tap_log = Named(bytes(16), AUTHOR)
    known = (KnownHead(bytes(16), 9, bytes(32)),)
    assert abort_applies(Named(b"l" * 16, AUTHOR, known), 1, tap_log, 9)
    assert not abort_applies(Named(b"l" * 16, imitator, known), 1, tap_log, 9)
