"""Where a device sends each phone."""

import json
from copy import replace

import pytest

from mesh.core.kinds import Kind
from mesh.courier.messages import Outcome, Visit, parse_inventory
from mesh.courier.parcels import BadParcel
from mesh.payments.courier.directions import SKIP_MS, Dispatcher, survey_venue
from mesh.payments.courier.errands import describe_stops
from mesh.payments.entries.confirmation import access_point_id, encode_confirmation
from mesh.payments.entries.heartbeat import RELAY_MARKER, ContactType, PastContact, UplinkState
from mesh.payments.views.monitoring.urgent_updates import UpdateType, UrgentUpdate
from mesh.payments.views.night.network import Observer
from tests.support.devices.telemetry import GATE, HOUR_S, A, B, C, Site, lost, party, serial

BLOCK = UrgentUpdate(1, UpdateType.BLOCK, ((bytes(16), 1),))


class Event(Site):
    """Bar A serves phones beside the gateway, which does not. B in the east and C in the west depend on couriers."""

    def __init__(self, observer, **options):
        super().__init__(observer, courier_zones=(("east", 10), ("west", 10)), **options)
        self.config = replace(self.config, zones=("north", "east", "west"))
        self.observer = observer
        self.linked = {serial(GATE)} if observer is A else set()
        self.dispatcher = Dispatcher()
        self.beat(GATE, 0, A, uplink=UplinkState(None, 0))
        self.beat(A, 0, GATE)
        self.announce_access_point(A)
        self.beat(B, 0, zone="east", knows_skew=False)
        self.beat(C, 60, zone="west")

    def announce_access_point(self, device):
        (log,) = (log for log in self.logs.values() if log.device is device)
        self.write(device, 0, Kind.CONFIRMATION, encode_confirmation({party(device): [access_point_id(log.log_id)]}))

    def stop_gateway(self, seconds, contact=None):
        self.linked = set()
        self.beat(A, seconds, contacts=(contact or lost(GATE),))

    def plan(self, seconds, *visits, phone=b"1", sales=(), updates=(), holders=(A,)):
        observer = Observer(serial(self.observer), self.now_ms(seconds), self.linked, bool(self.linked))
        survey = survey_venue(
            self.load().views, observer, visits, peer_zones={}, updates=updates, holders=set(map(serial, holders))
        )
        return describe_stops(
            survey, self.dispatcher.direct(phone, survey, set(map(serial, sales))), [GATE.certificate]
        )

    def route(self, *arguments, **options):
        stops = self.plan(*arguments, **options)["stops"]
        return [(stop["bar"] or stop["zone"], stop["reason"]) for stop in stops if not stop["wait_ms"]]


def test_zone_is_named_before_it_is_overdue_and_a_connected_bar_needs_no_trip():
    event = Event(A)
    assert event.route(100, sales=[A]) == []
    assert event.route(310, sales=[A]) == [("east", "waiting")]
    assert event.route(610, sales=[A]) == [("east", "overdue"), ("west", "waiting")]


def test_sales_go_to_a_connected_bar_for_as_long_as_it_announces_an_access_point():
    event = Event(B)
    assert event.route(HOUR_S, sales=[B]) == [("bar A", "sales"), ("west", "overdue")]
    assert event.plan(HOUR_S)["gateways"] == [{"name": "bar A", "zone": "north"}]
    event.restart(A)
    event.beat(A, 100, GATE)
    assert event.route(110, sales=[B]) == [("north", "sales")]
    assert event.plan(110)["gateways"] == []


def test_acknowledgements_go_back_once_they_exist_but_not_before_a_longer_wait():
    event = Event(A)
    collected = Visit("east", "bar B", 30_000, Outcome.COLLECTED)
    assert event.route(100, collected, sales=[B]) == []
    assert event.route(100, collected) == [("east", "acknowledgements")]
    assert event.route(400, collected) == [("west", "waiting"), ("east", "acknowledgements")]


def test_couriers_who_start_together_spread_out_and_keep_their_stops():
    event = Event(A)
    firsts = [event.route(HOUR_S + turn, phone=bytes([turn % 3]))[0][0] for turn in range(9)]
    assert firsts == 3 * ["east", "west", "east"]


def test_couriers_who_meet_do_not_both_take_the_same_sales_while_a_zone_waits():
    event = Event(B)
    assert [event.route(HOUR_S, phone=phone, sales=[B])[0][0] for phone in (b"1", b"2")] == ["bar A", "west"]


def test_second_courier_with_other_sales_delivers_them_too():
    event = Event(B)
    assert event.route(HOUR_S, sales=[B])[0] == ("bar A", "sales")
    assert event.route(HOUR_S, phone=b"2", sales=[B, C])[0] == ("bar A", "sales")


def test_acknowledgements_are_left_to_a_phone_that_was_there_later():
    assert Event(A).route(100, Visit("west", "bar C", 90_000, Outcome.COLLECTED)) == []


def test_zone_with_only_a_server_is_not_named():
    event = Event(B)
    event.beat(GATE, 100, zone="cloud", uplink=UplinkState(None, 0))
    assert event.route(110, sales=[B]) == [(None, "sales")]


