"""A manager charges a replaced wristband's purchases on its case page."""

import json
import re

import pytest

from mesh.shell.storage.store import REPLICA_FILE
from mesh.views.wristbands.number import wristband_number
from tests.support.devices.replicas import store_logs
from tests.support.factory import Wristband
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.settlement.trader_event import BEER, FRIES, TraderEvent


def command_json(event, *words):
    return json.loads(tapmesh(*words, event.home / "manager", "--json"))


@pytest.mark.full
def test_purchases_from_before_a_replacement_are_charged(tmp_path):
    event = TraderEvent(tmp_path)
    number, new, bar = wristband_number(event.guest.card), Wristband(event.venue, 77), event.bars[0]
    event.till.log.time_ms = bar.log.time_ms + 60_000
    new.reissue(event.till.log, event.guest, event.guest.balance)
    bar.order(event.guest, BEER)
    bar.log.time_ms += 120_000
    bar.order(event.guest, FRIES)
    (event.home / "manager" / REPLICA_FILE).unlink()
    store_logs(event.home / "manager", *event.logs)
    with running_office(event.home) as browser:
        assert "may have received EUR 6.50 twice" in browser.get("/").text
        page = browser.get(f"/cases/show?case={number}")
        assert re.search(r"Bar A EUR 6\.50 Guest .* Replaced by .* Bar A EUR 4\.35 Venue", page.text)
        assert "At most EUR 10.85" in browser.submit(page, "/cases/charge", amount="11").text
        preview = browser.submit(page, "/cases/charge")
        assert "from EUR 200.00 to EUR 193.50" in preview.text
        assert command_json(event, "cases", "show", number)["replacement"]["held_back_minor"] == 650
        assert "Status Charged" in browser.confirm(preview).text
        assert command_json(event, "cases", "history", wristband_number(new.card))["balance_minor"] == 19_350
        assert "from EUR 193.50 to EUR 200.00" in browser.confirm(browser.submit(page, "/cases/resolve")).text
