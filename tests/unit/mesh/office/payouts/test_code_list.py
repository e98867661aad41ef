import random

import pytest

from mesh.errors import LocalError
from mesh.office.payouts.code_list import read_codes, require_unguessable
from tests.support.supplier import random_code, random_uid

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
        ("04112233445580;33445580", "follows from the UID"),
        ("04112233445580;F-80554433221104", "follows from the UID"),
        (f"04112233445580;{0x33221104}", "follows from the UID"),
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
        require_unguessable([make(rng, number) for number in range(count)], count)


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
    assert require_unguessable([make(rng, number) for number in range(count)], total) is None


@pytest.mark.full
def test_list_for_the_reference_event():
    rng = random.Random(1)
    listed = {random_uid(rng): random_code(rng) for _ in range(80_000)}
    codes = read(f"{uid[::-1].hex()};{code}" for uid, code in listed.items())
    require_unguessable(codes.values(), len(codes))
    assert codes == listed
