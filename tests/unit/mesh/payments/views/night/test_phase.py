"""When the night report offers closing remedies."""

import pytest

from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.dashboard.page import render_page
from mesh.payments.entries.heartbeat import Heartbeat, UplinkState
from mesh.payments.entries.night_mark import NightEvent, SignOffType
from mesh.payments.entries.release import encode_release_report
from mesh.payments.remedies import EndEvent, WriteOff, WriteOffPermanently, remedies_in
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.undelivered import find_undelivered, find_undelivered_lists, listed_zones
from tests.support.devices.telemetry import status
from tests.support.night.closing import ID_KEY, ClosingNight, tapmesh
from tests.support.night.event import Bar, Event
from tests.support.night.logs import HeldLogs, acknowledgements
from tests.support.wording import NightVerdict


class Festival(Event):
    """Couriers serve the bars whose names begin with "Forest" every 45 minutes."""

    def __init__(self, *names, enrolled=None):
        super().__init__(step_ms=1, zones=("main", "forest"), card_id_key=ID_KEY)
        zones = tuple((name, "forest" if name.startswith("Forest") else "main") for name in names)
        edit = ConfigEdit(courier_zones=(("forest", 45),), device_zones=zones)
        self.office.append(Kind.VENUE_CHANGE, make_change([self.initial_change], self.office.log_id, edit))
        self.bars, self.gate = [Bar(self, name) for name in names[:enrolled]], self.venue.device("gate", Role.GATEWAY)
        telemetry = self.open(self.gate, Lane.TELEMETRY, [])
        telemetry.append(Kind.RELEASE, encode_release_report({}))
        telemetry.append(Kind.HEARTBEAT, Heartbeat(10, "main", uplink=UplinkState(None, 0)).encode())

    def wait(self, minutes):
        self.clock_ms += 60_000 * minutes

    def finish_night(self):
        for bar in self.bars:
            bar.sell(), bar.close()
        self.wait(14 * 60)

    def report(self, *running, closing=False, is_settled=True):
        settled = [acknowledgements(self.venue, *((log, log.head_seq, 0) for log in self.logs))] if is_settled else []
        holdings = HeldLogs(self.venue, self.logs + settled)
        holdings.last_ms = {log.log_id: log.time_ms for log in self.logs}
        gateways = (self.gate, *(log.device for log in settled))
        live = status(holdings, *gateways, *(bar.device for bar in running), zone="main")
        return night_report(holdings, self.clock_ms, live, closing=closing)


def advice(report):
    return [*(problem.remedy for problem in report.problems), *(bar.action for bar in report.devices if bar.action)]


def offered(report):
    return {(type(remedy), *remedy.subjects) for step in advice(report) for remedy in remedies_in(step)}


@pytest.mark.parametrize(("night", "code"), [(1, "silent"), (2, "not_opened")])
def test_first_courier_is_due_one_interval_after_the_night_began(night, code):
    event = Festival("Main", "Forest")
    main, _ = event.bars
    if night == 2:
        event.finish_night()
    assert not advice(event.report(main))
    main.open(), main.sell(), event.wait(44)
    assert not advice(event.report(main)) and not offered(event.report(main, closing=True))
    event.wait(2)
    assert [problem.code for problem in event.report(main).problems] == [code] and not offered(event.report(main))
    assert (WriteOff, "Forest") in offered(event.report(main, closing=True))


def test_bars_may_open_late_and_ending_the_event_needs_a_close():
    event = Festival("Main", "Lake")
    main, _ = event.bars
    event.finish_night(), main.open(), main.sell(), event.wait(180)
    assert not advice(report := event.report(main)) and not report.is_complete
    main.close()
    assert offered(event.report(main)) == {(WriteOff, "Lake"), (EndEvent,)}


def test_replaced_devices_do_not_count_as_bars_that_could_be_open():
    event = Festival("Main", "Broken", "Lost")
    main, broken, lost = event.bars
    event.sign_off(broken, SignOffType.RETIRED), event.write_off(lost)
    spare = Bar(event, "Spare")
    main.sell(), spare.sell()
    assert event.report(main, spare).verdict == NightVerdict.OPEN.format(count=2, total=2)


def test_truck_that_closes_early_does_not_start_the_close():
    event = Festival("Main", "Lake", "Truck")
    main, lake, truck = event.bars
    main.sell(), lake.sell(), truck.sell(), truck.close(), event.wait(5)
    assert event.report(main, lake).verdict == NightVerdict.OPEN.format(count=2, total=3)
    assert not advice(event.report(main, lake))
    for report in (event.report(main), event.report()):
        assert set(advice(report)) == {"Check its power. Connect it, or send a courier there."}
    main.close()
    assert not advice(event.report(lake)) and offered(event.report()) == {(WriteOff, "Lake")}


