"""Parsing of untrusted Automerge changes, at the boundary of each limit."""

import hashlib

import pytest

from mesh import limits
from mesh.core.kinds import Role
from mesh.payments.entries.automerge_change import BadChange, Change, ChangeTooBig, parse_change
from mesh.payments.views.config.causal_closure import ExclusionReason
from mesh.payments.views.config.document import RefusedChange, VenueConfigView
from tests.support.automerge_changes import ACTOR, content, framed, signed, unsigned

ACTION, RAW_COLUMN, KEY_STRING, BOOLEAN, INTEGER = 0x42, 0x57, 0x15, 0x34, 0x56
"""Specifications of columns; the low three bits are the type, bit 3 says that it is compressed."""
ROWS_MAX = limits.DOCUMENT_CHANGE_OPERATIONS_MAX


def parse(**fields):
    return parse_change(framed(content(**fields)))


def test_every_field_of_the_envelope_is_read():
    dependencies = [b"x" * 32, b"a" * 32]
    raw = framed(
        content(
            dependencies=dependencies,
            seq=unsigned(300),
            start_op=unsigned(70_000),
            time=signed(-1_000_000),
            message=b"for the second night",
            actors=[b"other actor", b""],
            columns=[(ACTION, signed(5) + b"\x01")],
        )
    )
    digest = hashlib.sha256(raw[8:]).digest()
    assert parse_change(raw) == Change(digest, ACTOR, 300, 70_000, 5, tuple(dependencies), raw)
    assert parse_change(raw).max_op == 70_004
    assert parse(start_op=unsigned(9)).max_op == 8


@pytest.mark.parametrize(("seq", "start_op"), [(0, 1), (1, 0), (0, 0)])
def test_change_numbered_from_zero_is_permanently_refused(seq, start_op):
    view = VenueConfigView()
    view.fold(
        ACTOR, 3, b"id", frozenset({Role.MANAGER}), framed(content(seq=unsigned(seq), start_op=unsigned(start_op)))
    )
    assert view.refused() == (RefusedChange(b"id", ACTOR, 3, "change and operation numbers must start at 1"),)
    assert view.stranded() == ()
    later = VenueConfigView()
    later.fold(ACTOR, 3, b"id", frozenset({Role.MANAGER}), framed(content(seq=unsigned(2))))
    assert (later.refused(), [item.why for item in later.stranded()]) == ((), [ExclusionReason.OUT_OF_ORDER])


PLAIN = framed(content())
NOT_A_CHANGE = "not an uncompressed Automerge change"


@pytest.mark.parametrize(
    ("raw", "message"),
    [
        *((raw, NOT_A_CHANGE) for raw in (b"", PLAIN[:8], b"\x84" + PLAIN[1:], PLAIN[:3] + b"\x84" + PLAIN[4:])),
        *((framed(content(), kind=kind), NOT_A_CHANGE) for kind in (b"\x00", b"\x02")),
        *((PLAIN[:at] + bytes([PLAIN[at] ^ 1]) + PLAIN[at + 1 :], "checksum") for at in (4, 7, 12, len(PLAIN) - 1)),
        *((framed(content(), length=len(content()) + error), "not exactly one change") for error in (-1, 1)),
        (framed(content(trailer=b"\x00")), "after the last column"),
    ],
)
def test_invalid_framing_is_rejected(raw, message):
    with pytest.raises(BadChange, match=message):
        parse_change(raw)


def test_truncated_change_is_rejected():
    whole = content(dependencies=[bytes(32)], message=b"m", actors=[b"a"], columns=[(ACTION, b"\x01\x01")])
    parse_change(framed(whole))
    for length in range(len(whole)):
        with pytest.raises(BadChange, match="ends too early"):
            parse_change(framed(whole[:length]))


# -- Bounds --------------------------------------------------------------------------------------------------------


def test_change_size_limit():
    spare = limits.ENTRY_BODY_BYTES_MAX - len(framed(content(message=bytes(20_000)))) + 20_000
    assert len(framed(content(message=bytes(spare)))) == limits.ENTRY_BODY_BYTES_MAX
    parse(message=bytes(spare))
    with pytest.raises(ChangeTooBig, match=f"a change of {limits.ENTRY_BODY_BYTES_MAX + 1} bytes"):
        parse(message=bytes(spare + 1))


def test_dependency_limit():
    hashes = [bytes([at % 256]) * 32 for at in range(limits.DOCUMENT_CHANGE_DEPENDENCIES_MAX)]
    assert parse(dependencies=hashes).dependencies == tuple(hashes)
    with pytest.raises(ChangeTooBig, match="257 dependencies where at most 256"):
        parse(dependencies=[*hashes, bytes(32)])


KEY, LONG_KEY = (unsigned(size) + b"k" * size for size in (256, 257))


@pytest.mark.parametrize(
    ("field", "largest", "too_large", "message"),
    [
        ("actor", b"a" * 64, b"a" * 65, "65 bytes where at most 64"),
        ("actors", [b"b" * 64], [b"b" * 65], "65 bytes where at most 64"),
        ("actors", [b"", b"b" * 64], [b"", b"b" * 65], "65 bytes where at most 64"),
        ("actors", [b""] * 4096, [b""] * 4097, "4097 actors where at most 4096"),
        ("columns", [(INTEGER, b"")] * 64, [(INTEGER, b"")] * 65, "65 columns where at most 64"),
    ],
)
def test_header_limits(field, largest, too_large, message):
    assert parse(**{field: largest}).actor == (largest if field == "actor" else ACTOR)
    with pytest.raises(ChangeTooBig, match=message):
        parse(**{field: too_large})


