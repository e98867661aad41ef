"""No event is built from an entry that has changed in the local ledger."""

from contextlib import closing

import pytest
import trio

from gateway.backends.ledger_updater import open_ledger_updater
from gateway.backends.local_ledger import LOCAL_LEDGER_FILE, LocalLedger
from gateway.settlement.accounting.rows import LedgerDamaged
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Kind, Role
from tests.support.devices.replicas import flip_bit
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.fiscal.sales import BEERS, sold


@pytest.mark.parametrize(("outbox", "seq"), [("outbox", 1), ("sales", 2)])
async def test_damaged_ledger_is_discarded_instead_of_delivered(tmp_path, outbox, seq):
    venue = Venue()
    log = LogWriter(venue.device("Bar", Role.READER, Role.TILL))
    Wristband(venue, 1).issue(log, 100)
    log.append(Kind.SALE, sold(*BEERS).encode())
    path = tmp_path / LOCAL_LEDGER_FILE
    with closing(LocalLedger(path, venue.root)) as ledger:
        ledger.accept([OfferedBatch(*batch) for batch in log.runs()])
        while ledger.sales.update(10):
            pass
        assert len(getattr(ledger, outbox).changes_after(0, 10)) == 1
    flip_bit(path, log.entries[seq])
    with pytest.RaisesGroup(pytest.RaisesExc(LedgerDamaged, match="rebuilt from the logs"), allow_unwrapped=True):
        async with open_ledger_updater(path, venue.root, trio.lowlevel.checkpoint) as updater:
            await updater.use(lambda ledger: getattr(ledger, outbox).changes_after(0, 10))
    assert not path.exists()
