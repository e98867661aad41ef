"""Stores written by earlier versions open with the same contents. Never regenerate the fixtures."""

import json
import shutil
from pathlib import Path
from typing import Any, Final

import apsw
import pytest

from gateway.settlement.accounting.rows import LedgerDamaged
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.certificate import parse_venue_root
from mesh.payments.storage.stored_state import StoredState
from mesh.payments.storage.stores import read_surviving
from mesh.shell.identity.keys import read_certificate
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.storage.store_file import StoreDamaged
from tests.ondisk.reading import LEDGER, OWN, REPLICA, ROOT, describe

FIXTURES: Final = sorted(path.parent for path in Path(__file__).parent.glob("*/expected.json"))


@pytest.fixture(params=FIXTURES, ids=lambda path: path.name)
def directory(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """A copy of one fixture: opening writes."""
    return Path(shutil.copytree(request.param, tmp_path / "device"))


def expected(directory: Path) -> dict[str, Any]:
    return json.loads((directory / "expected.json").read_text(encoding="utf-8"))


def test_there_are_fixtures() -> None:
    assert FIXTURES


@pytest.mark.proves("S3.5")
def test_old_stores_have_their_recorded_contents(directory: Path) -> None:
    found = json.loads(json.dumps(describe(directory)))
    for name, recorded in expected(directory).items():
        assert found[name] == recorded, name


def test_old_stores_keep_their_frontier_when_reopened(directory: Path) -> None:
    describe(directory)
    (directory / "unused.key").unlink()
    assert json.loads(json.dumps(describe(directory)))["frontier"] == expected(directory)["frontier"]


def test_old_stores_can_be_inspected(directory: Path) -> None:
    found = read_surviving(directory, lambda stores: StoredState.of_closes(stores).entries)
    assert found == (expected(directory)["entries"], [])


def make_newer(path: Path, version: int) -> bytes:
    """Set the schema version, and return the file's bytes."""
    database = apsw.Connection(str(path))
    database.execute(f"PRAGMA user_version={version}; PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
    database.close()
    return path.read_bytes()


@pytest.mark.parametrize("name", [OWN, REPLICA])
def test_store_of_a_newer_program_is_refused_by_its_version_and_keeps_every_byte(directory: Path, name: str) -> None:
    before = make_newer(directory / name, 2)
    with pytest.raises(StoreDamaged, match=rf"{name} .*version 2.*requires 1"):
        BatchStore(directory / name, Durability.POWER_CUT)
    assert (directory / name).read_bytes() == before


def test_ledger_of_a_newer_program_is_refused_by_its_version_and_keeps_every_byte(directory: Path) -> None:
    root = parse_venue_root(read_certificate(directory / ROOT, "the root"))
    before = make_newer(directory / LEDGER, 3)
    with pytest.raises(LedgerDamaged, match=rf"{LEDGER} .*version 3.*reads (version )?2"):
        SqliteLedger(directory / LEDGER, root)
    assert (directory / LEDGER).read_bytes() == before
