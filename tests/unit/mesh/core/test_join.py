"""Enrolment by join code: messages, sheets and admission."""

from __future__ import annotations

import string
from contextlib import suppress
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core import join
from mesh.core.codec import TooLarge, Value, decode_array, encode
from mesh.core.enrolment import EnrolmentRequest
from mesh.core.join_code import ALPHABET, BadCode, JoinCode, format_code, parse_code, secret_digest
from mesh.core.join_guard import GuardAction, JoinGuard
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.limits import (
    JOIN_ANSWERS_PER_DEVICE_MAX,
    JOIN_ASK_BYTES_MAX,
    JOIN_CONNECTIONS_MAX,
    JOIN_CONNECTIONS_PER_ADDRESS_MAX,
    JOIN_DEVICES_MAX,
    JOIN_REPLY_BYTES_MAX,
    JOIN_SHEET_BYTES_MAX,
    JOIN_WRONG_CODES_MAX,
    JOIN_WRONG_CODES_PER_ADDRESS_MAX,
    NAME_CHARS_MAX,
    ZONE_CHARS_MAX,
)
from mesh.spreadsheets.devices import BadDeviceList, read_device_list
from tests.factory import Venue

ZONES = ("north", "south")
BAR_A = join.DeviceAssignment("Bar A", frozenset({Role.READER}), "north")
codes = st.builds(JoinCode, st.binary(min_size=8, max_size=8), st.binary(min_size=7, max_size=7))


# -- Codes -------------------------------------------------------------------------------------------------------------


@given(codes)
def test_code_is_read_back_as_people_type_it(code: JoinCode) -> None:
    text = format_code(code)
    assert [len(group) for group in text.split("-")] == [5] * 5
    sloppy = text.replace("-", " ").lower().replace("0", "o").replace("1", "l")
    assert parse_code(text) == parse_code(sloppy) == parse_code(text.replace("-", "")) == code


@given(codes, st.integers(0, 24), st.sampled_from(ALPHABET))
def test_every_single_wrong_character_is_noticed_before_anything_is_sent(code: JoinCode, at: int, wrong: str) -> None:
    plain = format_code(code).replace("-", "")
    typed = plain[:at] + wrong + plain[at + 1 :]
    if typed == plain:
        assert parse_code(typed) == code
    else:
        with pytest.raises(BadCode):
            parse_code(typed)


@given(codes, st.integers(0, 24), st.integers(0, 24))
def test_any_two_swapped_characters_are_noticed(code: JoinCode, one: int, other: int) -> None:
    symbols = list(format_code(code).replace("-", ""))
    symbols[one], symbols[other] = symbols[other], symbols[one]
    typed = "".join(symbols)
    if typed == format_code(code).replace("-", ""):
        assert parse_code(typed) == code
    else:
        with pytest.raises(BadCode):
            parse_code(typed)


@given(st.text(alphabet=string.printable, max_size=60))
def test_whatever_is_typed_is_a_code_or_is_refused(text: str) -> None:
    try:
        code = parse_code(text)
    except BadCode:
        return
    assert parse_code(format_code(code)) == code


# -- Messages and sheets -----------------------------------------------------------------------------------------------


def test_messages_are_read_back_as_they_were_written() -> None:
    assert join.parse_secret(join.encode_secret(b"secret!")) == b"secret!"
    for place in (BAR_A, join.DeviceAssignment("Kasse 1", frozenset({Role.TILL, Role.READER}), None)):
        assert join.parse_assignment(join.encode_assignment(place)) == place
    with pytest.raises(join.JoinRefused, match="no more bars"):
        join.parse_assignment(join.encode_refusal("no more bars"))


