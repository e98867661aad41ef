"""The rendered report, without a browser."""

from copy import replace
from enum import Enum
from itertools import combinations
from math import dist

import pytest

from mesh.dashboard.page import choose_light
from mesh.dashboard.sections import ROWS_MAX
from mesh.dashboard.text import amount
from mesh.payments.views.night.report import Drawer, EventTotals, MoneyPlaces, Observer, Problem, Severity
from mesh.payments.views.night.terms import DeviceState
from tests.support.night.reports import (
    HOUR_MS,
    NOW_MS,
    bar,
    complete_night,
    festival_night,
    parse,
    silence,
    text_of,
    troubled_night,
)
from tests.support.values import field_values, is_record
from tests.support.wording import NightVerdict

HOSTILE = "\"'><script>&"


def with_hostile_text(value):
    if is_record(value):
        return replace(value, **{name: with_hostile_text(one) for name, one in field_values(value).items()})
    if isinstance(value, tuple):
        return tuple(map(with_hostile_text, value))
    return value + HOSTILE if isinstance(value, str) and not isinstance(value, Enum) else value


def test_no_string_of_a_report_can_become_markup():
    page = parse(with_hostile_text(troubled_night()))
    assert not page.findall(".//script")
    assert f"Forest bar{HOSTILE}" in text_of(page, "devices")


@pytest.mark.parametrize(
    ("report", "light"),
    [(complete_night(), "green"), (troubled_night(), "amber"), (replace(troubled_night(), problems=()), "plain")],
)
def test_only_a_complete_night_is_green(report, light):
    page = parse(report)
    assert page[0].get("data-light") == light
    assert ("provisional" in text_of(page, "verdict")) == (light != "green")


@pytest.mark.parametrize(
    ("code", "light"),
    [("observer_cut_off", "amber"), ("uplink_down", "amber"), ("dead_letters", "amber"), ("double_spend", "green")],
)
def test_complete_night_is_not_green_while_it_is_stale_or_a_device_has_a_fault(code, light):
    report = replace(complete_night(), problems=(Problem(code, Severity.WARNING, "Gate", "Text.", "Remedy."),))
    assert parse(report)[0].get("data-light") == light


@pytest.mark.parametrize(
    ("code", "severity", "light", "title"),
    [
        ("reissue_override", Severity.WARNING, "plain", NightVerdict.OPEN.format(count=3, total=3)),
        ("disk_full", Severity.WARNING, "amber", "1 problem needs action"),
        ("uplink_down", Severity.BLOCKING, "amber", "1 problem needs action"),
    ],
)
def test_banner_colour_agrees_with_its_words(code, severity, light, title):
    night, problems = troubled_night(), (Problem(code, severity, "Till", "Text.", "Remedy."),)
    verdict = NightVerdict.OPEN.format(count=3, total=3)
    page = parse(replace(night, verdict=verdict, devices=night.devices[:3], problems=problems))
    assert (page[0].get("data-light"), page.find(".//h1").text) == (light, title)
    assert verdict in text_of(page, "verdict")


def test_acknowledged_fault_is_neither_amber_nor_green():
    problems = (Problem("dead_letters", Severity.WARNING, "Gate", "Text.", "Remedy."),)
    assert choose_light(replace(complete_night(), problems=problems), pending=()) == "plain"


def test_yesterday_is_neither_green_nor_shown_as_current():
    report = replace(complete_night(), unix_ms=NOW_MS + 20 * HOUR_MS)
    assert parse(report)[0].get("data-light") == "plain"
    stale = replace(report, observer=replace(report.observer, is_stale=True))
    assert parse(stale).find(".//h1").text == "Last known: All 6 registers are accounted for"


def test_bars_that_await_a_courier_are_not_shown_as_silent():
    forest = bar("Forest bar", "forest", DeviceState.SILENT)
    forest = replace(forest, presence=replace(forest.presence, courier_due_ms=NOW_MS + 60_000, awaits_courier=True))
    page = parse(replace(troubled_night(), devices=(forest,), problems=()))
    assert "a courier is due by" in text_of(page, "devices") and "Forest bar: awaiting a courier" in text_of(
        page, "map"
    )
    assert "silent" not in text_of(page, "devices").lower()


def test_a_stopped_observer_is_named_in_the_verdict():
    page = parse(replace(complete_night(), observer=Observer("Gate", "1", False, NOW_MS)))
    assert "Gate, which is not running" in text_of(page, "verdict")


def test_many_problems_of_one_kind_do_not_displace_the_others():
    report = festival_night()
    items = parse(report).findall(".//*[@id='problems']/ol/li")
    assert len(items) == len({problem.code for problem in report.problems})
    assert len(items) + sum(len(item.findall(".//li")) for item in items) == len(report.problems)


