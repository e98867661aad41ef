"""A ledger's file knows whether it can vouch for a restored office."""

import shutil

from gateway.settlement.file_store import FileStore
from mesh.core.kinds import Role
from tests.support.factory import Venue


async def test_ledger_is_original_until_it_is_copied_or_restored(tmp_path, monkeypatch):
    venue = Venue()
    service = venue.device("Ledger", Role.SETTLEMENT)
    home = service.write_directory(tmp_path / "ledger")

    async def is_original(directory, *, new_epoch=False):
        store = FileStore(directory, venue.root)
        async with store.write(service.certificate, print, print, new_epoch=new_epoch) as active:
            return active.ledger.is_original

    assert [await is_original(home), await is_original(home)] == [True, True]
    assert not await is_original(shutil.copytree(home, tmp_path / "copy"))
    assert not await is_original(home, new_epoch=True)
    monkeypatch.setattr("mesh.shell.system.file_identity._read_birth_ns", lambda path: 0)
    assert not await is_original(service.write_directory(tmp_path / "without birth times"))