@given(st.binary(max_size=64))
def test_any_bytes_are_a_message_or_the_peers_fault(data: bytes) -> None:
    for parse, encode_again in (
        (join.parse_secret, join.encode_secret),
        (join.parse_assignment, join.encode_assignment),
    ):
        try:
            value = parse(data)
        except PeerError:
            continue
        assert encode_again(value) == data  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "fields",
    [
        [1, "Bar A", [], "north"],
        [1, "Bar A", ["reader", "admin"], "north"],
        [1, "Bar A", ["till", "reader"], "north"],
        [1, "Bar A", ["reader"], "x" * 33],
        [1, "Bar\x1b[2J", ["reader"], None],
        [2, "Bar A", ["reader"], None],
        [True, "Bar A", ["reader"], None],
    ],
)
def test_assignment_that_breaks_a_rule_is_not_taken(fields: list[object]) -> None:
    with pytest.raises(PeerError):
        join.parse_assignment(encode(fields))  # type: ignore[arg-type]


def test_refusal_cannot_draw_on_the_screen() -> None:
    with pytest.raises(join.JoinRefused) as caught:
        join.parse_assignment(join.encode_refusal("go \x1b[2Jaway"))
    assert "\x1b" not in str(caught.value)


def test_newest_line_of_a_name_counts_and_a_withdrawn_code_finds_nothing() -> None:
    venue = Venue().root.venue_id
    old, new = (join.JoinSheetLine(BAR_A, secret_digest(venue, secret), None) for secret in (b"older..", b"newer.."))
    sheets = [[old], [new]]
    assert [join.parse_sheet(join.encode_sheet(sheet)) for sheet in sheets] == sheets
    lines = join.newest_lines(sheets)
    assert join.find_line(lines, venue, b"older..") is None
    assert join.find_line(lines, venue, b"newer..") == new
    withdrawn = join.newest_lines([*sheets, [join.JoinSheetLine(BAR_A, None, None)]])
    assert join.find_line(withdrawn, venue, b"newer..") is None
    assert join.code_status(withdrawn[0], [], 0.0) is join.JoinCodeStatus.WITHDRAWN


def test_sheet_that_lost_bytes_is_refused() -> None:
    whole = join.encode_sheet([join.JoinSheetLine(BAR_A, bytes(32), 5)])
    for length in range(len(whole)):
        with pytest.raises(PeerError):
            join.parse_sheet(whole[:length])
    assert len(decode_array(whole, bytes_max=1000)) == 2


# -- What the office decides -------------------------------------------------------------------------------------------


def test_code_is_good_for_the_device_that_used_it_and_for_no_other() -> None:
    venue = Venue()
    line = join.JoinSheetLine(BAR_A, bytes(32), None)
    first, second = venue.device("Bar A", Role.READER).certificate, venue.device("Bar A", Role.READER).certificate
    asked = EnrolmentRequest("Bar A", first.link_key, first.log_key)
    assert join.code_refusal(line, [], 0.0) is None
    assert join.request_refusal(BAR_A, asked, None) is None
    assert join.code_status(line, [first], 0.0) is join.JoinCodeStatus.JOINED
    assert join.request_refusal(BAR_A, asked, first) is None
    stranger = join.request_refusal(BAR_A, EnrolmentRequest("Bar A", second.link_key, second.log_key), first)
    assert stranger is not None
    assert first.fingerprint in stranger
    assert join.request_refusal(BAR_A, EnrolmentRequest("Bar B", first.link_key, first.log_key), None) is not None


def test_code_past_its_time_gives_no_assignment_but_its_device_still_gets_its_response() -> None:
    line = join.JoinSheetLine(BAR_A, bytes(32), 100)
    assert join.code_refusal(line, [], 100.0) is None
    assert "has expired" in (join.code_refusal(line, [], 101.0) or "")
    joined = Venue().device("Bar A", Role.READER).certificate
    assert join.code_refusal(line, [joined], 101.0) is None


