"""A blocked wristband's page."""

import re

import pytest
import trio

from mesh.core.kinds import Kind
from mesh.core.log_flags import is_decision_log
from mesh.office.cases import record_answer
from mesh.office.manager import append_entries, as_manager, manager_holdings
from mesh.office.state import load_office
from mesh.payments.entries.fields import KIND
from mesh.payments.entries.wristband_block import WristbandBlock
from tests.support.browser.chromium import Chromium
from tests.support.browser.office import OfficeUser
from tests.support.office import running_office
from tests.support.settlement.mishap import Mishap
from tests.support.team_event import TeamEvent


def test_page_shows_later_use_and_a_claim_stays_held_after_unblocking(tmp_path):
    with TeamEvent(tmp_path) as event:
        block = WristbandBlock(event.band.card, blocked_ms=1)
        as_manager(event.office, lambda office: append_entries(office, [(Kind.WRISTBAND_BLOCK, block.encode())]))
        with running_office(event.office, shared=True) as laptop, laptop.paired("Mia", "manager") as manager:
            page = manager.get(f"/wristbands?number={event.number}")
            assert "used after it was blocked" in page.text and "may still accept" in page.text
            pin = re.search(r"replacement PIN (\d{8})", page.text)[1]
            assert "after it was blocked as lost" in laptop.get("/").text
            claims = laptop.submit(laptop.get("/payouts"), "/payouts/claims")
            assert "Held back: reported lost Choose Reject" in claims.text
            page = manager.submit(page, "/wristbands/unblock")
            assert "Block lost wristband" in page.text and "so a claim may be a finder's" in page.text
            assert "its access code as proof" in page.text
            assert f"Wristband {event.number} is no longer blocked" in manager.get("/changes").text
            page = manager.submit(page, "/wristbands/block")
            assert "replacement PIN" in page.text and pin not in page.text
            assert "after it was blocked as lost" not in manager.get("/overview").text


def test_running_office_signs_all_its_actions_in_one_log(tmp_path):
    with TeamEvent(tmp_path) as event:
        with manager_holdings(event.office) as holdings:
            before = set(holdings.own)
        with running_office(event.office) as laptop:
            page = laptop.get(f"/wristbands?number={event.number}")
            for route in ("/wristbands/block", "/wristbands/unblock", "/wristbands/block"):
                page = laptop.submit(page, route)
                trio.run(load_office, event.office)  # The sync has to close its device for this.
        with manager_holdings(event.office) as holdings:
            (log_id,) = (one for one in holdings.own.keys() - before if is_decision_log(holdings.geneses[one]))
            kinds = [fields[KIND] for batch in holdings.batches(log_id) for fields in batch.fields]
    assert kinds.count(Kind.WRISTBAND_BLOCK) == 3


@pytest.mark.full
def test_open_page_shows_a_block_without_a_reload(tmp_path, require_program):
    with (
        TeamEvent(tmp_path) as event,
        running_office(event.office) as laptop,
        Chromium(require_program("chromium"), tmp_path / "profile") as browser,
    ):
        address = f"/wristbands?number={event.number}"
        desk = OfficeUser(browser.open("about:blank"))
        desk.sign_in(f"{laptop.origin}/#{laptop.token}")
        desk.tab.navigate(laptop.origin + address)
        desk.see("Block lost wristband")
        laptop.submit(laptop.get(address), "/wristbands/block")
        desk.see("Blocked as lost since")


def test_finders_case_has_no_clones_wording(tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    event = Mishap(tmp_path)
    blocked_ms = event.till.log.time_ms + 60_000
    event.office.append(Kind.WRISTBAND_BLOCK, WristbandBlock(event.guest.card, blocked_ms).encode())
    event.other.log.time_ms = blocked_ms + 3_600_000
    event.guest.sell(event.other.log, 40_00)
    event.deliver()
    trio.run(record_answer, event.home, event.guest.card.hex(), "by-time", lambda planned: None)
    with running_office(event.home) as laptop:
        page, listed = laptop.get(f"/cases/show?case={event.number}"), laptop.get("/cases").text
    assert "nothing spent" in page.text and "EUR 0.00 spent" not in page.text
    assert "Someone else's: reimburse it" in page.text and 'value="reimburse"' in page.html
    assert "cheapest" not in page.text and "Used at" in listed and "Spent at" not in listed
