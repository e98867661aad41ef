"""The couriers' stops in the night report, from signed entries to the page."""

from copy import replace

import pytest

from mesh.core.kinds import Role
from mesh.office.planning.exposure import CloneThreat
from mesh.payments.entries.heartbeat import RELAY_MARKER, UplinkState
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.formatting.night import night_lines
from mesh.payments.views.night.backlogs import stops_section
from mesh.payments.views.night.report_json import report_fields
from mesh.payments.views.night.terms import DeviceState
from mesh.payments.views.night.wording import Wording
from tests.support.devices.telemetry import EUR, SERVICE, VENUE, A, B, C, Site, at, serial, status
from tests.support.night.reports import bar, parse, text_of, troubled_night

TILL = VENUE.device("till", Role.READER, Role.TILL)


def stops(site, seconds):
    network = site.section(seconds, status(SERVICE)).network
    return tuple(stops_section(site.views, network))


def test_json_terminal_table_and_map_show_the_same_stops():
    site = Site(SERVICE, courier_zones=(("east", 10), ("north", 10)))
    site.config = replace(site.config, device_zones=(("bar C", "south"),))
    site.beat(A, 0, zone="north")
    site.beat(B, 600, zone="east")
    site.enrolled.append(C)
    devices = tuple(bar(f"Bar {zone}", zone, DeviceState.SILENT) for zone in ("east", "north", "south"))
    report = replace(troubled_night(), unix_ms=at(700), stops=stops(site, 700), devices=devices, couriers=())
    assert [(stop["zone"], stop["reason"], stop["heard_ms"]) for stop in report_fields(report)["stops"]] == [
        ("south", "no_contact", None),
        ("north", "overdue", at(0)),
        ("east", "waiting", at(600)),
    ]

    start, middle, end = (Wording(EUR, at(700)).clock(at(seconds)) for seconds in (0, 600, 1200))
    rows = (
        "south First visit None yet EUR 150.00 "
        f"north Overdue: due by {middle} {start} EUR 150.00 "
        f"east Awaiting a courier: due by {end} {middle} EUR 150.00"
    )
    page = parse(report)
    assert rows in " ".join(" ".join(night_lines(report)).split())
    assert rows in " ".join(page.find(".//*[@id='stops']").itertext())
    assert "Stop 1: first visitNo contact yetClone risk 150.00" in text_of(page, "map")
    assert f"Stop 2: overdueLast contact {start}Clone risk 150.00" in text_of(page, "map")
    assert "Synced" not in text_of(page, "map") and "In sync" not in text_of(page, "map").partition("north")[2]


@pytest.mark.parametrize(
    ("neighbour", "partitions", "expected_minor"), [(B, 1, 10_000), (TILL, 1, 15_000), (TILL, 2, 25_000)]
)
def test_clone_limit_is_the_exposure_of_the_partitions_in_a_zone(neighbour, partitions, expected_minor):
    site = Site(SERVICE)
    site.config = replace(site.config, stated=ConfiguredLimits(offline_taps_max=2))
    site.beat(A, 0)
    site.beat(neighbour, 1, *([A] if partitions == 1 else []))
    (stop,) = stops(site, 5)
    threat = CloneThreat(site.config.limits, 5000, None, 1, noticed_s=0, pace_s=1, tills=int(neighbour is TILL))
    assert stop.clone_limit_minor == threat.overdrafts_minor(partitions) == expected_minor


def test_recent_heartbeat_from_a_courier_is_no_connection():
    site = Site(SERVICE)
    site.beat(A, 0)
    presence = site.section(5, status(SERVICE)).devices[serial(A)]
    assert presence.is_active and not presence.is_connected


def test_courier_zone_is_connected_while_a_phone_relays_for_one_of_its_bars():
    site = Site(SERVICE, courier_zones=(("north", 10),))
    site.beat(A, 0, B, next_s=60, uplink=UplinkState(None, 0), contacts=(RELAY_MARKER,))
    site.beat(B, 0, A, next_s=60, uplink=UplinkState(30, 12))
    assert site.section(5, status(SERVICE)).devices[serial(B)].is_connected
    assert not stops(site, 5) and not site.problems(5, status(SERVICE))
    assert [stop.reason for stop in stops(site, 100)] == ["waiting"]
    assert "uplink_down" not in {code for code, _, _ in site.problems(100, status(SERVICE))}
    assert A.certificate.name not in [gateway.name for gateway in site.section(100, status(SERVICE)).gateways]


def test_relayed_bar_is_online_in_its_own_report_although_its_upstream_fails():
    site = Site(A)
    site.beat(A, 0, uplink=UplinkState(None, 0), contacts=(RELAY_MARKER,))
    live = status(A, upstreams=[{"upstream": "https://ledger:7443", "reached": False, "trouble": "no route"}])
    assert not site.problems(5, live)
    report = replace(troubled_night(), gateways=site.section(5, live).gateways)
    assert all("Online through a phone" in text_of(parse(report), section) for section in ("map", "gateways"))
    assert "Through a phone" in " ".join(night_lines(report))