def test_address_that_guesses_is_blocked_and_the_others_are_not() -> None:
    guard = JoinGuard()
    for _ in range(JOIN_WRONG_CODES_PER_ADDRESS_MAX - 1):
        assert guard.wrong_code("192.0.2.66") is GuardAction.GO_ON
    assert guard.wrong_code("192.0.2.66") is GuardAction.SHUT_OUT
    assert not guard.admit("192.0.2.66")
    assert guard.admit("192.0.2.7")


def test_office_closes_long_before_a_guess_has_a_chance() -> None:
    guard = JoinGuard()
    verdicts = [guard.wrong_code(f"192.0.2.{number}") for number in range(JOIN_WRONG_CODES_MAX)]
    assert verdicts.index(GuardAction.CLOSE) == JOIN_WRONG_CODES_MAX - 1
    assert 300 * JOIN_WRONG_CODES_MAX / 2**56 < 1e-9


def test_one_address_cannot_take_every_connection() -> None:
    guard = JoinGuard()
    taken = [guard.admit("192.0.2.66") for _ in range(JOIN_CONNECTIONS_MAX)]
    assert sum(taken) == JOIN_CONNECTIONS_PER_ADDRESS_MAX
    assert guard.admit("192.0.2.7")
    guard.leave("192.0.2.66")
    assert guard.admit("192.0.2.66")


def test_connections_are_bounded_in_all() -> None:
    guard = JoinGuard()
    taken = [guard.admit(f"192.0.2.{number}") for number in range(2 * JOIN_CONNECTIONS_MAX)]
    assert sum(taken) == JOIN_CONNECTIONS_MAX


def test_lost_response_is_repeated_a_bounded_number_of_times() -> None:
    guard = JoinGuard()
    answered = [guard.may_answer(b"key") for _ in range(JOIN_ANSWERS_PER_DEVICE_MAX + 5)]
    assert sum(answered) == JOIN_ANSWERS_PER_DEVICE_MAX
    assert guard.may_answer(b"another key")


# -- readers.csv -------------------------------------------------------------------------------------------------------

EXPECTED = [
    BAR_A,
    join.DeviceAssignment("Bar B", frozenset({Role.READER, Role.TILL}), "south"),
    join.DeviceAssignment("Spare, left", frozenset({Role.COURIER}), None),
]


@pytest.mark.parametrize(
    "text",
    [
        'name,roles,zone\nBar A,reader,north\nBar B,reader till,south\n"Spare, left",courier,\n',
        'name;roles;zone\r\nBar A;reader;north\r\nBar B;reader,till;south\r\n"Spare, left";courier;\r\n',
        "zone\tname\troles\nnorth\tBar A\tREADER\nsouth\tBar B\ttill+reader\n\tSpare, left\tcourier\n",
        'Name , Roles,ZONE\n\n Bar A ,reader , north\n,,\n"Bar B","till,reader",south\n"Spare, left",courier,""\n\n',
    ],
)
@pytest.mark.parametrize("mark", [b"", b"\xef\xbb\xbf"])
def test_list_is_read_as_any_spreadsheet_writes_it(text: str, mark: bytes) -> None:
    assert read_device_list(mark + text.encode(), ZONES) == EXPECTED


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("name,roles\nBar A,reader\nbar a,till\n", "line 3: 'bar a' could be confused with 'Bar A' in line 2"),
        ("name,roles\nBar A,raeder\n", "line 2: 'raeder' is not a role (did you mean 'reader'?)"),
        ("name,roles\nBar A,\n", "line 2: no role"),
        ("name,roles\n,reader\n", "line 2: '': a device's name"),
        (
            "name,roles,zone\nBar A,reader,nroth\n",
            "zone 'nroth' is not in the venue configuration (did you mean 'north'?)",
        ),
        ("name,roles\nBar A,reader,north\n", "line 2: expected 2 cells as in line 1, found 3"),
        ("name,rolls\nBar A,reader\n", "line 1: unknown column 'rolls' (did you mean 'roles'?)"),
        ("Bar A,reader\nBar B,reader\n", "line 1: missing column 'name'"),
        ("name,roles,name\nBar A,reader,x\n", "duplicate column 'name'"),
        ("name,roles\n", "the list has no devices"),
        ("", "missing column 'name'"),
        ('name,roles\n"Bar A,reader\n', "quotation mark"),
    ],
)
def test_mistake_in_a_list_is_named_with_its_line(text: str, said: str) -> None:
    with pytest.raises(BadDeviceList) as caught:
        read_device_list(text.encode(), ZONES)
    assert said in str(caught.value)


