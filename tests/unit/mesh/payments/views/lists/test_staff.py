"""Staff lists: import, PINs and validation."""

from pathlib import Path

import pytest

from mesh.core.codec import encode
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.office.lists import ListRejected, record_staff
from mesh.office.manager import open_manager
from mesh.office.spreadsheets.staff import BadStaffList, read_staff
from mesh.payments.entries.staff import decode_staff
from mesh.payments.views.lists.numbering import stable_numbers
from mesh.payments.views.lists.staff import cashier_names
from tests.support.devices.office import write_office
from tests.support.factory import Venue


async def record(venue: Path, text: str) -> tuple[dict[str, int], dict[str, str]]:
    listed, pins = await record_staff(venue, read_staff(text.encode()))
    for name, pin in pins.items():
        found = listed.with_pin(pin)
        assert found is not None and found.name == name
    return {cashier.name: cashier.number for cashier in listed.cashiers}, pins


@pytest.mark.proves("S3.13")
async def test_numbers_and_pins_persist_across_lists(tmp_path: Path) -> None:
    venue = Venue()
    write_office(venue, tmp_path, venue.device("bar", Role.READER))
    numbers, pins = await record(tmp_path, "Name;PIN\nAnna;712\nBen;\n")
    assert (numbers, pins["Anna"]) == ({"Anna": 1, "Ben": 2}, "0712"), "a spreadsheet drops the zero"
    assert await record(tmp_path, "name,pin\nAnna,0712\nBen,\n") == ({"Anna": 1, "Ben": 2}, {})
    numbers, new = await record(tmp_path, "name\nBen\nCleo\n")
    assert numbers == {"Ben": 2, "Cleo": 3} and [*new] == ["Cleo"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("name,pin\nAnna,12a4\n", "line 2: a PIN must have 4 to 8 digits, not '12a4'"),
        ("name,pin\nAnna,4711\nBen,4711\n", "line 3: the PIN duplicates line 2"),
        ("name\nAnna\nANNA\n", "line 3: the name duplicates line 2"),
        ("name,supervisor\nAnna,Ben\n", "line 2: 'supervisor' must be yes, no or empty, not 'Ben'"),
        ("name\n", "the list has no staff"),
        ("who\nAnna\n", "missing column 'name'"),
    ],
)
def test_import_errors_give_line_numbers(text: str, message: str) -> None:
    with pytest.raises(BadStaffList, match=r"Nothing was published") as refused:
        read_staff(text.encode())
    assert message in str(refused.value)


@pytest.mark.parametrize(
    "body",
    [
        [1, [], b"short", []],
        [1, [], bytes(16), [[0, "Anna", bytes(16)]]],
        [1, [], bytes(16), [[1, "", bytes(16)]]],
        [1, [], bytes(16), [[1, "Anna", b""]]],
        [1, [], bytes(16), [[1, "Anna", bytes(16)], [1, "Ben", bytes(16)]]],
    ],
)
def test_list_that_breaks_a_rule_is_invalid(body: list[object]) -> None:
    with pytest.raises(PeerError):
        decode_staff(encode(body))  # type: ignore[arg-type]


async def test_former_cashier_keeps_name_and_number(tmp_path: Path) -> None:
    write_office(Venue(), tmp_path)
    await record(tmp_path, "name\nanna\nben\n")
    await record(tmp_path, "name\nanna\nBen\n")
    await record(tmp_path, "name\nAnna\n")
    assert (await record(tmp_path, "name\nAnna\nCleo\n"))[0] == {"Anna": 1, "Cleo": 3}
    async with open_manager(tmp_path) as office:
        assert cashier_names(office.views.staff.known()) == {1: "Anna", 2: "Ben", 3: "Cleo"}
    numbers, pins = await record(tmp_path, "name\nBen\nCleo\n")
    assert (numbers, [*pins]) == ({"Ben": 2, "Cleo": 3}, ["Ben"])


async def test_supplied_pin_cannot_duplicate_a_retained_one(tmp_path: Path) -> None:
    write_office(Venue(), tmp_path)
    await record(tmp_path, "name,pin\nAnna,4711\nBen,4712\n")
    with pytest.RaisesGroup(pytest.RaisesExc(ListRejected, match="Ben and Anna would have the same PIN")):
        await record(tmp_path, "name,pin\nBen,4711\nAnna,\n")
    assert (await record(tmp_path, "name,pin\nAnna,4712\nBen,4711\n"))[1] == {"Anna": "4712", "Ben": "4711"}


def test_number_that_was_given_out_twice_belongs_to_its_newest_owner() -> None:
    assert stable_numbers(["Ben", "Cleo"], [(2, "Cleo"), (1, "Anna"), (2, "Ben")]) == {"ben": 3, "cleo": 2}


async def test_supervisors_change_only_with_their_column(tmp_path):
    venue = Venue()
    write_office(venue, tmp_path, venue.device("bar", Role.READER))
    for text, supervisors in [
        ("name\nAnna\nBen\n", None),
        ("name;supervisor\nAnna;\nBen;nein\n", set()),
        ("Name;Schichtleitung\nAnna;-\nBen;X\n", {2}),
        ("name\nCleo\nBen\n", {2}),
        ("name,Supervisor?\nCleo,TRUE\nBen\n", {3}),
    ]:
        await record(tmp_path, text)
        async with open_manager(tmp_path) as manager:
            assert manager.views.staff.current().supervisors == supervisors
