import random

import pytest

from mesh.errors import LocalError
from mesh.limits import TABLE_ROWS_MAX
from mesh.office.payouts.code_list import read_codes
from mesh.office.payouts.code_strength import require_unguessable
from tests.support.supplier import random_code, random_uid
from tests.support.workbooks import with_rows

UIDS = [bytes.fromhex(text) for text in ("04A1B2C3D4E504", "04112233445580", "040000000000E1")]
CODES = ["K7M2XW4Q9B", "3TPA8ZC5HD", "V6RN2EYG7S"]


def read(rows, header="uid;code"):
    return read_codes("\n".join([header, *rows]).encode(), lambda sentence: None)


@pytest.mark.parametrize(
    "spell",
    [
        lambda uid: uid.hex(),
        lambda uid: uid.hex(":").upper(),
        lambda uid: uid.hex(" "),
        lambda uid: f"0x{uid.hex().upper()}",
        lambda uid: uid.hex().lstrip("0"),
        lambda uid: uid[::-1].hex("-"),
        lambda uid: uid.hex() + "00",
        lambda uid: uid[::-1].hex() + "00",
        lambda uid: "/".join(f"{byte:x}" for byte in uid),
        lambda uid: "00" + uid.hex(),
        lambda uid: str(int.from_bytes(uid)),
        lambda uid: f"{int.from_bytes(uid, 'little'):020}",
    ],
)
def test_uids_in_the_usual_spellings(spell):
    rows = [f"{number};{spell(uid)};{code}" for number, (uid, code) in enumerate(zip(UIDS, CODES, strict=True))]
    assert read([*rows, "Total;3;"], "Batch 7\nSerial number;Chip UID;Printed code") == dict(
        zip(UIDS, CODES, strict=True)
    )


@pytest.mark.parametrize(
    ("row", "cause"),
    [
        ("04A1B2C3;3TPA8ZC5HD", "whole 7-byte UID"),
        ("8055443322 1104;3TPA8ZC5HD", "whole 7-byte UID"),
        ("4,11223E+12;3TPA8ZC5HD", "shortened"),
        ("04112233445580;", "code is missing"),
        ("04112233445580;k7m2-xw4q-9b", "same code"),
        ("04A1B2C3D4E581;3TPA8ZC5HD", "same UID"),
    ],
)
def test_bad_row_is_refused_by_line_without_its_code(row, cause):
    with pytest.raises(LocalError, match=f"line 4: .*{cause}") as error:
        read(["04A1B2C3D4E581;K7M2XW4Q9B", "04A1B2C3D4E582;V6RN2EYG7S", row])
    assert "3TPA8ZC5HD" not in str(error.value)


@pytest.mark.parametrize("count", [5, 500])
@pytest.mark.parametrize(
    "make",
    [
        lambda rng, n: f"{100_000_000_000 + n}",
        lambda rng, n: f"FEST2031A{n:06}",
        lambda rng, n: f"{10**14 + n * 790_000_019}",
        lambda rng, n: f"{n + 1000}{random_code(rng, 2)}FESTIVAL",
        lambda rng, n: str(rng.randrange(10**5, 10**6)),
        lambda rng, n: random_code(rng) if n % 2 else f"{10**9 + n}",
    ],
)
def test_guessable_codes_are_refused(make, count):
    rng = random.Random(1)
    with pytest.raises(LocalError, match="could guess them"):
        require_unguessable({random_uid(rng): make(rng, number) for number in range(count)}, count)


@pytest.mark.parametrize("layout", ["{serial}{category}", "{category}{serial}", "RF{serial}{category}"])
def test_serial_numbers_with_a_category_are_refused(layout):
    rng, categories = random.Random(1), ("WEEKEND", "FR1DAY", "CREW")
    codes = {random_uid(rng): layout.format(serial=n, category=rng.choice(categories)) for n in range(1, 1000)}
    with pytest.raises(LocalError, match="serial numbers"):
        require_unguessable(codes, len(codes))


@pytest.mark.parametrize(
    "make",
    [
        lambda uid: f"RF26{uid[1:].hex().upper()}",
        lambda uid: uid[::-1].hex().upper()[:10],
        lambda uid: f"RF{int.from_bytes(uid)}7",
        lambda uid: str(int.from_bytes(uid, "little"))[-12:],
        lambda uid: f"A{int.from_bytes(uid[:5], 'little')}",
    ],
)
def test_codes_that_are_made_from_the_uid_are_refused(make):
    rng = random.Random(1)
    with pytest.raises(LocalError, match="any passing phone"):
        require_unguessable({uid: make(uid) for uid in (random_uid(rng) for _ in range(30))}, 30)


def test_decimal_uids_that_a_spreadsheet_has_rounded_are_refused():
    rng = random.Random(1)
    with pytest.raises(LocalError, match="rounded the UIDs"):
        read(f"{int.from_bytes(random_uid(rng)) // 10}0;{random_code(rng)}" for _ in range(10))


@pytest.mark.parametrize(
    "link", ["https://example.org/#", "balance.example.org/#", "example.org/c/", "http://a.org?c="]
)
def test_code_is_taken_from_a_link(link):
    assert read([f"{UIDS[1].hex()};{link}{CODES[0]}"]) == {UIDS[1]: CODES[0]}


@pytest.mark.parametrize(("count", "total"), [(1, 1), (2, 2), (3, 3), (2000, 80_000)])
@pytest.mark.parametrize(
    "make",
    [
        lambda rng, n: random_code(rng, 8),
        lambda rng, n: f"RF31{n:05}{random_code(rng, 8)}",
        lambda rng, n: str(rng.randrange(10**12)),
    ],
)
def test_random_codes_are_accepted(make, count, total):
    rng = random.Random(1)
    assert require_unguessable({random_uid(rng): make(rng, number) for number in range(count)}, total) is None


@pytest.mark.full
def test_list_for_the_reference_event():
    rng = random.Random(1)
    listed = {random_uid(rng): random_code(rng) for _ in range(80_000)}
    codes = read(f"{uid[::-1].hex()};{code}" for uid, code in listed.items())
    require_unguessable(codes, len(codes))
    assert codes == listed


@pytest.mark.full
def test_workbook_may_have_more_rows_than_other_lists():
    rows = [(f"04{number:012x}", f"C{number}") for number in range(TABLE_ROWS_MAX + 1)]
    assert len(read_codes(with_rows(("uid", "code"), *rows), lambda sentence: None)) == len(rows)