def test_every_mistake_is_named_at_once() -> None:
    with pytest.raises(BadDeviceList) as caught:
        read_device_list(b"name,roles\nBar A,raeder\nBar B,\nBar A,till\n", ZONES)
    assert [f"line {line}" in str(caught.value) for line in (2, 3, 4)] == [True] * 3


def test_list_that_is_not_utf8_is_not_guessed_at() -> None:
    with pytest.raises(BadDeviceList, match="UTF-8"):
        read_device_list("name,roles\nCafé,reader\n".encode("latin-1"), ZONES)


@given(st.binary(max_size=200))
def test_any_file_is_a_list_or_is_refused_with_a_reason(data: bytes) -> None:
    with suppress(BadDeviceList):
        assert read_device_list(b"name,roles\n" + data, ZONES)


BAR: Final = join.DeviceAssignment("Bar A", frozenset({Role.TILL, Role.READER}), "north")
SPARE: Final = join.DeviceAssignment("Spare", frozenset({Role.COURIER}), None)
SECRET: Final = b"secret!"
DIGEST: Final = b"D" * 32
VENUE_ID: Final = b"V" * 32


# -- Messages ----------------------------------------------------------------------------------------------------------


def test_secret_has_the_specified_encoding() -> None:
    assert join.encode_secret(SECRET) == encode([1, SECRET])
    assert join.parse_secret(encode([1, SECRET])) == SECRET


@pytest.mark.parametrize(
    "fields", [[2, SECRET], [0, SECRET], [True, SECRET], [1, SECRET[:6]], [1, SECRET + b"!"], [1, "secret!"], [1], []]
)
def test_malformed_secret_is_refused(fields: list[Value]) -> None:
    with pytest.raises(join.BadJoinMessage, match="another version"):
        join.parse_secret(encode(fields))


def test_oversized_secret_is_not_decoded() -> None:
    with pytest.raises(TooLarge):
        join.parse_secret(bytes(JOIN_ASK_BYTES_MAX + 1))


def test_assignment_has_the_specified_encoding_with_its_roles_sorted() -> None:
    assert join.encode_assignment(BAR) == encode([1, "Bar A", ["reader", "till"], "north"])
    assert join.encode_assignment(SPARE) == encode([1, "Spare", ["courier"], None])
    assert join.parse_assignment(join.encode_assignment(BAR)) == BAR
    assert join.parse_assignment(join.encode_assignment(SPARE)) == SPARE


def test_assignment_at_the_edge_of_its_bounds_is_taken() -> None:
    for place in (
        join.DeviceAssignment("x" * NAME_CHARS_MAX, frozenset(Role), "z" * ZONE_CHARS_MAX),
        join.DeviceAssignment("x", frozenset({Role.READER}), "z"),
    ):
        assert join.parse_assignment(join.encode_assignment(place)) == place


