"""The office's claims, payers and printed codes, in `DIR/claims.db`. Bank details stay sealed to the claim key.

Nothing here prevents a double payment: the signed entries do. If the file is lost, fetch and import everything again.

Unsealing all claims would take a quarter of a run's time, so each also has a copy under a symmetric key. Triggers
delete it with its claim, even if an earlier release does the erasing.
"""

import json
import secrets
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final, cast

import apsw

from mesh.core.bundle_key import seal_for
from mesh.errors import StorageError
from mesh.office.payouts.claim import SEED_BYTES, Claim, ClaimKey
from mesh.office.payouts.payer import Payer
from mesh.office.payouts.selection import Decision, StoredClaim
from mesh.progress import track
from mesh.shell.storage.store_file import Layout, StoreFile
from mesh.shell.system.wal import checkpoint_wal

CLAIMS_FILE: Final = "claims.db"
_LAYOUT: Final = Layout(
    int.from_bytes(b"tapo"),
    1,
    """CREATE TABLE claim (
        id BLOB PRIMARY KEY, sealed BLOB NOT NULL, from_page INTEGER NOT NULL, decision TEXT,
        is_withdrawn INTEGER NOT NULL DEFAULT 0
    );""",
    """CREATE TABLE IF NOT EXISTS payer (sealed BLOB NOT NULL);
    CREATE TABLE IF NOT EXISTS unfinished_export (run BLOB PRIMARY KEY) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS printed_code (digest BLOB PRIMARY KEY, wristbands BLOB NOT NULL UNIQUE) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS sent_codes (version TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS claim_copy (id BLOB PRIMARY KEY, encrypted BLOB NOT NULL) WITHOUT ROWID;
    CREATE TRIGGER IF NOT EXISTS claim_erased AFTER DELETE ON claim
        BEGIN DELETE FROM claim_copy WHERE id = old.id; END;
    CREATE TRIGGER IF NOT EXISTS claim_changed AFTER UPDATE OF sealed ON claim
        BEGIN DELETE FROM claim_copy WHERE id = old.id; END;""",
)
_SELECT_CLAIMS: Final = "SELECT sealed, encrypted, from_page, decision FROM claim LEFT JOIN claim_copy USING (id)"
_PAYER_KEYS: Final = ("name", "iban", "bic", "street", "building", "postcode", "town", "country", "id")
_DECISIONS: Final[dict[object, Decision]] = {decision.value: decision for decision in Decision}


