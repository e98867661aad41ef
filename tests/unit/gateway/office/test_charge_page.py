"""A manager charges a replaced wristband's purchases on its case page."""

import csv
import json
import re
from copy import copy

from mesh.core.kinds import Kind
from mesh.office.manager import append_entries, as_manager
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.storage.store import REPLICA_FILE
from tests.support.devices.replicas import store_logs
from tests.support.factory import Wristband
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.settlement.trader_event import BEER, FRIES, TraderEvent


def command_json(event, *words):
    return json.loads(tapmesh(*words, event.home / "manager", "--json"))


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
        assert "EUR 6.50 twice. Resolve the case" in browser.get("/cases").text
        page = browser.get(f"/cases/show?case={number}")
        assert re.search(r"Bar A EUR 6\.50 Guest .* Replaced by .* Bar A EUR 4\.35 Venue", page.text)
        assert page.text.count("Whose purchase was this?") == 1
        assert (
            "At most EUR 10.85" in browser.post("/cases/charge", page.fields("/cases/resolve") | {"amount": "11"}).text
        )
        assert "Choose one of the answers" in browser.submit(page, "/cases/resolve", keep="nobody").text
        preview = browser.submit(page, "/cases/resolve")
        share = f"ends up with EUR 193.50 on wristband {wristband_number(new.card)}."
        assert share in preview.text
        assert "from EUR 200.00 to EUR 193.50" in preview.text
        for name in (number, wristband_number(new.card)):
            assert command_json(event, "cases", "show", name)["replacement"]["held_back_minor"] == 650
        result = browser.confirm(preview).text
        assert "Status Charged" in result and share in result
        overview = browser.get("/").text
        assert "Charged to the guest" in overview and "Reimbursed by the venue" not in overview
        assert command_json(event, "cases", "history", wristband_number(new.card))["balance_minor"] == 19_350
        write_off = browser.submit(page, "/cases/resolve", decision="write_off")
        assert "from EUR 193.50 to EUR 200.00" in browser.confirm(write_off).text
        assert share in browser.confirm(browser.submit(page, "/cases/resolve")).text


def test_preselected_answer_does_not_charge_a_purchase_after_the_block(tmp_path):
    event = TraderEvent(tmp_path)
    number, new, bar = wristband_number(event.guest.card), Wristband(event.venue, 77), event.bars[0]
    block = WristbandBlock(event.guest.card, blocked_ms=bar.log.time_ms + 60_000)
    event.till.log.time_ms = bar.log.time_ms + 180_000
    new.reissue(event.till.log, event.guest, event.guest.balance)
    bar.order(event.guest, BEER)
    bar.log.time_ms += 120_000
    bar.order(event.guest, FRIES)
    (event.home / "manager" / REPLICA_FILE).unlink()
    store_logs(event.home / "manager", *event.logs)
    as_manager(event.home, lambda office: append_entries(office, [(Kind.WRISTBAND_BLOCK, block.encode())]))
    with running_office(event.home) as browser:
        page = browser.get(f"/cases/show?case={number}")
        assert "used after it was blocked" in page.text and "Suggested charge" not in page.text
        assert page.text.count("Whose purchase was this?") == 1
        browser.confirm(browser.submit(page, "/cases/resolve"))
        assert command_json(event, "cases", "history", wristband_number(new.card))["balance_minor"] == 19_350
        for address in ("/", f"/wristbands?number={number}", f"/cases/show?case={number}"):
            assert "reimburse the guest" not in browser.get(address).text


def test_previews_and_the_csv_include_missing_taps(tmp_path):
    event = TraderEvent(tmp_path)
    (bar, dead), new, cloned = event.bars, Wristband(event.venue, 77), Wristband(event.venue, 78)
    event.till.log.time_ms = bar.log.time_ms + 60_000
    new.reissue(event.till.log, event.guest, 20_000)
    bar.order(event.guest, BEER)
    cloned.issue(event.till.log, 5000)
    for band in (new, cloned):
        band.sell(dead.log, 1000)
        band.sell(bar.log, 100)
    copy(cloned).sell(event.till.log, 200)
    cloned.sell(bar.log, 300)
    (event.home / "manager" / REPLICA_FILE).unlink()
    store_logs(event.home / "manager", *(log for log in event.logs if log not in dead.logs))
    with running_office(event.home) as browser:
        preview = browser.submit(browser.get(f"/cases/show?case={event.guest.card.hex()}"), "/cases/resolve")
        assert "from EUR 189.00 to EUR 182.50" in preview.text
        browser.confirm(preview)
        page = browser.get(f"/cases/show?case={cloned.card.hex()}")
        keep = command_json(event, "cases", "show", cloned.card.hex())["cases"][0]["branches"][0]["name"]
        preview = browser.submit(page, "/cases/resolve", decision="credit", keep=keep)
        assert f"Guest: balance of {wristband_number(cloned.card)} 34.00 36.00" in preview.text
        assert "moves its EUR 36.00" in browser.confirm(preview).text
    shown = [command_json(event, "cases", "history", band.card.hex())["balance_minor"] for band in (new, cloned)]
    assert shown == [18_250, 3600]
    tapmesh("settlement", "takings", event.home / "manager", "--wristbands", file := tmp_path / "balances.csv")
    rows = csv.DictReader(file.read_text("utf-8-sig").splitlines())
    assert [(row["left"], row["unposted"]) for row in rows] == [("182.50", "-10.00"), ("36.00", "-10.00")]
