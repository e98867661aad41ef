"""Parsing readers.csv."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.kinds import Role
from mesh.limits import JOIN_DEVICES_MAX
from mesh.office.spreadsheets.devices import BadDeviceList, read_device_list
from mesh.payments.formats.join import DeviceAssignment

ZONES = ("north", "south")
ROLES = "reader, till, manager, courier, gateway, settlement"
AGAIN = ". No codes were created: correct the list and try again"


def error_for(text, zones=ZONES):
    with pytest.raises(BadDeviceList) as refused:
        read_device_list(text.encode(), zones)
    return str(refused.value)


def assignment(name, *roles, zone=None):
    return DeviceAssignment(name, frozenset(roles), zone)


# -- Valid lists ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("name,roles\nBar A,reader", [assignment("Bar A", Role.READER)]),
        ("roles,name\nreader,Bar A\n", [assignment("Bar A", Role.READER)]),
        ("name;roles;zone\nBar A;reader;south\n", [assignment("Bar A", Role.READER, zone="south")]),
        ("name\troles\nBar A\treader\n", [assignment("Bar A", Role.READER)]),
        ("zone,name,roles\n,Bar A,reader\n", [assignment("Bar A", Role.READER)]),
        ("name,roles,zone\nBar A,reader,  \n", [assignment("Bar A", Role.READER)]),
        ("name,roles,zone\nBar A,reader, north \n", [assignment("Bar A", Role.READER, zone="north")]),
        (" NAME , Roles \n  Bar A  , READER \n", [assignment("Bar A", Role.READER)]),
        ('name;roles\n"Bar; A";"till;reader"\n', [assignment("Bar; A", Role.TILL, Role.READER)]),
        ("\ufeffname,roles\nBar A,reader\n", [assignment("Bar A", Role.READER)]),
        (
            "name,roles\n\nBar B,till\n , \n,\nBar A,reader\n",
            [assignment("Bar B", Role.TILL), assignment("Bar A", Role.READER)],
        ),
        ("name,roles\r\nBar A,reader\r\n", [assignment("Bar A", Role.READER)]),
        ("name,roles\rBar A,reader\rBar B,till\r", [assignment("Bar A", Role.READER), assignment("Bar B", Role.TILL)]),
    ],
)
def test_valid_lists(text, expected):
    assert read_device_list(text.encode(), ZONES) == expected


@pytest.mark.parametrize(
    "text",
    [
        "name,roles,zone,\nBar 1,reader,north,\n,,,\n",
        "sep=;\r\nname;roles;zone\r\nBar 1;reader;north\r\n",
        "Readers 2026, July;;;\n;;;\nname;roles;zone;Remarks\nBar 1;reader;north;behind the stage, ask Jo\n",
        "phone,name,roles,zone\n+49 170,Bar\u00a01,reader,\u00a0north\n",
        "name,roles,zone,,\nBar 1,reader,north\n",
    ],
    ids=["empty column and lines", "sep=;", "title and remarks", "spaces that do not break", "trimmed line"],
)
def test_spreadsheet_artefacts_are_ignored(text):
    assert read_device_list(text.encode(), ZONES) == [assignment("Bar 1", Role.READER, zone="north")]


def test_list_in_the_unicode_text_of_a_spreadsheet_is_read():
    text = "name\troles\tzone\r\nK\u00e4sebar\treader\tnorth\r\n"
    assert read_device_list(text.encode("utf-16"), ZONES) == [assignment("K\u00e4sebar", Role.READER, zone="north")]


@pytest.mark.parametrize(
    ("written", "name"),
    [
        ("Ka\u0308sebar", "K\u00e4sebar"),
        ("\U0001f468\u200d\U0001f469 Bar", "\U0001f468\U0001f469 Bar"),
        ("Bar\u2009A", "Bar A"),
    ],
)
def test_names_are_normalised(written, name):
    assert read_device_list(f"name,roles\n{written},reader\n".encode(), ZONES) == [assignment(name, Role.READER)]


@pytest.mark.parametrize("between", [" ", "  ", "+", " + ", "/", "&", ";", "; ", "\t", " ,/+ "])
def test_role_separators(between):
    text = f'name,roles\nBar A,"{between}till{between}reader{between}"\n'
    assert read_device_list(text.encode(), ZONES) == [assignment("Bar A", Role.TILL, Role.READER)]


@pytest.mark.parametrize("role", list(Role))
def test_every_role_can_be_given_in_any_case(role):
    for written in (role.value, role.value.upper(), role.value.title()):
        assert read_device_list(f"name,roles\nBar A,{written}\n".encode(), ZONES) == [assignment("Bar A", role)]


# -- Errors --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "problems"),
    [
        (
            "name,rolls\nBar A,reader\n",
            "line 1: unknown column 'rolls' (did you mean 'roles'?); line 1: missing column 'roles'",
        ),
        ("name,roles,zoen\nBar A,reader,\n", "line 1: unknown column 'zoen' (did you mean 'zone'?)"),
        (
            "Readers 2026\n\nname;rolls\n",
            "line 3: unknown column 'rolls' (did you mean 'roles'?); line 3: missing column 'roles'",
        ),
        ("name,roles,name\nBar A,reader,x\n", "line 1: duplicate column 'name'"),
        ("name,roles,zone,zone\nBar A,reader,,\n", "line 1: duplicate column 'zone'"),
        ("zone\nnorth\n", "line 1: missing column 'name'; line 1: missing column 'roles'"),
        ("", "line 1: missing column 'name'; line 1: missing column 'roles'"),
    ],
)
def test_header_errors(text, problems):
    assert error_for(text) == problems + AGAIN


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("Bar A,reader,north,x", "expected 3 cells as in line 1, found 4"),
        ("Bar A,reader", "expected 3 cells as in line 1, found 2"),
        (",reader,", "'': a device's name must have 1 to 64 characters"),
        ("Bar\x07A,reader,", "'Bar\\x07A': a device's name must be printable NFC text without surrounding spaces"),
        ("Bar A,,", "no role: a device needs at least one"),
        ("Bar A,+ /,", "no role: a device needs at least one"),
        ("Bar A,raeder,", f"'raeder' is not a role (did you mean 'reader'?); choose from {ROLES}"),
        ("Bar A,Raeder,", f"'raeder' is not a role (did you mean 'reader'?); choose from {ROLES}"),
        ("Bar A,xyzzy,", f"'xyzzy' is not a role; choose from {ROLES}"),
        ("Bar A,reader,nroth", "zone 'nroth' is not in the venue configuration (did you mean 'north'?)"),
        ("Bar A,reader,xyzzy", "zone 'xyzzy' is not in the venue configuration"),
        ("Bar A,reader,NORTH", "zone 'NORTH' is not in the venue configuration (did you mean 'north'?)"),
    ],
)
def test_row_errors(line, problem):
    assert error_for(f"name,roles,zone\nFirst,till,\n{line}\n") == f"line 3: {problem}{AGAIN}"


def test_short_row_reports_each_problem():
    assert error_for("name,zone,roles\nBar A\n") == (
        "line 2: expected 3 cells as in line 1, found 1; line 2: no role: a device needs at least one" + AGAIN
    )


def test_confusable_names_report_both_lines():
    assert error_for("name,roles\nBar A,reader\nBar B,reader\n\nbar a,till\nBAR A,till\n") == (
        "line 5: 'bar a' could be confused with 'Bar A' in line 2; "
        "line 6: 'BAR A' could be confused with 'Bar A' in line 2" + AGAIN
    )


def test_two_lines_without_a_name_are_not_confused_with_each_other():
    assert "confused" not in error_for("name,roles\n,reader\n,reader\n")


def test_line_numbers_count_multiline_cells():
    assert error_for('name,roles\n"Bar\nA",reader\nBar B,\n').endswith(
        "row 3 (line 4): no role: a device needs at least one" + AGAIN
    )


def test_line_break_inside_a_name_is_shown_as_it_stands_in_the_file():
    assert error_for('name,roles\r\n"Bar\r\nA",reader\r\n').startswith(
        "line 2: 'Bar\\r\\nA': a device's name must be printable"
    )


def test_all_errors_in_a_row_are_reported():
    assert error_for("name,roles,zone\n,raeder xyzzy,nroth\n") == (
        "line 2: '': a device's name must have 1 to 64 characters; "
        f"line 2: 'raeder' is not a role (did you mean 'reader'?); choose from {ROLES}; "
        f"line 2: 'xyzzy' is not a role; choose from {ROLES}; "
        "line 2: zone 'nroth' is not in the venue configuration (did you mean 'north'?)" + AGAIN
    )


def test_list_without_a_device_is_refused():
    for text in ("name,roles\n", "name,roles\n\n , \n"):
        assert error_for(text) == "the list has no devices" + AGAIN


def test_error_list_is_truncated():
    def shown(count):
        return error_for("name,roles\n" + "".join(f"Bar {number},\n" for number in range(count)))

    no_role = "no role: a device needs at least one"
    twenty = "; ".join(f"line {line}: {no_role}" for line in range(2, 22))
    assert shown(20) == twenty + AGAIN
    assert shown(21) == twenty + "; and 1 more" + AGAIN
    assert shown(25) == twenty + "; and 5 more" + AGAIN


def test_device_limit():
    def nameless(count):
        return error_for("name,roles\n" + ",reader\n" * count)

    assert nameless(JOIN_DEVICES_MAX).startswith("line 2: '': a device's name")
    beyond = nameless(JOIN_DEVICES_MAX + 1)
    assert beyond.startswith(
        f"the list has {JOIN_DEVICES_MAX + 1} devices; the limit is {JOIN_DEVICES_MAX}; line 2: ''"
    )
    assert beyond.endswith(f"; and {JOIN_DEVICES_MAX + 2 - 20} more{AGAIN}")


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        ("name,roles\nCrêpes,reader\n".encode("mac_roman"), "not UTF-8 text: save it as 'CSV UTF-8'"),
        (b"PK\x03\x04\x14\x00\x06\x00\xb5", "the workbook is damaged"),
        (b'name,roles\n"Bar A,reader\n', "check the quotation marks"),
        (b'name,roles\n"Bar A"x,reader\n', "cannot be read as CSV"),
    ],
)
def test_unreadable_file_is_refused(data, problem):
    with pytest.raises(BadDeviceList, match=problem):
        read_device_list(data, ZONES)


EXPECTED = [
    assignment("Bar A", Role.READER, zone="north"),
    assignment("Bar B", Role.READER, Role.TILL, zone="south"),
    assignment("Spare, left", Role.COURIER),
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
def test_list_is_read_as_any_spreadsheet_writes_it(text, mark):
    assert read_device_list(mark + text.encode(), ZONES) == EXPECTED


@given(st.binary(max_size=200))
def test_any_file_is_a_list_or_is_refused_with_a_reason(data):
    with suppress(BadDeviceList):
        assert read_device_list(b"name,roles\n" + data, ZONES)