class ClaimStore:
    def __init__(self, file: StoreFile, key: ClaimKey) -> None:
        self._file, self.key = file, key

    def ids(self) -> set[bytes]:
        return set(self._column("SELECT id FROM claim"))

    def has_claims(self) -> bool:
        return bool(self._column("SELECT 1 FROM claim LIMIT 1"))

    def unrejected_ids(self) -> set[bytes]:
        return set(self._column("SELECT id FROM claim WHERE decision IS NOT ?", [Decision.REJECTED.value]))

    def expected_on_page(self) -> set[bytes]:
        """Return the ids of the page's claims, except those that are known to have been erased there."""
        return set(self._column("SELECT id FROM claim WHERE from_page AND NOT is_withdrawn"))

    def load(self) -> list[StoredClaim]:
        """Decrypt all claims."""
        rows = list(self._file.read(f"{_SELECT_CLAIMS} ORDER BY claim.rowid"))
        return self._decrypt(track(rows, "Reading claims"))

    def load_of(self, wristbands: Container[bytes], index: dict[bytes, bytes]) -> list[StoredClaim]:
        """Decrypt these wristbands' claims, and complete `index`, the caller's cache of each claim's wristband."""
        query, found = f"{_SELECT_CLAIMS} WHERE id = ?", []
        wanted = [claim_id for claim_id in self.ids() if claim_id not in index or index[claim_id] in wristbands]
        for claim_id in track(wanted, "Reading claims"):
            for stored in self._decrypt(self._file.read(query, [claim_id])):
                index[claim_id] = stored.claim.wristband
                found += [stored] if stored.claim.wristband in wristbands else []
        return found

    def originals_of(self, ids: Iterable[bytes]) -> set[bytes]:
        """Return the ids that these claims share with their corrections."""
        rows = [row for claim_id in ids for row in self._file.read(f"{_SELECT_CLAIMS} WHERE id = ?", [claim_id])]
        return {stored.claim.original for stored in self._decrypt(rows)}

    def _decrypt(self, rows: Iterable[tuple[Any, ...]]) -> list[StoredClaim]:
        return [
            StoredClaim(self._open(sealed, copy), bool(from_page), _DECISIONS.get(decision))
            for sealed, copy, from_page, decision in rows
        ]

    def _open(self, sealed: bytes, copy: bytes | None) -> Claim:
        claim = None if copy is None else self.key.open_copy(copy)
        return claim or self.key.open(sealed)

    def add(self, sealed_claims: Iterable[tuple[Claim, bytes]], *, from_page: bool) -> None:
        """Store each sealed claim with the claim that it opens to. One that is already stored keeps its decision."""
        rows, copies = [], []
        for claim, sealed in sealed_claims:
            rows.append((claim.id, sealed, from_page))
            copies.append((claim.id, self.key.encrypt_copy(claim)))
        upsert = "INSERT INTO claim VALUES (?, ?, ?, NULL, 0) ON CONFLICT DO UPDATE SET sealed = excluded.sealed"
        with self._file.transaction():
            self._file.db.executemany(upsert, rows)
            self._file.db.executemany("INSERT OR REPLACE INTO claim_copy VALUES (?, ?)", copies)

    def decide(self, decisions: Iterable[tuple[bytes, Decision]]) -> None:
        rows = [(decision.value, claim_id) for claim_id, decision in decisions]
        self._write("UPDATE claim SET decision = ? WHERE id = ?", rows)

    def withdraw(self, ids: Iterable[bytes]) -> None:
        """Reject claims that have been erased on the page. They can still be chosen afterwards."""
        rows = [(Decision.REJECTED.value, claim_id) for claim_id in ids]
        self._write("UPDATE claim SET decision = ?, is_withdrawn = 1 WHERE id = ?", rows)

    def erase(self, ids: Iterable[bytes]) -> None:
        """Delete claims, and overwrite the space that they took."""
        self._write("DELETE FROM claim WHERE id = ?", [(claim_id,) for claim_id in ids])
        try:
            # Even with `secure_delete`, a page keeps stale bytes of the rows that SQLite has moved to another page.
            self._file.db.execute("VACUUM")
            checkpoint_wal(self._file.db, self._file.path)
        except apsw.Error as error:
            raise StorageError(
                f"the claims were erased, but {self._file.path} may keep encrypted remains of them until the next "
                f"erasure ({error}). Check the disk and its free space"
            ) from error

    def payers(self) -> list[Payer]:
        """Return the current payer, then the earlier ones, which are needed to export their runs again."""
        rows = self._column("SELECT sealed FROM payer ORDER BY rowid DESC")
        return [_decode_payer(self.key.decrypt(sealed)) for sealed in rows]

    def set_payer(self, payer: Payer) -> None:
        sealed = seal_for(_encode_payer(payer), self.key.public_key, secrets.token_bytes(SEED_BYTES))
        self._write("INSERT INTO payer VALUES (?)", [(sealed,)])

    def unfinished_exports(self) -> set[bytes]:
        """Return the ids of the runs that this office may have released without writing their files."""
        return set(self._column("SELECT run FROM unfinished_export"))

    def begin_exports(self, runs: Iterable[bytes]) -> None:
        self._write("INSERT OR IGNORE INTO unfinished_export VALUES (?)", [(run,) for run in runs])

    def finish_exports(self, runs: Iterable[bytes]) -> None:
        self._write("DELETE FROM unfinished_export WHERE run = ?", [(run,) for run in runs])

    def printed_codes(self) -> dict[bytes, bytes]:
        return dict(
            cast("Iterator[tuple[bytes, bytes]]", self._file.read("SELECT digest, wristbands FROM printed_code"))
        )

    def find_printed_code(self, digest: bytes) -> list[bytes]:
        return self._column("SELECT wristbands FROM printed_code WHERE digest = ?", [digest])

    def count_printed_codes(self) -> int:
        ((count,),) = self._file.read("SELECT count(*) FROM printed_code")
        return cast("int", count)

    def add_printed_codes(self, codes: Mapping[bytes, bytes]) -> None:
        """A row replaces those with the same code or the same chip."""
        self._write("INSERT OR REPLACE INTO printed_code VALUES (?, ?)", list(codes.items()))

    def codes_version(self) -> str | None:
        """Return the version of the printed codes that this office last sent to the guest page."""
        return next(iter(self._column("SELECT version FROM sent_codes")), None)

    def set_codes_version(self, version: str) -> None:
        self._write("INSERT OR REPLACE INTO sent_codes (rowid, version) VALUES (1, ?)", [(version,)])

    def remove_printed_codes(self) -> None:
        with self._file.transaction():
            self._file.db.execute("DELETE FROM printed_code")

    def _column(self, sql: str, values: Sequence[bytes | str] = ()) -> list[Any]:
        return [value for (value,) in self._file.read(sql, values)]

    def _write(self, sql: str, rows: Sequence[tuple[bytes | str | int, ...]]) -> None:
        with self._file.transaction():
            self._file.db.executemany(sql, rows)


@contextmanager
def open_claim_store(venue: Path, key: ClaimKey) -> Iterator[ClaimStore]:
    """Open the store, and create it if necessary. Raises `StorageError`."""
    with closing(StoreFile(venue / CLAIMS_FILE, "FULL", layout=_LAYOUT)) as file:
        file.db.execute("PRAGMA secure_delete=ON")
        yield ClaimStore(file, key)


def payer_values(payer: Payer) -> dict[str, str]:
    """Return the payer's details by their stored keys, as `make_payer` takes them."""
    return {key: getattr(payer, key) for key in _PAYER_KEYS}


def _encode_payer(payer: Payer) -> bytes:
    return json.dumps(payer_values(payer)).encode()


def _decode_payer(data: bytes) -> Payer:
    stored = json.loads(data)
    return Payer(**{key: stored[key] for key in _PAYER_KEYS})
