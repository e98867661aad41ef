"""A blocked wristband's page."""

import re

import pytest

from mesh.core.kinds import Kind
from mesh.office.manager import append_entries, as_manager
from mesh.payments.entries.wristband_block import WristbandBlock
from tests.support.browser.chromium import Chromium
from tests.support.browser.office import OfficeUser
from tests.support.office import running_office
from tests.support.team_event import TeamEvent


def test_page_shows_later_use_and_a_claim_stays_held_after_unblocking(tmp_path):
    with TeamEvent(tmp_path) as event:
        block = WristbandBlock(event.band.card, blocked_ms=1)
        as_manager(event.office, lambda office: append_entries(office, [(Kind.WRISTBAND_BLOCK, block.encode())]))
        with running_office(event.office, shared=True) as laptop, laptop.paired("Mia", "manager") as manager:
            page = manager.get(f"/wristbands?number={event.number}")
            assert "used after the block" in page.text and "may still accept" in page.text
            pin = re.search(r"replacement PIN (\d{8})", page.text)[1]
            assert "after it was blocked as lost" in laptop.get("/").text
            claims = laptop.submit(laptop.get("/payouts"), "/payouts/claims")
            assert "Held back: reported lost Choose Reject" in claims.text
            page = manager.submit(page, "/wristbands/unblock")
            assert "Block lost wristband" in page.text and "so a claim may be a finder's" in page.text
            assert f"Wristband {event.number} is no longer blocked" in manager.get("/changes").text
            page = manager.submit(page, "/wristbands/block")
            assert "replacement PIN" in page.text and pin not in page.text
            assert "after it was blocked as lost" not in manager.get("/overview").text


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
