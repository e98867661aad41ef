"""What the settlement service publishes about wristbands, and when (docs/spec/standings.md)."""

from contextlib import ExitStack
from copy import replace

import pytest
import trio
import trio.testing

from gateway.settlement import standings
from gateway.settlement.api.service import SettlementService
from gateway.settlement.standings import may_publish_standings
from gateway.settlement_api import OfferedBatch, encode_upload
from mesh import limits
from mesh.core.chain import encode_batch, parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.limits import STANDING_SPENT_MAX, STANDINGS_INTERVAL_S, STANDINGS_PER_ENTRY_MAX
from mesh.payments.entries.standings import Standing, StandingState, StandingUpdate
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.views.device_views import DeviceViews
from mesh.testing.virtual.authority import InMemorySigner
from mesh.web.http import Request
from reader.tap.venue_views import VenueViews
from tests.support.factory import LogWriter, Venue, Wristband, seal
from tests.support.rules import config_log
from tests.support.settlement.standings import Publisher, standings_logs
from tests.support.settlement.stores import SqliteLedgers

VENUE = Venue("Standings")
SERVICE = VENUE.device("ledger", Role.SETTLEMENT)
TILL = VENUE.device("till", Role.READER, Role.TILL)
STOLEN = VENUE.device("stolen", Role.READER)


class Event:
    def __init__(self, stack):
        self._stack, self._starts = stack, 0
        self.office, self.till, self.band = config_log(VENUE), LogWriter(TILL), Wristband(VENUE, 0)
        self.band.issue(self.till, 9000)
        self.lose_ledger()

    def lose_ledger(self):
        self.ledger = self._stack.enter_context(SqliteLedgers().new(VENUE.root))
        self.restart()

    def restart(self):
        self._starts += 1
        self.publisher = Publisher(self.ledger, SERVICE, self._starts)

    def upload(self, *logs):
        for log in (self.office, self.till, *logs):
            self.ledger.accept([OfferedBatch(log.log_id, len(log.entries), encode_batch(log.entries))])

    def publish(self, *logs, time_ms=0):
        self.upload(*logs)
        return self.publisher.publish(time_ms)

    def logs(self):
        return list(standings_logs(self.ledger).values())

    def outdated(self, *bands, logs=None):
        """Judge wristbands like a bar that has nothing but these standings logs."""
        venue = VenueViews(fold(self.logs() if logs is None else logs), bytes.hex)
        return [
            venue.settlement_status(band.card, band.record).presumed_verdict is CheckVerdict.SPENT for band in bands
        ]

    def sell(self, count, log=None):
        """Return a copy of the wristband from before each sale."""
        copies = []
        for _ in range(count):
            copies.append(self.band.clone())
            self.band.sell(log or self.till, 1)
        return copies


def fold(logs):
    views = DeviceViews(VENUE.root)
    for log in logs:
        views.fold(validate_batch(log.log_id, log.entries), parse_genesis(log.entries[0], VENUE.root), None)
    return views


@pytest.fixture
def event():
    with ExitStack() as stack:
        yield Event(stack)


def test_taps_of_one_wristband_are_coalesced_into_one_short_row(event):
    copies = event.sell(30)
    assert event.publish() == 1
    (update,) = event.logs()[0].updates()
    assert [len(row) for row in update.rows] == [13]
    assert event.outdated(*copies, event.band) == [True] * 30 + [False]


def test_nothing_is_published_without_a_change(event):
    assert event.publisher.publish() == 0 and not event.logs()
    assert event.publish() == 1
    event.till.append(999, b"")
    assert event.publish() == 0
    event.restart()
    assert event.publish() == 0 and len(event.logs()) == 1


def test_updates_change_neither_the_ledgers_totals_nor_its_acknowledgements(event):
    event.upload()
    before = event.ledger.totals(), event.ledger.changes(0, 100).heads, event.ledger.count_uploaded_entries()
    assert event.publish() == 1
    assert (event.ledger.totals(), event.ledger.changes(0, 100).heads, event.ledger.count_uploaded_entries()) == before
    assert len(event.ledger.uploaded_heads()) == event.ledger.totals().logs == len(event.ledger.heads()) - 1


def test_many_wristbands_take_several_entries(event):
    for number in range(1, STANDINGS_PER_ENTRY_MAX + 1):
        Wristband(VENUE, number).issue(event.till, 100)
    event.publish()
    assert [len(update.rows) for update in event.logs()[0].updates()] == [STANDINGS_PER_ENTRY_MAX, 1]


def test_long_history_is_split_so_that_its_newest_part_is_transferred_first(event, monkeypatch):
    monkeypatch.setattr(standings, "_LOG_BYTES", 1000)
    monkeypatch.setattr(standings, "_SPLIT_LOGS_MAX", 3)
    for time_ms in range(20):
        event.sell(1)
        event.publish(time_ms=time_ms)
    logs = standings_logs(event.ledger)
    listed = event.ledger.replica.changes(bytes(8), 0, TILL.certificate.serial).logs
    numbers = [[update.number for update in logs[one.log_id].updates()] for one in listed if one.log_id in logs]
    assert len(numbers) == 3 and len(numbers[0]) > len(numbers[1]) > 1
    assert [number for log in reversed(numbers) for number in log] == list(range(1, 21))


def test_sale_that_a_crash_kept_from_an_update_is_published_after_the_restart(event):
    event.publish()
    (copy,) = event.sell(1)
    event.upload()
    event.restart()
    assert event.publisher.publish() == 1
    assert event.outdated(copy, event.band) == [True, False]


def test_standing_that_changed_after_it_was_prepared_is_not_published(event):
    event.upload()
    event.publisher.prepare()
    event.sell(1)
    event.upload()
    assert event.publisher.inner.publish(0) == 0
    assert event.publisher.publish() == 1


