"""A real event directory, guest page and ledger for `tapmesh payouts`, without the network between them."""

import shutil
from types import SimpleNamespace

import pytest

from gateway.office.commands import payouts as cli
from mesh.office.payouts.directory import DirectoryOffice, LedgerOrigin
from tests.support.guest_page import GuestEvent, create_office
from tests.support.payout_desk import Desk


@pytest.fixture(scope="module")
def new_office(tmp_path_factory):
    return create_office(tmp_path_factory.mktemp("payouts") / "event")


@pytest.fixture
def desk(tmp_path, new_office, monkeypatch):
    venue = shutil.copytree(new_office[0], tmp_path / "event")
    shutil.rmtree(venue / "authority/here")
    with GuestEvent(tmp_path, (venue, new_office[1])) as event:
        desk = Desk(event)
        reached = SimpleNamespace(reached=["Gate"], summary="Published.", warnings=[])
        for name in ("fetch_entries", "sync_with_devices"):
            monkeypatch.setattr(cli, name, lambda *arguments, **options: reached)
        monkeypatch.setattr(
            cli,
            "connect_office",
            lambda venue, *_, mdns: DirectoryOffice(
                venue, lambda: None, desk.ledger_heads, lambda: LedgerOrigin(event.ledger.epoch)
            ),
        )
        yield desk


@pytest.fixture
def ended(desk, monkeypatch):
    """The ledger is not an enrolled device here, so the night needs no acknowledgements."""
    desk.receive_logs()
    monkeypatch.setattr("mesh.office.payouts.planning.has_ledger", lambda views: True)
    return desk