@pytest.mark.parametrize(
    ("fields", "said"),
    [
        ([2, "Bar A", ["reader"], None], "another version"),
        ([0, "Bar A", ["reader"], None], "another version"),
        ([True, "Bar A", ["reader"], None], "another version"),
        ([1, "Bar A", ["reader"]], "another version"),
        ([1, "Bar A", ["reader"], None, 0], "another version"),
        ([], "another version"),
        ([1, "", ["reader"], None], "an assignment must be"),
        ([1, " Bar A", ["reader"], None], "an assignment must be"),
        ([1, b"Bar A", ["reader"], None], "an assignment must be"),
        ([1, "Bar A", [], None], "an assignment must be"),
        ([1, "Bar A", "reader", None], "an assignment must be"),
        ([1, "Bar A", ["reader"] * 17, None], "an assignment must be"),
        ([1, "Bar A", ["reader"] * 16, None], "roles must be"),
        ([1, "Bar A", ["reader", "reader"], None], "roles must be"),
        ([1, "Bar A", ["till", "reader"], None], "roles must be"),
        ([1, "Bar A", ["reader", "wizard"], None], "roles must be"),
        ([1, "Bar A", ["reader", 7], None], "roles must be"),
        ([1, "Bar A", [b"reader"], None], "roles must be"),
        ([1, "Bar A", [["reader"]], None], "roles must be"),
        ([1, "Bar A", ["reader"], ""], "a zone's name"),
        ([1, "Bar A", ["reader"], "z" * (ZONE_CHARS_MAX + 1)], "a zone's name"),
        ([1, "Bar A", ["reader"], "no\nrth"], "a zone's name"),
        ([1, "Bar A", ["reader"], 7], "a zone's name"),
        ([1, "Bar A", ["reader"], False], "a zone's name"),
    ],
)
def test_assignment_with_a_wrong_shape_is_not_taken(fields: list[Value], said: str) -> None:
    with pytest.raises(join.BadJoinMessage, match=said):
        join.parse_assignment(encode(fields))


def test_assignment_longer_than_its_bound_is_not_decoded() -> None:
    with pytest.raises(TooLarge):
        join.parse_assignment(bytes(JOIN_REPLY_BYTES_MAX + 1))


def test_refusal_has_the_specified_encoding_and_no_longer_than_a_screen() -> None:
    assert join.encode_refusal("no more bars") == encode([0, "no more bars"])
    assert join.encode_refusal("x" * 1000) == encode([0, "x" * 1000])
    assert join.encode_refusal("x" * 1001) == encode([0, "x" * 1000])


def test_refusal_is_shown_in_the_offices_words_without_its_control_characters() -> None:
    with pytest.raises(join.JoinRefused) as refused:
        join.parse_assignment(encode([0, "go\x1b[2J\naway"]))
    assert str(refused.value) == "the office says: go [2J away"
    with pytest.raises(join.JoinRefused) as long:
        join.raise_refusal([0, "y" * 1001])
    assert str(long.value) == "the office says: " + "y" * 1000


@pytest.mark.parametrize("fields", [[1, "no"], [False, "no"], [0, b"no"], [0], [0, "no", 1], [-1, "no"], []])
def test_other_messages_are_not_refusals(fields: list[object]) -> None:
    join.raise_refusal(fields)


# -- Sheets ------------------------------------------------------------------------------------------------------------


def test_sheet_has_the_specified_encoding_and_is_read_back_line_by_line() -> None:
    lines = [
        join.JoinSheetLine(BAR, DIGEST, 1_900_000_000),
        join.JoinSheetLine(SPARE, None, None),
        join.JoinSheetLine(BAR, DIGEST, 0),
    ]
    data = join.encode_sheet(lines)
    rows: list[Value] = [
        ["Bar A", ["reader", "till"], "north", DIGEST, 1_900_000_000],
        ["Spare", ["courier"], None, None, None],
        ["Bar A", ["reader", "till"], "north", DIGEST, 0],
    ]
    assert data == encode([1, rows])
    assert join.parse_sheet(data) == lines
    assert join.parse_sheet(join.encode_sheet([])) == []