def test_last_known_relay_is_better_than_no_way_to_the_ledger():
    event = Event(B)
    event.beat(GATE, 100, zone="cloud", uplink=UplinkState(None, 0))
    event.beat(A, 100, uplink=UplinkState(None, 0), contacts=(RELAY_MARKER,))
    assert event.route(HOUR_S, sales=[B])[0] == ("bar A", "sales")


@pytest.mark.parametrize("ending", [ContactType.LOST, ContactType.LEFT])
def test_gateway_that_is_off_and_has_no_access_point_goes_after_every_zone(ending):
    event = Event(A)
    event.beat(GATE, 90, A, next_s=20, uplink=UplinkState(None, 0))
    event.stop_gateway(100, PastContact(ending, party(GATE), 3))
    stops = event.plan(200, sales=[A])["stops"]
    assert [(stop["zone"], stop["wait_ms"]) for stop in stops] == [("east", 100_000), ("west", 160_000), (None, 0)]
    assert event.route(HOUR_S, sales=[A]) == [("east", "overdue"), ("west", "overdue"), (None, "sales")]


@pytest.mark.parametrize("sales", [[A], []], ids=["with sales", "empty"])
def test_access_point_of_a_gateway_that_is_off_is_tried_only_while_no_zone_is_overdue(sales):
    event = Event(A)
    event.announce_access_point(GATE)
    event.stop_gateway(100)

    def places(*visits):
        return [place for place, _ in event.route(HOUR_S, *visits, sales=sales)]

    assert places() == ["east", "west", "gate"]
    assert places(Visit("east", "bar B", 400_000), Visit("west", None, 0, Outcome.SKIPPED)) == ["gate", "east"]


def test_zone_that_has_heard_of_the_outage_sends_the_courier_on_and_not_back():
    event = Event(B)
    event.stop_gateway(100)
    assert event.route(HOUR_S, Visit("north", "bar A", 60_000), sales=[A, B])[0] == ("west", "overdue")


def test_lost_gateway_has_priority_again_once_it_is_heard_on_another_network():
    event = Event(A)
    event.announce_access_point(GATE)
    event.stop_gateway(100)
    event.beat(GATE, 1000, uplink=UplinkState(None, 0))
    assert event.route(HOUR_S, sales=[A])[0] == ("gate", "sales")


def test_sales_have_priority_again_once_the_gateway_is_back():
    event = Event(B)
    event.stop_gateway(100)
    event.beat(GATE, 1000, A, uplink=UplinkState(None, 0))
    event.beat(A, 1000, GATE, contacts=(lost(GATE, age_s=903),))
    assert event.route(HOUR_S, sales=[B]) == [("bar A", "sales"), ("west", "overdue")]


def test_gateway_without_a_known_place_goes_after_an_overdue_zone():
    event = Event(B)
    event.beat(GATE, 100, zone="cloud", uplink=UplinkState(None, 0))
    assert event.route(400, sales=[B])[0] == (None, "sales")
    route = event.route(HOUR_S, sales=[B])
    assert (route[0], route[-1]) == (("north", "waiting"), (None, "sales")) and ("west", "overdue") in route


def test_couriers_spread_out_while_the_gateway_is_off():
    event = Event(A)
    event.stop_gateway(100)
    assert [event.route(HOUR_S, phone=phone, sales=[A])[0][0] for phone in (b"1", b"2")] == ["east", "west"]


def test_phone_that_never_leaves_does_not_keep_others_from_its_stop():
    event = Event(A)
    for seconds in (HOUR_S, 2 * HOUR_S):
        assert event.route(seconds, phone=b"parked")[0][0] == "east"
    assert event.route(2 * HOUR_S, Visit("west", "bar C", 600_000))[0][0] == "east"


def test_skipped_zone_rests_and_then_waits_its_turn_even_for_a_block():
    event = Event(A)

    def route(*visits):
        return event.route(HOUR_S, *visits, updates=[BLOCK], holders=(A, B))

    assert route()[0] == ("west", "urgent")
    assert route(Visit("west", None, 0, Outcome.SKIPPED)) == [("east", "overdue")]
    assert route(Visit("west", None, SKIP_MS, Outcome.SKIPPED))[:2] == [("east", "overdue"), ("west", "urgent")]


@pytest.mark.parametrize("error_s", [-24 * HOUR_S, 24 * HOUR_S])
def test_zone_with_a_wrong_clock_is_timed_by_the_phones_visit(error_s):
    event = Event(A, clocks={"bar B": error_s})
    assert event.route(100, Visit("east", "bar B", 60_000)) == []
    assert event.route(340, Visit("east", "bar B", 300_000)) == [("east", "waiting")]


@pytest.mark.parametrize("fault", [{"age_ms": -1}, {"age_ms": "1"}, {"outcome": []}, {"bar": 7}, {"zone": None}])
def test_malformed_visit_is_refused(fault):
    visit = {"zone": "east", "bar": None, "age_ms": 0, "outcome": "skipped"} | fault
    with pytest.raises(BadParcel, match=r"a (visit|zone) must have"):
        parse_inventory(json.dumps({"phone": "00" * 8, "names": [], "visits": [visit]}).encode())
