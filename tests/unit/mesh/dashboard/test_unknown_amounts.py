"""Neither the page nor `night show` presents an unknown amount as zero."""

import re
from copy import replace

import pytest

from mesh.payments.formatting.night import night_lines
from mesh.payments.views.night.report import DeviceMoney, Drawer, MoneyPlaces, NightFigures, Presence
from mesh.payments.views.night.terms import DeviceState, ScopeKind
from tests.support.night.reports import bar, parse, text_of, troubled_night

CONNECTED = bar("Till", "main")
CLOSED = bar("Tent", "forest", DeviceState.CLOSED)
OUT_OF_CONTACT = {
    "silent": bar("Tent", "forest", DeviceState.SILENT),
    "heard of only through a courier": replace(bar("Tent", "forest"), presence=Presence(is_active=True)),
    "not known to have opened": bar("Tent", "forest", DeviceState.NOT_OPENED),
    "retired": bar("Tent", "forest", DeviceState.RETIRED),
    "closed with missing entries": replace(CLOSED, is_complete=False, missing_entries=3),
}


def night_without_sales(device):
    return replace(
        troubled_night(),
        devices=(replace(device, money=DeviceMoney()),),
        money=MoneyPlaces(in_ledger_minor=1234),
        nights=(NightFigures(1, False, 0, 0),),
        drawers=(Drawer(device.name, device.serial, 0, None, None, None),),
    )


def printed(report):
    return re.sub(" +", " ", "\n".join(night_lines(report)))


@pytest.mark.parametrize("situation", OUT_OF_CONTACT)
def test_sales_of_a_bar_that_is_out_of_contact_are_unknown(situation):
    report = night_without_sales(OUT_OF_CONTACT[situation])
    page = parse(report)
    for section in ("tonight", "devices", "drawers"):
        assert "Unknown" in text_of(page, section) and "0.00" not in text_of(page, section)
    assert "Unknown on wristbandsUnknown at bars onlyUnknown on phones" in text_of(page, "money")
    assert page.find(".//*[@id='money']/progress") is None
    for scope in (ScopeKind.EVENT, ScopeKind.NIGHT):
        text = printed(replace(report, scope=scope))
        assert "at bars unknown" in text and "Tent Open unknown" in text and "may be missing from 1 register" in text


@pytest.mark.parametrize("device", [CONNECTED, CLOSED], ids=["connected", "closed"])
def test_known_zero_is_shown_as_zero(device):
    report = night_without_sales(device)
    page = parse(report)
    for section in ("tonight", "devices", "drawers", "money"):
        assert "0.00" in text_of(page, section) and "unknown" not in text_of(page, section).lower()
    assert page.find(".//*[@id='money']/progress") is not None
    assert "at bars EUR 0.00" in printed(report)


@pytest.mark.parametrize(("is_till", "top_ups"), [(True, "unknown"), (False, "0.00")])
def test_top_ups_are_unknown_only_if_a_till_is_out_of_contact(is_till, top_ups):
    report = night_without_sales(replace(OUT_OF_CONTACT["silent"], is_till=is_till))
    assert f"{top_ups} top-ups less payouts" in text_of(parse(report), "tonight").lower()
    assert f"Top-ups less payouts {top_ups}" in printed(replace(report, scope=ScopeKind.NIGHT)).replace("EUR ", "")


def test_known_part_of_an_amount_is_shown():
    assert "552.00 + unknown at bars only" in text_of(parse(troubled_night()), "money")
    assert "at bars EUR 552.00 + unknown" in printed(troubled_night())


def test_queue_of_a_silent_gateway_is_unknown():
    (gateway,) = troubled_night().gateways
    gateway = replace(gateway, presence=replace(gateway.presence, is_active=False), unforwarded_entries=0)
    report = replace(troubled_night(), gateways=(gateway,))
    assert text_of(parse(report), "gateways").endswith("Unknown")
    assert re.search(r"Gateway Silent since \S+ Unknown Unknown", printed(report))


@pytest.mark.parametrize("unposted_minor", [0, 200])
def test_credits_that_only_wristbands_show_are_explained(unposted_minor):
    report = troubled_night()
    report = replace(report, totals=replace(report.totals, other_unposted_minor=unposted_minor))
    assert ("top-ups or refunds that have not synced" in text_of(parse(report), "money")) == bool(unposted_minor)