def test_one_missing_tap_leaves_no_gap(event):
    copies = [*event.sell(1), *event.sell(1, LogWriter(STOLEN)), *event.sell(STANDING_SPENT_MAX + 2)]
    event.publish()
    assert all(event.outdated(*copies)) and event.outdated(event.band) == [False]


def test_records_beyond_a_longer_gap_are_listed_up_to_a_limit(event):
    (before,) = event.sell(1)
    event.sell(3, LogWriter(STOLEN))
    after = event.sell(STANDING_SPENT_MAX + 1)
    event.publish()
    assert event.outdated(before, *after, event.band) == [True, False, *[True] * STANDING_SPENT_MAX, False]


@pytest.mark.parametrize("names_parent", [False, True])
def test_invented_seq_does_not_outdate_the_guests_later_records(event, names_parent):
    stolen, invented = LogWriter(STOLEN), event.band.clone()
    invented.sell(LogWriter(STOLEN, number=1), 1)
    parent = invented.record.parent if names_parent else b"unknown!"
    invented.sealed = seal(STOLEN, replace(invented.record, seq=1000, parent=parent))
    invented.sell(stolen, 1)
    event.publish(stolen)
    event.sell(2, LogWriter(TILL, number=1))
    assert event.outdated(event.band) == [False]


def test_revocation_clears_a_wristband_that_only_the_revoked_till_wrote(event):
    blank = Wristband(VENUE, 0)
    event.publish()
    assert event.outdated(blank) == [True]
    event.office.append(Kind.REVOCATION, VENUE.revocation(TILL))
    event.publish()
    assert fold(event.logs()).standings.of(blank.card) == [Standing()]


def test_restored_ledger_corrects_the_updates_that_devices_return(event):
    stolen = LogWriter(STOLEN)
    event.band.clone().sell(stolen, 1)
    event.publish(stolen, time_ms=9000)
    lost = event.logs()
    event.lose_ledger()
    event.publish(time_ms=1000)
    assert event.outdated(event.band, logs=[*lost, *event.logs()]) == [True]
    event.publish(*lost, time_ms=2000)
    assert event.outdated(event.band) == [False]


def test_restored_ledger_supersedes_updates_that_never_return(event):
    stolen = LogWriter(STOLEN)
    event.publish(time_ms=1000)
    event.band.clone().sell(stolen, 1)
    event.publish(stolen, time_ms=2000)
    lost = event.logs()
    event.lose_ledger()
    event.publish(time_ms=3000)
    assert event.outdated(event.band, logs=[*event.logs(), *lost]) == [False]


def test_service_that_runs_out_of_quota_clears_every_standing(event, monkeypatch):
    monkeypatch.setattr(limits, "QUOTA_CONTROL_LOGS_MAX", 20)
    for _ in range(19):
        event.restart()
        (copy,) = event.sell(1)
        event.publish()
    assert event.outdated(copy) == [True]
    assert event.publish() == 1 and event.outdated(copy) == [False]
    event.restart()
    event.sell(1)
    assert event.publish() == 0


@pytest.mark.parametrize("role", [Role.GATEWAY, Role.READER, Role.MANAGER])
def test_other_devices_cannot_publish(role):
    log = LogWriter(VENUE.device(role.value, role), Lane.CONTROL, flags=LogFlag.STANDINGS)
    log.append(Kind.STANDINGS, StandingUpdate(1, [bytes(8) + Standing(StandingState.HELD).encode()]).encode())
    assert fold([log]).standings.of(bytes(8)) == []


def test_later_releases_fields_and_states_are_ignored():
    log = LogWriter(SERVICE, Lane.CONTROL, flags=LogFlag.STANDINGS)
    held = Standing(StandingState.HELD)
    body = StandingUpdate(1, [b"known..." + held.encode(), b"unknown." + b"\x09" + held.encode()[1:]]).encode()
    log.append(Kind.STANDINGS, b"\x83" + body[1:] + b"\x00")
    log.append(Kind.STANDINGS, b"malformed")
    view = fold([log]).standings
    assert (view.of(b"known..."), view.of(b"unknown.")) == ([held], [Standing()])


@pytest.mark.parametrize("role", [Role.READER, Role.TILL, Role.MANAGER])
def test_service_that_is_also_a_register_or_an_office_does_not_publish(role):
    assert may_publish_standings(VENUE.device("server", Role.SETTLEMENT, Role.GATEWAY).certificate)
    assert not may_publish_standings(VENUE.device(f"ledger and {role.value}", Role.SETTLEMENT, role).certificate)


async def test_service_publishes_at_once_and_then_once_per_interval(event, mock_clock, monkeypatch):
    async def run_inline(work, *arguments, limiter=None):
        await trio.lowlevel.checkpoint()
        return work(*arguments)

    async def upload_sale():
        event.sell(1)
        body = encode_upload([OfferedBatch(*batch) for batch in event.till.runs()])
        await service.handle(Request("POST", "/v1/runs", {}, body), TILL.certificate)

    async def count_updates():
        await trio.testing.wait_all_tasks_blocked()
        return sum(len(log.updates()) for log in event.logs())

    monkeypatch.setattr(trio.to_thread, "run_sync", run_inline)
    service = SettlementService(event.ledger, SERVICE.certificate, SERVICE)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(service.publish_standings, InMemorySigner(SERVICE))
        assert await count_updates() == 0
        await upload_sale()
        assert await count_updates() == 1
        await upload_sale()
        await upload_sale()
        assert await count_updates() == 1
        mock_clock.jump(STANDINGS_INTERVAL_S)
        assert await count_updates() == 2
        nursery.cancel_scope.cancel()