@pytest.mark.parametrize(
    ("row", "said"),
    [
        (["Bar A", ["reader"], None, DIGEST, -1], "code's expiry"),
        (["Bar A", ["reader"], None, DIGEST, True], "code's expiry"),
        (["Bar A", ["reader"], None, DIGEST, False], "code's expiry"),
        (["Bar A", ["reader"], None, DIGEST[:31], 5], "digest must have 32 bytes"),
        (["Bar A", ["reader"], None, DIGEST + b"\x00", 5], "digest must have 32 bytes"),
        (["Bar A", ["reader"], None, b"", 5], "digest must have 32 bytes"),
        (["Bar A", ["reader"], None, "D" * 32, 5], "a sheet line must be"),
        (["Bar A", ["reader"], None, DIGEST, "5"], "a sheet line must be"),
        (["Bar A", ["reader"], None, DIGEST], "a sheet line must be"),
        (["Bar A", ["reader"], None, DIGEST, 5, 5], "a sheet line must be"),
        (None, "a sheet line must be"),
        (["", ["reader"], None, DIGEST, 5], "an assignment must be"),
        (["Bar A", [], None, DIGEST, 5], "an assignment must be"),
        (["Bar A", ["wizard"], None, DIGEST, 5], "roles must be"),
        (["Bar A", ["reader"], "", DIGEST, 5], "a zone's name"),
    ],
)
def test_line_with_a_wrong_shape_invalidates_its_sheet(row: Value, said: str) -> None:
    good: Value = ["Spare", ["courier"], None, DIGEST, None]
    with pytest.raises(join.BadJoinSheet, match=said):
        join.parse_sheet(encode([1, [good, row]]))


@pytest.mark.parametrize("fields", [[2, []], [0, []], [True, []], [1], [1, None], [1, [], 0], ["1", []]])
def test_sheet_with_a_wrong_shape_is_refused(fields: list[Value]) -> None:
    with pytest.raises(join.BadJoinSheet, match="a sheet of join codes must be"):
        join.parse_sheet(encode(fields))


def test_sheet_has_the_maximum_of_lines_and_not_one_more() -> None:
    line = join.JoinSheetLine(SPARE, None, None)
    assert len(join.parse_sheet(join.encode_sheet([line] * JOIN_DEVICES_MAX))) == JOIN_DEVICES_MAX
    with pytest.raises(join.BadJoinSheet, match=f"at most {JOIN_DEVICES_MAX}"):
        join.parse_sheet(join.encode_sheet([line] * (JOIN_DEVICES_MAX + 1)))
    with pytest.raises(TooLarge):
        join.parse_sheet(bytes(JOIN_SHEET_BYTES_MAX + 1))


def test_of_several_sheets_the_newest_line_of_each_name_holds_in_the_order_of_names_first_printed() -> None:
    old, spare, new = (
        join.JoinSheetLine(BAR, DIGEST, 1),
        join.JoinSheetLine(SPARE, DIGEST, 2),
        join.JoinSheetLine(BAR, None, None),
    )
    assert join.newest_lines([[old, spare], [], [new]]) == [new, spare]
    assert join.newest_lines([[old, new]]) == [new]
    assert join.newest_lines([]) == []


def test_secret_finds_its_line_and_only_in_its_own_venue() -> None:
    lines = [
        join.JoinSheetLine(SPARE, None, None),
        join.JoinSheetLine(BAR, secret_digest(VENUE_ID, SECRET), None),
        join.JoinSheetLine(SPARE, secret_digest(VENUE_ID, b"another"), None),
    ]
    assert join.find_line(lines, VENUE_ID, SECRET) is lines[1]
    assert join.find_line(lines, VENUE_ID, b"another") is lines[2]
    assert join.find_line(lines, b"W" * 32, SECRET) is None
    assert join.find_line(lines, VENUE_ID, b"unknown") is None
    assert join.find_line([], VENUE_ID, SECRET) is None


# -- What the office decides -------------------------------------------------------------------------------------------

VENUE: Final = Venue("Joining")
HOLDER: Final = VENUE.device("bar a", Role.READER).certificate
STRANGER: Final = VENUE.device("Bar B", Role.READER).certificate
KEYS: Final = (HOLDER.link_key, HOLDER.log_key)