def test_close_waits_for_a_courier_who_is_on_the_way():
    event = Festival("Main", "Lake", "Forest")
    main, lake, forest = event.bars
    main.sell(), lake.sell(), forest.sell(), event.wait(40), main.close(), lake.close()
    assert not advice(event.report()) and not offered(event.report(closing=True))
    event.wait(10)
    assert offered(event.report()) == {(WriteOff, "Forest")}


def test_close_has_a_minute_to_settle():
    event = Festival("Main")
    (main,) = event.bars
    main.sell(), main.close()
    assert not advice(report := event.report(is_settled=False)) and not report.is_complete
    event.wait(2)
    assert [problem.code for problem in event.report(is_settled=False).problems] == ["unsettled"]


def test_earlier_night_is_reported_once_its_last_entries_are_overdue():
    event = Festival("Main")
    (main,) = event.bars
    event.finish_night(), main.sell(Kind.TILL), main.open()
    assert not advice(event.report(main, is_settled=False))
    event.wait(2)
    assert [problem.code for problem in event.report(main, is_settled=False).problems] == ["earlier_night"]


def test_command_leads_to_the_remedies_although_no_bar_could_close(tmp_path):
    directory = ClosingNight(tmp_path).replica()
    plain = tapmesh("night", directory, code=6)
    assert "add --closing" in plain and "run at the office" not in plain
    assert "run at the office: tapmesh night" in tapmesh("night", directory, "--closing", code=6)


def test_banner_is_neutral_while_the_bars_are_off_after_a_complete_night():
    event = Festival("Main", "Forest")
    event.finish_night()
    page = render_page(event.report())
    assert 'data-light="plain"' in page and "No update from any bar since" in page and "remedy" not in page


def test_bar_may_open_later_than_the_rest_of_its_courier_zone():
    event = Festival("Main", "Forest 1", "Forest 2")
    main, first, _ = event.bars
    event.finish_night(), main.open(), main.sell(), event.wait(120)
    assert 'data-light="plain"' in render_page(event.report(main))
    first.sell(), event.wait(10)
    assert not advice(event.report(main))


def test_new_bar_awaits_its_first_courier_and_the_retired_one_can_be_written_off():
    event = Festival("Main", "Forest 1", "Forest 2", enrolled=2)
    main, old = event.bars
    main.sell(), event.wait(120), old.sell(), event.wait(5)
    event.office = event.open(event.office.device, Lane.CONTROL, [event.office])
    event.sign_off(old, SignOffType.RETIRED), Bar(event, "Forest 2"), main.close(), event.wait(5)
    assert offered(event.report(closing=True)) == {(WriteOffPermanently, old.device.certificate.fingerprint)}
    event.wait(45)
    assert (WriteOff, "Forest 2") in offered(event.report(closing=True))


def test_retired_bar_does_not_have_to_confirm_a_revocation():
    def lacking():
        views = event.replica().views
        views.revoke(parse_revocation(revocation, event.venue.root))
        return [item.zones for item in find_undelivered(views, views.urgent_updates.all(), listed_zones(views))]

    event = Festival("Main", "Broken", "Stolen")
    main, broken, stolen = event.bars
    revocation = event.venue.revocation(stolen.device)
    main.close(), event.office.append(Kind.REVOCATION, revocation)
    assert lacking() == [("main",)]
    event.sign_off(broken, SignOffType.RETIRED)
    assert not lacking()


def test_closed_bars_without_an_uplink_need_new_lists_until_the_event_ends():
    def lacking():
        views = event.replica().views
        zones = listed_zones(views) | {event.gate.certificate.serial: "main"}
        return {zone for item in find_undelivered_lists(views, zones, ()) for zone in item.zones}

    event = Festival("Main", "Forest")
    event.finish_night(), event.open(event.office.device, Lane.CONTROL, [event.office]).append(Kind.CATALOGUE, b"")
    assert lacking() == {"forest"}
    event.mark(NightEvent.EVENT_ENDED, 1)
    assert not lacking()


def test_missing_reader_is_to_be_revoked_and_only_a_dead_one_written_off():
    event = Festival("Main", "Lake")
    main, lake = event.bars
    main.sell(), lake.sell(), event.wait(5), main.close()
    (remedy,) = set(advice(event.report(closing=True)))
    assert "If it is missing or stolen, revoke it. If it is dead and you have it, run" in remedy
