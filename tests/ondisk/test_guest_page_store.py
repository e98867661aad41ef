"""The guest page's `claims.db` as 0.7 stored it, without the endings of accounts."""

import sqlite3
from contextlib import closing

from gateway.guest_page.claim_store import CLAIMS_FILE, ClaimStore, StoredClaim

STORED = """
CREATE TABLE store (venue_id BLOB NOT NULL);
CREATE TABLE claim (
    number INTEGER PRIMARY KEY AUTOINCREMENT, id BLOB NOT NULL UNIQUE, wristband BLOB NOT NULL,
    time_ms INTEGER NOT NULL, original BLOB NOT NULL, is_donation INTEGER NOT NULL, is_contested INTEGER NOT NULL,
    browser BLOB NOT NULL, submission BLOB NOT NULL, sealed BLOB NOT NULL
);
CREATE INDEX claim_of_wristband ON claim (wristband);
CREATE TABLE erased (id BLOB PRIMARY KEY) WITHOUT ROWID;
PRAGMA application_id=1952542823; PRAGMA user_version=1;
INSERT INTO store VALUES (x'76');
INSERT INTO claim VALUES (1, x'61', x'77', 5, x'61', 0, 0, x'62', x'73', x'78');
"""


def test_earlier_claims_are_kept_beside_new_ones(tmp_path):
    with closing(sqlite3.connect(tmp_path / CLAIMS_FILE)) as db:
        db.executescript(STORED)
    earlier = StoredClaim(b"a", b"w", 5, b"a", False, False, b"b", b"s", "")
    new = earlier._replace(id=b"n", account_ending="3000")
    with closing(ClaimStore(tmp_path, b"v")) as store:
        store.add(new, b"y", ())
    with closing(ClaimStore(tmp_path, b"v")) as store:
        assert store.of_wristband(b"w") == [earlier, new]
        assert store.sealed_after(0, 9) == [(1, b"a", b"x"), (2, b"n", b"y")]
