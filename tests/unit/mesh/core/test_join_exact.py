"""What device and office say to each other, byte by byte, and what the office decides, sentence by sentence."""

from __future__ import annotations

from typing import Final

import pytest

from mesh.core import join
from mesh.core.codec import TooLarge, Value, encode
from mesh.core.enrolment import EnrolmentRequest
from mesh.core.join_code import secret_digest
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.limits import (
    JOIN_ASK_BYTES_MAX,
    JOIN_DEVICES_MAX,
    JOIN_REPLY_BYTES_MAX,
    JOIN_SHEET_BYTES_MAX,
    NAME_CHARS_MAX,
    ZONE_CHARS_MAX,
)
from tests.factory import Venue

BAR: Final = join.DeviceAssignment("Bar A", frozenset({Role.TILL, Role.READER}), "north")
SPARE: Final = join.DeviceAssignment("Spare", frozenset({Role.COURIER}), None)
SECRET: Final = b"secret!"
DIGEST: Final = b"D" * 32
VENUE_ID: Final = b"V" * 32


# -- Messages ----------------------------------------------------------------------------------------------------------


def test_ask_is_these_bytes() -> None:
    assert join.encode_secret(SECRET) == encode([1, SECRET])
    assert join.parse_secret(encode([1, SECRET])) == SECRET


@pytest.mark.parametrize(
    "fields", [[2, SECRET], [0, SECRET], [True, SECRET], [1, SECRET[:6]], [1, SECRET + b"!"], [1, "secret!"], [1], []]
)
def test_ask_of_another_shape_is_refused(fields: list[Value]) -> None:
    with pytest.raises(join.BadJoinMessage, match="another version"):
        join.parse_secret(encode(fields))


def test_ask_longer_than_its_bound_is_not_decoded() -> None:
    with pytest.raises(TooLarge):
        join.parse_secret(bytes(JOIN_ASK_BYTES_MAX + 1))


def test_place_is_these_bytes_with_its_roles_sorted() -> None:
    assert join.encode_assignment(BAR) == encode([1, "Bar A", ["reader", "till"], "north"])
    assert join.encode_assignment(SPARE) == encode([1, "Spare", ["courier"], None])
    assert join.parse_assignment(join.encode_assignment(BAR)) == BAR
    assert join.parse_assignment(join.encode_assignment(SPARE)) == SPARE


def test_place_at_the_edge_of_its_bounds_is_taken() -> None:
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
        ([1, "", ["reader"], None], "a place is"),
        ([1, " Bar A", ["reader"], None], "a place is"),
        ([1, b"Bar A", ["reader"], None], "a place is"),
        ([1, "Bar A", [], None], "a place is"),
        ([1, "Bar A", "reader", None], "a place is"),
        ([1, "Bar A", ["reader"] * 17, None], "a place is"),
        ([1, "Bar A", ["reader"] * 16, None], "roles are"),
        ([1, "Bar A", ["reader", "reader"], None], "roles are"),
        ([1, "Bar A", ["till", "reader"], None], "roles are"),
        ([1, "Bar A", ["reader", "wizard"], None], "roles are"),
        ([1, "Bar A", ["reader", 7], None], "roles are"),
        ([1, "Bar A", [b"reader"], None], "roles are"),
        ([1, "Bar A", [["reader"]], None], "roles are"),
        ([1, "Bar A", ["reader"], ""], "a zone's name"),
        ([1, "Bar A", ["reader"], "z" * (ZONE_CHARS_MAX + 1)], "a zone's name"),
        ([1, "Bar A", ["reader"], "no\nrth"], "a zone's name"),
        ([1, "Bar A", ["reader"], 7], "a zone's name"),
        ([1, "Bar A", ["reader"], False], "a zone's name"),
    ],
)
def test_place_of_another_shape_is_not_taken(fields: list[Value], said: str) -> None:
    with pytest.raises(join.BadJoinMessage, match=said):
        join.parse_assignment(encode(fields))


def test_place_longer_than_its_bound_is_not_decoded() -> None:
    with pytest.raises(TooLarge):
        join.parse_assignment(bytes(JOIN_REPLY_BYTES_MAX + 1))


def test_refusal_is_these_bytes_and_no_longer_than_a_screen() -> None:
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
def test_what_is_no_refusal_refuses_nothing(fields: list[object]) -> None:
    join.raise_refusal(fields)


