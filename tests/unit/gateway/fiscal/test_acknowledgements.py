"""Storage, signing and publication of fiscal acknowledgements."""

from contextlib import closing
from copy import replace
from http import HTTPStatus
from typing import Any

import pytest

from gateway.forwarding.fiscal_marks import FiscalAckRelay
from gateway.forwarding.sender import FiscalAcksPublished
from gateway.settlement.api.service import SettlementService
from gateway.settlement.fiscal_marks import FiscalAckStore
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.fiscal_connection import FISCAL_ACKS_FILE
from gateway.settlement_api import StatementPage, decode_statement_page
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import StorageError
from mesh.limits import FISCAL_MARK_DELAY_S_MAX
from mesh.payments.formats.fiscal_mark import BadMark, FiscalState, sign_mark, verify_mark
from mesh.payments.running.device import open_device
from mesh.payments.views.config.automerge_document import NO_FISCAL, ConfigEdit, make_change, make_initial_change
from mesh.web.http import Request
from tests.support.factory import EnrolledDevice, LogWriter, Venue
from tests.support.fiscal.acknowledgements import mark_about
from tests.support.fiscal.company import FIELDS
from tests.support.register.stock import offered


@pytest.fixture
def venue() -> Venue:
    return Venue()


@pytest.fixture
def bar(venue: Venue) -> EnrolledDevice:
    return venue.device("bar A", Role.READER)


@pytest.fixture
def settlement(venue: Venue) -> EnrolledDevice:
    return venue.device("books", Role.SETTLEMENT)


def test_acknowledgements_persist_and_never_regress(tmp_path, venue, bar):
    marks, mark = FiscalAckStore(tmp_path, venue.root), mark_about(bar)
    assert marks.newest() == {} and not (tmp_path / FISCAL_ACKS_FILE).exists()
    marks.put_all([mark])
    marks.put_all([mark])
    outage = replace(mark, state=FiscalState.OUTAGE)
    marks.put_all([outage])
    marks.put_all([replace(mark, receipt=411)])
    with pytest.raises(BadMark):
        marks.put_all([replace(mark, log_id=b"")])
    assert FiscalAckStore(tmp_path, venue.root).newest() == {mark.register: replace(outage, turn=1)}


def test_new_machine_resumes_from_replicated_acknowledgements(tmp_path, venue, bar, settlement):
    mark, gateway = mark_about(bar), LogWriter(venue.device("gate", Role.GATEWAY), Lane.CONTROL)
    for one in (replace(mark, turn=2), mark, replace(mark, receipt=9)):
        gateway.append(Kind.FISCAL_MARK, sign_mark(settlement.sign, one, settlement.certificate.der))
    gateway.append(Kind.FISCAL_MARK, sign_mark(bar.sign, replace(mark, receipt=999), bar.certificate.der))
    with closing(SqliteLedger(tmp_path / "settlement.db", venue.root)) as ledger:
        ledger.accept(offered([gateway]))
    marks = FiscalAckStore(tmp_path, venue.root)
    assert marks.newest() == {mark.register: replace(mark, turn=2)}
    marks.put_all([replace(mark, state=FiscalState.STOPPED)])
    assert marks.newest()[mark.register].turn == 3


async def test_service_signs_only_changed_acknowledgements(tmp_path, venue, bar, settlement):
    marks, mark = FiscalAckStore(tmp_path, venue.root), mark_about(bar)
    with closing(SqliteLedger(tmp_path / "settlement.db", venue.root)) as ledger:
        service = SettlementService(ledger, settlement.certificate, settlement, marks=marks)

        async def page(since: int) -> StatementPage:
            request = Request("GET", "/v1/marks", {"since": str(since)}, b"", {})
            response = await service.handle(request, bar.certificate)
            assert response.status == HTTPStatus.OK
            return decode_statement_page(response.body)

        assert (await page(0)).receipts == ()
        marks.put_all([mark])
        first = await page(0)
        assert [verify_mark(data, venue.root).mark for data in first.receipts] == [mark]
        assert (await page(first.next_since)).receipts == ()
        marks.put_all([replace(mark, receipt=413)])
        assert len((await page(first.next_since)).receipts) == 1
        (tmp_path / FISCAL_ACKS_FILE).write_bytes(b"no database" * 100)
        with pytest.raises(StorageError, match="move it away"):
            marks.newest()
        refused = await service.handle(Request("GET", "/v1/marks", {}, b"", {}), bar.certificate)
        assert refused.status == HTTPStatus.SERVICE_UNAVAILABLE, "the ledger goes on"


