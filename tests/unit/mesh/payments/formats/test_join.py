"""Enrolment by join code: messages, sheets and admission."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh import limits
from mesh.core import join_messages
from mesh.core.codec import TooLarge, decode_array, encode
from mesh.core.enrolment import EnrolmentRequest
from mesh.core.join_code import secret_digest
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.payments.formats import join
from tests.support.factory import Venue

BAR = join.DeviceAssignment("Bar A", frozenset({Role.TILL, Role.READER}), "north")
SPARE = join.DeviceAssignment("Spare", frozenset({Role.COURIER}), None)
SECRET, DIGEST, VENUE_ID = b"secret!", b"D" * 32, b"V" * 32


@given(st.binary(max_size=64))
def test_any_bytes_are_a_message_or_the_peers_fault(data):
    for parse, encode_again in (
        (join_messages.parse_secret, join_messages.encode_secret),
        (join.parse_assignment, join.encode_assignment),
    ):
        try:
            value = parse(data)
        except PeerError:
            continue
        assert encode_again(value) == data


def test_replaced_and_withdrawn_codes_are_invalid():
    venue = Venue().root.venue_id
    old, new = (join.JoinSheetLine(BAR, secret_digest(venue, secret), None) for secret in (b"older..", b"newer.."))
    sheets = [[old], [new]]
    assert [join.parse_sheet(join.encode_sheet(sheet)) for sheet in sheets] == sheets
    lines = join.newest_lines(sheets)
    assert join.find_line(lines, venue, b"older..") is None
    assert join.find_line(lines, venue, b"newer..") == new
    withdrawn = join.newest_lines([*sheets, [join.JoinSheetLine(BAR, None, None)]])
    assert join.find_line(withdrawn, venue, b"newer..") is None
    assert join.code_status(withdrawn[0], [], 0.0) is join.JoinCodeStatus.WITHDRAWN


def test_sheet_that_lost_bytes_is_refused():
    whole = join.encode_sheet([join.JoinSheetLine(BAR, bytes(32), 5)])
    for length in range(len(whole)):
        with pytest.raises(PeerError):
            join.parse_sheet(whole[:length])
    assert len(decode_array(whole, bytes_max=1000)) == 2


def test_secret_has_the_specified_encoding():
    assert join_messages.encode_secret(SECRET) == encode([1, SECRET])
    assert join_messages.parse_secret(encode([1, SECRET])) == SECRET


@pytest.mark.parametrize(
    "fields", [[2, SECRET], [0, SECRET], [True, SECRET], [1, SECRET[:6]], [1, SECRET + b"!"], [1, "secret!"], [1], []]
)
def test_malformed_secret_is_refused(fields):
    with pytest.raises(join.BadJoinMessage, match="another version"):
        join_messages.parse_secret(encode(fields))


def test_assignment_has_the_specified_encoding_with_its_roles_sorted():
    assert join.encode_assignment(BAR) == encode([1, "Bar A", ["reader", "till"], "north"])
    assert join.encode_assignment(SPARE) == encode([1, "Spare", ["courier"], None])
    assert join.parse_assignment(join.encode_assignment(BAR)) == BAR
    assert join.parse_assignment(join.encode_assignment(SPARE)) == SPARE


def test_assignment_boundary_values():
    for assignment in (
        join.DeviceAssignment("x" * limits.NAME_CHARS_MAX, frozenset(Role), "z" * limits.ZONE_CHARS_MAX),
        join.DeviceAssignment("x", frozenset({Role.READER}), "z"),
    ):
        assert join.parse_assignment(join.encode_assignment(assignment)) == assignment


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ([2, "Bar A", ["reader"], None], "another version"),
        ([0, "Bar A", ["reader"], None], "another version"),
        ([True, "Bar A", ["reader"], None], "another version"),
        ([1, "Bar A", ["reader"]], "another version"),
        ([1, "Bar A", ["reader"], None, 0], "another version"),
        ([], "another version"),
        ([1, "", ["reader"], None], "an assignment must be"),
        ([1, "Bar\x1b[2J", ["reader"], None], "an assignment must be"),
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
        ([1, "Bar A", ["reader"], "z" * (limits.ZONE_CHARS_MAX + 1)], "a zone's name"),
        ([1, "Bar A", ["reader"], "no\nrth"], "a zone's name"),
        ([1, "Bar A", ["reader"], 7], "a zone's name"),
        ([1, "Bar A", ["reader"], False], "a zone's name"),
    ],
)
def test_malformed_assignment_is_refused(fields, message):
    with pytest.raises(join.BadJoinMessage, match=message):
        join.parse_assignment(encode(fields))


def test_oversized_messages_are_not_decoded():
    for parse, limit in (
        (join_messages.parse_secret, limits.JOIN_ASK_BYTES_MAX),
        (join.parse_assignment, limits.JOIN_REPLY_BYTES_MAX),
    ):
        with pytest.raises(TooLarge):
            parse(bytes(limit + 1))


def test_refusal_encoding_and_truncation():
    assert join_messages.encode_refusal("no more bars") == encode([0, "no more bars"])
    assert join_messages.encode_refusal("x" * 1000) == encode([0, "x" * 1000])
    assert join_messages.encode_refusal("x" * 1001) == encode([0, "x" * 1000])


def test_refusal_is_sanitised():
    with pytest.raises(join.JoinRefused) as refused:
        join.parse_assignment(encode([0, "go\x1b[2J\naway"]))
    assert str(refused.value) == "the office says: go [2J away"
    with pytest.raises(join.JoinRefused) as long:
        join.raise_refusal([0, "y" * 1001])
    assert str(long.value) == "the office says: " + "y" * 1000


@pytest.mark.parametrize("fields", [[1, "no"], [False, "no"], [0, b"no"], [0], [0, "no", 1], [-1, "no"], []])
def test_other_messages_are_not_refusals(fields):
    join.raise_refusal(fields)


def test_sheet_round_trips():
    lines = [
        join.JoinSheetLine(BAR, DIGEST, 1_900_000_000),
        join.JoinSheetLine(SPARE, None, None),
        join.JoinSheetLine(BAR, DIGEST, 0),
    ]
    data = join.encode_sheet(lines)
    rows = [
        ["Bar A", ["reader", "till"], "north", DIGEST, 1_900_000_000],
        ["Spare", ["courier"], None, None, None],
        ["Bar A", ["reader", "till"], "north", DIGEST, 0],
    ]
    assert data == encode([1, rows])
    assert join.parse_sheet(data) == lines
    assert join.parse_sheet(join.encode_sheet([])) == []


@pytest.mark.parametrize(
    ("row", "message"),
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
def test_line_with_a_wrong_shape_invalidates_its_sheet(row, message):
    good = ["Spare", ["courier"], None, DIGEST, None]
    with pytest.raises(join.BadJoinSheet, match=message):
        join.parse_sheet(encode([1, [good, row]]))


@pytest.mark.parametrize("fields", [[2, []], [0, []], [True, []], [1], [1, None], [1, [], 0], ["1", []]])
def test_sheet_with_a_wrong_shape_is_refused(fields):
    with pytest.raises(join.BadJoinSheet, match="a sheet of join codes must be"):
        join.parse_sheet(encode(fields))


def test_sheet_size_limits():
    line = join.JoinSheetLine(SPARE, None, None)
    assert len(join.parse_sheet(join.encode_sheet([line] * limits.JOIN_DEVICES_MAX))) == limits.JOIN_DEVICES_MAX
    with pytest.raises(join.BadJoinSheet, match=f"at most {limits.JOIN_DEVICES_MAX}"):
        join.parse_sheet(join.encode_sheet([line] * (limits.JOIN_DEVICES_MAX + 1)))
    with pytest.raises(TooLarge):
        join.parse_sheet(bytes(limits.JOIN_SHEET_BYTES_MAX + 1))


def test_newest_lines_keep_their_original_order():
    old, spare, new = (
        join.JoinSheetLine(BAR, DIGEST, 1),
        join.JoinSheetLine(SPARE, DIGEST, 2),
        join.JoinSheetLine(BAR, None, None),
    )
    assert join.newest_lines([[old, spare], [], [new]]) == [new, spare]
    assert join.newest_lines([[old, new]]) == [new]
    assert join.newest_lines([]) == []


def test_secret_finds_its_line_and_only_in_its_own_venue():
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


VENUE = Venue("Joining")
HOLDER = VENUE.device("bar a", Role.READER).certificate
STRANGER = VENUE.device("Bar B", Role.READER).certificate
KEYS = (HOLDER.link_key, HOLDER.log_key)


def test_confusable_name_counts_as_taken():
    assert join.find_name_holder(BAR, [STRANGER, HOLDER]) is HOLDER
    assert join.find_name_holder(BAR, [STRANGER]) is None
    assert join.find_name_holder(BAR, []) is None


def test_code_is_open_until_its_last_second_has_begun():
    line = join.JoinSheetLine(BAR, DIGEST, 100)
    assert [join.code_status(line, [STRANGER], now_s) for now_s in (0.0, 100.0, 100.001, 101.0)] == [
        join.JoinCodeStatus.OPEN,
        join.JoinCodeStatus.OPEN,
        join.JoinCodeStatus.PAST,
        join.JoinCodeStatus.PAST,
    ]
    assert join.code_status(join.JoinSheetLine(BAR, DIGEST, 0), [], 1.0) is join.JoinCodeStatus.PAST
    assert join.code_status(join.JoinSheetLine(BAR, DIGEST, None), [], 1e12) is join.JoinCodeStatus.OPEN


def test_joined_comes_before_withdrawn_and_withdrawn_before_past():
    assert join.code_status(join.JoinSheetLine(BAR, None, 1), [HOLDER], 2.0) is join.JoinCodeStatus.JOINED
    assert join.code_status(join.JoinSheetLine(BAR, DIGEST, 1), [HOLDER], 2.0) is join.JoinCodeStatus.JOINED
    assert join.code_status(join.JoinSheetLine(BAR, None, 1), [], 2.0) is join.JoinCodeStatus.WITHDRAWN


def test_unknown_and_expired_codes_get_advice():
    assert join.code_refusal(None, [], 0.0) == ("this code is unknown, or a newer one replaced it. Print a new code")
    assert join.code_refusal(join.JoinSheetLine(BAR, DIGEST, 1), [], 2.0) == (
        "the code for 'Bar A' has expired. Print a new code"
    )


def test_open_and_used_codes_both_get_their_assignment():
    assert join.code_refusal(join.JoinSheetLine(BAR, DIGEST, 1), [], 1.0) is None
    assert join.code_refusal(join.JoinSheetLine(BAR, DIGEST, 1), [HOLDER], 2.0) is None


def test_enrolment_is_idempotent():
    assert join.request_refusal(BAR, EnrolmentRequest("Bar A", *KEYS), None) is None
    assert join.request_refusal(BAR, EnrolmentRequest("Bar A", *KEYS), HOLDER) is None


@pytest.mark.parametrize(
    "keys", [(STRANGER.link_key, STRANGER.log_key), (HOLDER.link_key, STRANGER.log_key), (STRANGER.link_key, KEYS[1])]
)
def test_reused_code_reports_the_first_fingerprint(keys):
    assert join.request_refusal(BAR, EnrolmentRequest("Bar A", *keys), HOLDER) == (
        f"the code for 'Bar A' was already used by a device with the fingerprint {HOLDER.fingerprint}. Check "
        "that you have the right code for this machine. If that device is yours and lost its disk, retire it in the "
        "office and print a new code. If it is not yours, the code has leaked, so revoke the device"
    )


def test_request_with_the_wrong_name_is_refused():
    for holder in (None, HOLDER):
        message = join.request_refusal(BAR, EnrolmentRequest("Bar B", *KEYS), holder)
        assert message == "that code is for 'Bar A', not for 'Bar B'"
    assert join.request_refusal(BAR, EnrolmentRequest("bar a", *KEYS), None) is not None


def test_errors_of_a_joining_are_the_other_ends_fault():
    assert all(issubclass(error, PeerError) for error in (join.BadJoinMessage, join.JoinRefused, join.BadJoinSheet))