@pytest.mark.parametrize(
    ("column", "largest", "too_large", "message"),
    [
        (KEY_STRING, signed(2) + KEY + signed(-2) + KEY * 2, signed(2) + LONG_KEY, "257 bytes where at most 256"),
        (KEY_STRING, signed(-2) + KEY * 2, signed(-2) + KEY + LONG_KEY, "257 bytes where at most 256"),
        (KEY_STRING, signed(ROWS_MAX) + b"\x01a", signed(ROWS_MAX + 1) + b"\x01a", "operations"),
        (INTEGER, signed(ROWS_MAX) + b"\x00", signed(ROWS_MAX + 1) + b"\x00", "operations"),
        (BOOLEAN, unsigned(ROWS_MAX), unsigned(ROWS_MAX) + unsigned(1), "operations"),
        (
            BOOLEAN,
            unsigned(0) + unsigned(1000) + unsigned(1048),
            unsigned(0) + unsigned(1000) + unsigned(1049),
            "operations",
        ),
    ],
)
def test_other_columns_are_bounded_but_do_not_count_as_operations(column, largest, too_large, message):
    actions = (ACTION, signed(5) + b"\x01")
    assert parse(columns=[(column, largest), (RAW_COLUMN, b"\xff" * 300)]).operations == 0
    assert parse(columns=[(column, largest), actions, (column, largest)]).operations == 5
    with pytest.raises(ChangeTooBig, match=message):
        parse(columns=[actions, (column, too_large)])


def test_message_that_claims_more_than_an_entry_is_refused_for_its_size():
    claim = b"\x00\x01B\x01\x01\x00" + unsigned(limits.ENTRY_BODY_BYTES_MAX + 1)
    with pytest.raises(ChangeTooBig, match=f"{limits.ENTRY_BODY_BYTES_MAX + 1} bytes"):
        parse_change(framed(claim))
    with pytest.raises(BadChange, match="ends too early"):
        parse_change(framed(b"\x00\x01B\x01\x01\x00" + unsigned(limits.ENTRY_BODY_BYTES_MAX)))


@pytest.mark.parametrize("specification", [ACTION, RAW_COLUMN, KEY_STRING, BOOLEAN])
def test_compressed_column_is_rejected(specification):
    with pytest.raises(BadChange, match="a compressed column"):
        parse(columns=[(specification | 0x08, b"")])


@pytest.mark.parametrize(
    "encoded",
    [b"\xff" * 9 + b"\x01", b"\x81" + b"\x80" * 8 + b"\x00"],
)
def test_number_has_at_most_ten_bytes(encoded):
    value = sum((byte & 0x7F) << 7 * at for at, byte in enumerate(encoded))
    assert parse(seq=encoded).seq == value
    with pytest.raises(BadChange, match="longer than ten bytes"):
        parse(seq=encoded[:-1] + b"\x80\x00")


# -- Operations ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("rows", "operations"),
    [
        (b"", 0),
        (signed(1) + b"\x01", 1),
        (signed(63) + b"\x01", 63),
        (signed(64) + b"\x01", 64),
        (signed(ROWS_MAX) + b"\x01", ROWS_MAX),
        (signed(3) + b"\x80\x01", 3),
        (signed(-1) + b"\x01", 1),
        (signed(-3) + b"\x01\x02\x80\x03", 3),
        (signed(-64) + b"\x01" * 64, 64),
        (signed(-65) + b"\x01" * 65, 65),
        (b"\x00" + unsigned(1), 1),
        (b"\x00" + unsigned(ROWS_MAX), ROWS_MAX),
        (signed(2) + b"\x01" + signed(-2) + b"\x05\x06" + b"\x00" + unsigned(200), 204),
        (signed(ROWS_MAX - 1) + b"\x01" + signed(1) + b"\x02", ROWS_MAX),
    ],
)
def test_operations_are_the_rows_of_the_action_column(rows, operations):
    assert parse(columns=[(ACTION, rows)]).operations == operations


@pytest.mark.parametrize(
    "rows",
    [
        signed(ROWS_MAX + 1) + b"\x01",
        signed(ROWS_MAX) + b"\x01" + signed(1) + b"\x01",
        b"\x00" + unsigned(ROWS_MAX + 1),
        signed(-ROWS_MAX - 1) + b"\x01" * (ROWS_MAX + 1),
        signed(ROWS_MAX) + b"\x01" + b"\x00\x01",
    ],
)
def test_one_operation_too_many_is_refused(rows):
    with pytest.raises(ChangeTooBig, match="at most 2048 operations"):
        parse(columns=[(ACTION, rows)])


@pytest.mark.parametrize(
    ("specification", "rows"),
    [
        (ACTION, signed(2)),
        (ACTION, signed(-2) + b"\x01"),
        (ACTION, b"\x00"),
        (ACTION, signed(1) + b"\x80"),
        (BOOLEAN, b"\x80"),
        (KEY_STRING, signed(1) + b"\x02a"),
        (KEY_STRING, signed(-2) + b"\x01a"),
    ],
)
def test_truncated_column_is_rejected(specification, rows):
    with pytest.raises(BadChange, match="ends too early"):
        parse(columns=[(specification, rows), (INTEGER, signed(1) + b"\x00")])
