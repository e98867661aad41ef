"""The Settings page's errors name its own controls, and change nothing."""

import pytest
import trio
from click.testing import CliRunner

from gateway.office.commands.venue import venue as venue_command
from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue, read_config
from tests.support.office import running_office


@pytest.mark.full
def test_refusals_name_controls_and_change_nothing(tmp_path):
    venue = tmp_path / "event"
    trio.run(create_venue, venue, "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    CliRunner().invoke(venue_command, ["enrol", "Bar", "--role=reader", f"--venue={venue}", f"--device={tmp_path}/bar"])
    with running_office(venue) as browser:
        page = browser.get("/settings")
        CliRunner().invoke(venue_command, ["limits", "--next-period", f"--venue={venue}"])
        before = read_config(venue)
        for form, fields, message in [
            ("period", {}, "Period 1 has begun"),
            ("limits", {"cap": "0"}, "A limit per tap of 0 would"),
            ("limits", {"cap": "50", "ceiling": "150"}, "The limits are unchanged"),
            ("limits", {"taps": "99999999999"}, "'Offline taps per wristband' must be from 0"),
            ("limits", {"velocity": "0/1m"}, "number of taps must be from 1"),
            ("venue", {"seller_name": "x" * 999, "rounding": "1"}, "'Seller's legal name' takes at most"),
            ("venue", {"fiscal": "xx"}, "'Fiscal reporting' takes fr or none"),
            ("keys", {"step": "on"}, "permanently gone, retire it. Retire"),
        ]:
            text = browser.submit(page, f"/settings/{form}", **fields).text
            assert message in text and "--" not in text and "'tapmesh" not in text
        assert read_config(venue) == before
