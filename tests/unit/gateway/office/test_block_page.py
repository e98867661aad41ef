"""A blocked wristband's page."""

import pytest

from mesh.core.kinds import Kind
from mesh.office.manager import append_entries, as_manager
from mesh.payments.entries.wristband_block import WristbandBlock
from tests.support.office import running_office
from tests.support.team_event import TeamEvent


@pytest.mark.full
def test_page_shows_later_use_and_a_claim_stays_held_after_unblocking(tmp_path):
    with TeamEvent(tmp_path) as event:
        block = WristbandBlock(event.band.card, blocked_ms=1)
        as_manager(event.office, lambda office: append_entries(office, [(Kind.WRISTBAND_BLOCK, block.encode())]))
        with running_office(event.office, shared=True) as laptop, laptop.paired("Mia", "manager") as manager:
            page = manager.get(f"/wristbands?number={event.number}")
            assert "used after the block" in page.text and "may still accept" in page.text
            page = manager.submit(page, "/wristbands/unblock")
            assert "Block lost wristband" in page.text and "on hold" in page.text
            assert f"Wristband {event.number} is no longer blocked" in manager.get("/changes").text
