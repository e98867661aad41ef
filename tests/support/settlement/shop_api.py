"""A fixture for the in-process shop API."""

from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest

from gateway.settlement.api.service import SettlementService
from gateway.settlement.api.shop import ShopApi
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.kinds import Role
from tests.support.factory import Venue
from tests.support.register.stock import Office, offered

SECRETS = [b"the old one", b"the new one"]


@pytest.fixture
async def shop(tmp_path: Path) -> AsyncIterator[ShopApi]:
    venue = Venue()
    office, settlement = Office(venue), venue.device("settlement", Role.SETTLEMENT)
    office.deliver({("Bar A", 1): 3})
    with closing(SqliteLedger(tmp_path / "settlement.db", venue.root)) as ledger:
        ledger.accept(offered([office.log]))
        yield ShopApi(SettlementService(ledger, settlement.certificate, settlement), SECRETS)
