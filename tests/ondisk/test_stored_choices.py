"""Sold-out products, cards, the language and a register's statement stay in effect. See `make_office_choices.py`."""

import pytest

from tests.ondisk.make_office_choices import OFFERS, start_register
from tests.support.processes.event import unpack_event

pytestmark = pytest.mark.full


@pytest.mark.parametrize("commit", ["d3f2893f", "522575ca"])
def test_the_office_and_the_register_keep_the_choices(tmp_path, commit):
    with unpack_event(f"{commit}-choices", tmp_path) as event:
        assert OFFERS in event.run("venue", "bars", "show", "--venue", tmp_path / "office")
        register, _ = start_register(event)
        assert "Wine is sold out" in register.request("order wine", "refused", "amber")["reason"]
        for line in ("order beer", "card"):
            register.request(line, "amber")
        assert register.request("charged", "paid")["amount_minor"] == 500