class Service:
    """Serves one acknowledgement and records the requests."""

    def __init__(self, mark: bytes) -> None:
        self.mark, self.epoch, self.requests = mark, b"1" * 16, list[int]()

    async def marks(self, since: int) -> StatementPage:
        self.requests.append(since)
        return StatementPage(self.epoch, 5, more=False, receipts=() if since else (self.mark,))


async def test_minor_updates_are_rate_limited(tmp_path, venue, bar, settlement):
    mark, now_s, notices = mark_about(bar), 0.0, list[FiscalAcksPublished]()
    service = Service(b"")
    async with open_device(venue.device("gate", Role.GATEWAY).write_directory(tmp_path / "gate")) as device:
        marks = FiscalAckRelay(device, service, notices.append, lambda: now_s)

        async def is_published(**changes: Any) -> bool:
            """Change the service's acknowledgement, and return whether the relay publishes it."""
            nonlocal mark
            mark, before = replace(mark, **changes), len(notices)
            service.mark, service.epoch = (
                sign_mark(settlement.sign, mark, settlement.certificate.der),
                str(mark).encode(),
            )
            await marks.poll()
            return len(notices) > before

        assert await is_published()
        assert not await is_published(receipt=413) and not await is_published(receipt=414)
        assert await is_published(state=FiscalState.OUTAGE, turn=1)
        assert await is_published(receipt=500, acknowledged_ms=mark.acknowledged_ms + 3_600_000)
        assert not await is_published(receipt=501)
        now_s += FISCAL_MARK_DELAY_S_MAX
        assert await is_published(receipt=502)
        assert device.views.fiscal_marks.newest(mark.register) == mark


async def test_gateway_polls_only_if_configured_and_publishes_once(tmp_path, venue, bar, settlement):
    manager = venue.device("office", Role.MANAGER, Role.GATEWAY)
    service, notices = (
        Service(sign_mark(settlement.sign, mark_about(bar), settlement.certificate.der)),
        list[FiscalAcksPublished](),
    )
    async with open_device(manager.write_directory(tmp_path / "gate")) as device:

        async def edit(change: ConfigEdit | None) -> None:
            log_id = await device.open_lane(Lane.CONTROL)
            body = (
                make_initial_change(log_id, FIELDS)
                if change is None
                else make_change(device.venue.changes(), log_id, change)
            )
            await device.append(Lane.CONTROL, Kind.VENUE_CHANGE, body)

        async def restart_and_poll() -> None:
            await FiscalAckRelay(device, service, notices.append).poll_if_due()

        await restart_and_poll()
        await edit(None)
        await restart_and_poll()
        assert not service.requests and not notices
        await edit(ConfigEdit(fiscal="fr"))
        stored, marks = device.entries_held, FiscalAckRelay(device, service, notices.append)
        await marks.poll_if_due()
        await marks.poll_if_due()
        assert (service.requests, notices, device.entries_held) == ([0], [FiscalAcksPublished(1)], stored + 1)
        await marks.poll()
        service.epoch = b"2" * 16
        await marks.poll()
        assert (service.requests[1:], device.entries_held) == ([5, 5, 0], stored + 1), "a new epoch publishes nothing"
        await edit(ConfigEdit(fiscal=NO_FISCAL))
        await restart_and_poll()
        assert len(service.requests) == 4
        await edit(ConfigEdit(fiscal="a later country"))
        document = device.venue.document()
        assert document is not None and document.fiscal is None
