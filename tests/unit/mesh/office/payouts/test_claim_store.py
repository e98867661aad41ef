"""The office's copies of its sealed claims."""

import sqlite3
from contextlib import closing
from copy import replace
from random import Random

import pytest

from mesh.core.codec import encode
from mesh.office.payouts.claim import Claim, ClaimKey, seal_claim
from mesh.office.payouts.claim_store import CLAIMS_FILE, open_claim_store
from mesh.office.payouts.payee import make_payee

IBAN = "DE89370400440532013000"
KEY = ClaimKey(bytes(32))
CLAIMS = [
    Claim(b"c" * 16, b"w" * 8, 1, make_payee("Jörg Müßig", IBAN, "COBADEFF")),
    Claim(b"b" * 16, b"w" * 8, 2, make_payee("A", "12-345", "BOFAUS3N", "1 Main St"), b"c" * 16, True, "a@example.org"),
    Claim(b"a" * 16, b"x" * 8, 3, None),
]


def seal(claim):
    return seal_claim(claim, KEY.public_key, claim.id * 2)


def load(venue):
    with open_claim_store(venue, KEY) as store:
        return [stored.claim for stored in store.load()]


def execute(venue, sql, *values):
    """Use the file as a release does that knows no copies."""
    with closing(sqlite3.connect(venue / CLAIMS_FILE)) as db, db:
        return db.execute(sql, values).fetchall()


@pytest.fixture
def venue(tmp_path):
    with open_claim_store(tmp_path, KEY) as store:
        store.add([(claim, seal(claim)) for claim in CLAIMS], from_page=False)
    return tmp_path


def test_stored_claims_are_read_without_unsealing(venue, monkeypatch):
    monkeypatch.delattr(ClaimKey, "open")
    assert load(venue) == CLAIMS


@pytest.mark.parametrize("sql", ["DROP TABLE claim_copy", "UPDATE claim_copy SET encrypted = substr(encrypted, 2)"])
def test_claims_with_missing_or_damaged_copies_are_unsealed(venue, sql):
    execute(venue, sql)
    assert load(venue) == CLAIMS


def test_a_changed_claim_replaces_its_copy(venue):
    changed = replace(CLAIMS[0], email="b@example.org")
    execute(venue, "UPDATE claim SET sealed = ? WHERE id = ?", seal(changed), changed.id)
    assert load(venue) == [changed, *CLAIMS[1:]]


def test_erasing_a_claim_leaves_nothing_of_its_copy(venue):
    ((copy,),) = execute(venue, "SELECT encrypted FROM claim_copy WHERE id = ?", CLAIMS[0].id)
    with open_claim_store(venue, KEY) as store:
        store.erase([CLAIMS[0].id])
    assert load(venue) == CLAIMS[1:]
    assert not any(copy in path.read_bytes() for path in venue.iterdir())


def test_erased_claims_leave_the_files_while_another_command_has_them_open(venue):
    stored = execute(venue, "SELECT sealed, encrypted FROM claim JOIN claim_copy USING (id)")
    with open_claim_store(venue, KEY), open_claim_store(venue, KEY) as store:
        store.erase([claim.id for claim in CLAIMS])
        data = (venue / CLAIMS_FILE).read_bytes() + (venue / f"{CLAIMS_FILE}-wal").read_bytes()
    assert not any(value in data for row in stored for value in row)


@pytest.mark.full
def test_erasing_leaves_nothing_where_sqlite_has_moved_rows_between_pages(tmp_path):
    rng = Random(1)
    claims = [
        Claim(rng.randbytes(16), rng.randbytes(8), 1, make_payee("A" * rng.randint(3, 40), IBAN)) for _ in range(2000)
    ]
    with open_claim_store(tmp_path, KEY) as store:
        store.add([(claim, seal(claim)) for claim in claims], from_page=False)
    rows = execute(tmp_path, "SELECT id, sealed, encrypted FROM claim JOIN claim_copy USING (id) ORDER BY claim.rowid")
    rng.shuffle(rows)
    for start in range(0, 1600, 400):
        erased = rows[start : start + 400]
        with open_claim_store(tmp_path, KEY) as store:
            store.erase([claim_id for claim_id, _, _ in erased])
        data = (tmp_path / CLAIMS_FILE).read_bytes()
        assert not any(value in data for row in erased for value in row)
    kept = {claim_id for claim_id, _, _ in rows[1600:]}
    assert load(tmp_path) == [claim for claim in claims if claim.id in kept]


@pytest.mark.parametrize("account", ["IBAN IBAN 123456789012", "IBAN IBAN AB12345678901"])
def test_copy_equals_a_claim_that_a_further_validation_would_change_or_reject(tmp_path, account):
    sealed = seal(replace(CLAIMS[0], payee=make_payee("A", f"IBAN {account}", "BOFAUS3N", "1 Main St")))
    with open_claim_store(tmp_path, KEY) as store:
        store.add([(KEY.open(sealed), sealed)], from_page=True)
    assert load(tmp_path) == [KEY.open(sealed)]


def test_copy_of_a_newer_version_is_not_misread(monkeypatch):
    fields = [3, b"c" * 16, b"w" * 8, 1, None, None, False, "a@example.org", "a new field"]
    monkeypatch.setattr("mesh.office.payouts.claim.encode_claim", lambda _: encode(fields))
    assert KEY.open_copy(KEY.encrypt_copy(CLAIMS[0])) is None