def test_confusable_name_counts_as_taken() -> None:
    assert join.find_name_holder(BAR, [STRANGER, HOLDER]) is HOLDER
    assert join.find_name_holder(BAR, [STRANGER]) is None
    assert join.find_name_holder(BAR, []) is None


def test_code_is_open_until_its_last_second_has_begun() -> None:
    line = join.JoinSheetLine(BAR, DIGEST, 100)
    assert [join.code_status(line, [STRANGER], now_s) for now_s in (0.0, 100.0, 100.001, 101.0)] == [
        join.JoinCodeStatus.OPEN,
        join.JoinCodeStatus.OPEN,
        join.JoinCodeStatus.PAST,
        join.JoinCodeStatus.PAST,
    ]
    assert join.code_status(join.JoinSheetLine(BAR, DIGEST, 0), [], 1.0) is join.JoinCodeStatus.PAST
    assert join.code_status(join.JoinSheetLine(BAR, DIGEST, None), [], 1e12) is join.JoinCodeStatus.OPEN


def test_joined_comes_before_withdrawn_and_withdrawn_before_past() -> None:
    assert join.code_status(join.JoinSheetLine(BAR, None, 1), [HOLDER], 2.0) is join.JoinCodeStatus.JOINED
    assert join.code_status(join.JoinSheetLine(BAR, DIGEST, 1), [HOLDER], 2.0) is join.JoinCodeStatus.JOINED
    assert join.code_status(join.JoinSheetLine(BAR, None, 1), [], 2.0) is join.JoinCodeStatus.WITHDRAWN


def test_whoever_gives_no_good_code_is_told_what_to_do() -> None:
    assert join.code_refusal(None, [], 0.0) == (
        "this code is not on any sheet, or a newer one replaced it. Print a new code"
    )
    assert join.code_refusal(join.JoinSheetLine(BAR, DIGEST, 1), [], 2.0) == (
        "the code for 'Bar A' has expired. Print a new code"
    )


def test_open_and_used_codes_both_get_their_assignment() -> None:
    assert join.code_refusal(join.JoinSheetLine(BAR, DIGEST, 1), [], 1.0) is None
    assert join.code_refusal(join.JoinSheetLine(BAR, DIGEST, 1), [HOLDER], 2.0) is None


def test_request_is_signed_for_a_free_assignment_and_again_for_the_device_that_has_it() -> None:
    assert join.request_refusal(BAR, EnrolmentRequest("Bar A", *KEYS), None) is None
    assert join.request_refusal(BAR, EnrolmentRequest("Bar A", *KEYS), HOLDER) is None


@pytest.mark.parametrize(
    "keys", [(STRANGER.link_key, STRANGER.log_key), (HOLDER.link_key, STRANGER.log_key), (STRANGER.link_key, KEYS[1])]
)
def test_request_with_any_other_key_is_refused_with_the_fingerprint_of_who_has_the_assignment(
    keys: tuple[bytes, bytes],
) -> None:
    assert join.request_refusal(BAR, EnrolmentRequest("Bar A", *keys), HOLDER) == (
        f"the code for 'Bar A' was already used by a device with the fingerprint {HOLDER.fingerprint}. If that "
        "device is yours and lost its disk, retire it in the office; otherwise the code has leaked, so revoke it. "
        "Then print a new code"
    )


def test_request_under_another_name_is_refused_whoever_asks() -> None:
    for holder in (None, HOLDER):
        said = join.request_refusal(BAR, EnrolmentRequest("Bar B", *KEYS), holder)
        assert said == "that code is for 'Bar A', not for 'Bar B'"
    assert join.request_refusal(BAR, EnrolmentRequest("bar a", *KEYS), None) is not None


def test_errors_of_a_joining_are_the_other_ends_fault() -> None:
    assert all(issubclass(error, PeerError) for error in (join.BadJoinMessage, join.JoinRefused, join.BadJoinSheet))