# -- Sheets ------------------------------------------------------------------------------------------------------------


def test_sheet_is_these_bytes_and_is_read_back_line_by_line() -> None:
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
        (["Bar A", ["reader"], None, DIGEST[:31], 5], "digest has 32 bytes"),
        (["Bar A", ["reader"], None, DIGEST + b"\x00", 5], "digest has 32 bytes"),
        (["Bar A", ["reader"], None, b"", 5], "digest has 32 bytes"),
        (["Bar A", ["reader"], None, "D" * 32, 5], "a line of a sheet is"),
        (["Bar A", ["reader"], None, DIGEST, "5"], "a line of a sheet is"),
        (["Bar A", ["reader"], None, DIGEST], "a line of a sheet is"),
        (["Bar A", ["reader"], None, DIGEST, 5, 5], "a line of a sheet is"),
        (None, "a line of a sheet is"),
        (["", ["reader"], None, DIGEST, 5], "a place is"),
        (["Bar A", [], None, DIGEST, 5], "a place is"),
        (["Bar A", ["wizard"], None, DIGEST, 5], "roles are"),
        (["Bar A", ["reader"], "", DIGEST, 5], "a zone's name"),
    ],
)
def test_line_of_another_shape_spoils_its_sheet(row: Value, said: str) -> None:
    good: Value = ["Spare", ["courier"], None, DIGEST, None]
    with pytest.raises(join.BadJoinSheet, match=said):
        join.parse_sheet(encode([1, [good, row]]))


@pytest.mark.parametrize("fields", [[2, []], [0, []], [True, []], [1], [1, None], [1, [], 0], ["1", []]])
def test_sheet_of_another_shape_is_refused(fields: list[Value]) -> None:
    with pytest.raises(join.BadJoinSheet, match="a sheet of join codes is"):
        join.parse_sheet(encode(fields))


def test_sheet_has_so_many_lines_and_not_one_more() -> None:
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


def test_place_is_held_by_whoever_has_its_name_or_one_that_people_would_confuse_with_it() -> None:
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
        "this code is not on any sheet, or a newer one replaced it. Print the device a new one"
    )
    assert join.code_refusal(join.JoinSheetLine(BAR, DIGEST, 1), [], 2.0) == (
        "the code for 'Bar A' is past its time. Print the device a new one"
    )


def test_good_code_and_one_that_was_used_both_lead_on() -> None:
    assert join.code_refusal(join.JoinSheetLine(BAR, DIGEST, 1), [], 1.0) is None
    assert join.code_refusal(join.JoinSheetLine(BAR, DIGEST, 1), [HOLDER], 2.0) is None


def test_request_is_signed_for_a_free_place_and_again_for_the_device_that_has_it() -> None:
    assert join.request_refusal(BAR, EnrolmentRequest("Bar A", *KEYS), None) is None
    assert join.request_refusal(BAR, EnrolmentRequest("Bar A", *KEYS), HOLDER) is None


@pytest.mark.parametrize(
    "keys", [(STRANGER.link_key, STRANGER.log_key), (HOLDER.link_key, STRANGER.log_key), (STRANGER.link_key, KEYS[1])]
)
def test_request_with_any_other_key_is_refused_with_the_fingerprint_of_who_has_the_place(
    keys: tuple[bytes, bytes],
) -> None:
    assert join.request_refusal(BAR, EnrolmentRequest("Bar A", *keys), HOLDER) == (
        f"the code for 'Bar A' was used already, by a device with the fingerprint {HOLDER.fingerprint}. If that "
        "was yours and lost its disk, retire it in the office; if it was not, somebody else had this paper: revoke it. "
        "Then print a new code"
    )


def test_request_under_another_name_is_refused_whoever_asks() -> None:
    for holder in (None, HOLDER):
        said = join.request_refusal(BAR, EnrolmentRequest("Bar B", *KEYS), holder)
        assert said == "that code is for 'Bar A', not for 'Bar B'"
    assert join.request_refusal(BAR, EnrolmentRequest("bar a", *KEYS), None) is not None


def test_errors_of_a_joining_are_the_other_ends_fault() -> None:
    assert all(issubclass(error, PeerError) for error in (join.BadJoinMessage, join.JoinRefused, join.BadJoinSheet))