def test_only_as_many_kinds_are_folded_as_necessary():
    problems = troubled_night().problems
    items = parse(replace(troubled_night(), problems=problems + problems[-1:] * 3)).findall(
        ".//*[@id='problems']/ol/li"
    )
    assert [item.find("details") is not None for item in items] == [False] * 5 + [True]


def test_a_list_that_is_cut_says_so():
    problems = tuple(silence(bar(f"Bar {number}", "main")) for number in range(ROWS_MAX + 8))
    assert "7 more are not shown" in text_of(parse(replace(troubled_night(), problems=problems)), "problems")


def test_the_map_has_every_device_and_shows_lag_couriers_and_the_uplink():
    assert len(parse(festival_night()).findall(".//*[@id='map']//g/g/title")) == 200 + 1
    text = text_of(parse(troubled_night()), "map")
    assert all(
        part in text
        for part in ("12 to sync", "2 silent", "Phone 7", "Has sales from 2 registers", "Ledger: no connection")
    )
    assert text.index("forest") < text.index("No connection") < text.index("main")
    assert text.count("No connection") == 1


@pytest.mark.parametrize("count", [1, 2, 8, 9, 24, 25, 200])
@pytest.mark.parametrize("zones", [1, 2])
def test_devices_on_the_map_do_not_overlap_or_leave_their_zone(count, zones):
    devices = tuple(bar(f"Bar {number}", f"zone {number % zones}") for number in range(count * zones))
    page = parse(replace(troubled_night(), devices=devices, gateways=(), couriers=(), stops=()))
    box = next(group for group in page.iter("g") if group.get("transform"))
    (_, _, width, height), *shapes = (
        [float(rect.get(name, 0)) for name in ("x", "y", "width", "height")] for rect in box.iter("rect")
    )
    assert len(shapes) == count
    assert all(0 < x < width - w and 0 < y < height - h for x, y, w, h in shapes)
    assert all(dist(one[:2], other[:2]) >= one[3] for one, other in combinations(shapes, 2))


def test_the_map_does_not_call_the_ledger_unreachable_if_its_gateway_is_silent():
    night = troubled_night()
    gateway = replace(night.gateways[0], presence=replace(night.gateways[0].presence, is_active=False))
    assert "Ledger: state unknown" in text_of(parse(replace(night, gateways=(gateway,))), "map")


def test_a_device_that_knows_nothing_has_a_page():
    empty = dict.fromkeys(("problems", "devices", "gateways", "links", "couriers", "drawers", "losses", "cases"), ())
    page = parse(replace(troubled_night(), **empty, money=MoneyPlaces(), latency=None, stops=()))
    assert "No devices yet" in text_of(page, "map")


@pytest.mark.parametrize(
    ("exponent", "minor", "text"), [(2, -123456789, "−1 234 567.89"), (0, 1000, "1 000"), (3, 5, "0.005")]
)
def test_amounts_follow_the_currency(exponent, minor, text):
    assert amount(replace(troubled_night(), exponent=exponent), minor) == text.replace(" ", "\u202f")


def test_case_names_the_zones_and_bars_that_are_not_known_to_have_its_block():
    page = parse(troubled_night())
    assert "Block not confirmed at forest, Bar C" in text_of(page, "cases")
    assert "forestUrgent update: 1 wristband block and 1 revocation not confirmed" in text_of(page, "stops")
    delivered = parse(complete_night())
    assert "Block not confirmed" not in text_of(delivered, "cases") and delivered.find(".//*[@id='stops']") is None


def test_resolved_case_shows_its_cost_and_the_money_adds_up():
    night = troubled_night()
    case = replace(night.cases[0], resolution="unblocked", at_risk_minor=0, lost_minor=450)
    money = MoneyPlaces(on_wristbands_minor=3000, at_bars_minor=1950, in_ledger_minor=2450, top_ups_minor=5000)
    page = parse(
        replace(night, cases=(case,), money=money, totals=EventTotals(lost_minor=450, missing_sales_minor=1950))
    )
    assert "EUR 4.50 lost" in text_of(page, "cases") and "at risk" not in text_of(page, "cases")
    assert "10.50 on wristbands" in text_of(page, "money")
    assert "Total 54.50 = 50.00 top-ups less payouts + 4.50 lost" in text_of(page, "diagnostics")


def test_rows_tell_devices_with_the_same_name_apart():
    report = complete_night()
    bars = tuple(replace(bar, name="Truck", label=f"Truck ({bar.serial})") for bar in report.devices[:2])
    drawers = tuple(Drawer(bar.name, bar.serial, 100, None, None, None) for bar in bars)
    page = parse(replace(report, devices=bars, drawers=drawers, links=()))
    assert all(bar.label in text_of(page, section) for bar in bars for section in ("devices", "drawers"))
