"""A kept top-up under both rules, across an upgrade and a restart, with real checkouts and a real ledger."""

from contextlib import closing

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.errors import PeerError
from mesh.payments.entries.completed_top_up import CompletedTopUp, decode_completed_top_up
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from reader.tap.events import TapNotice
from tests.support.register.checkout import greens, notices, reds
from tests.support.register.partitions import Site


def keep_torn_top_up(site):
    """Return a second till that knows of a kept 50.00, and the wristband, which has 20.00."""
    gate, desk = site.reader("Gate"), site.reader("Desk")
    chip = site.top_up(gate, 2000)
    gate.ring(Operation.TOP_UP, 5000)
    gate.hold(chip, torn_after=0)
    gate.cancel(), gate.served()
    site.sync()
    return desk, chip


def posted_minor(site, chip):
    site.sync()
    return site.ledger.reports.wristband_balances()[chip.card]


def test_till_refuses_a_second_credit_under_rules_7(tmp_path):
    with closing(Site(tmp_path, rules=7)) as site:
        desk, chip = keep_torn_top_up(site)
        desk.ring(Operation.REFUND, 5000)
        assert "Send the guest to the office" in reds(desk.hold(chip))[0].refusal.staff
        assert posted_minor(site, chip) == 2000


def test_restarted_ledger_pairs_a_completion_with_the_payment(tmp_path):
    with closing(Site(tmp_path)) as site:
        desk, chip = keep_torn_top_up(site)
        site.restart_ledger()
        desk.ring(Operation.REFUND, 5000)
        assert notices(desk.hold(chip)) == [TapNotice.TOP_UP_COMPLETED]
        assert greens(desk.hold(chip))[0].balance_minor == posted_minor(site, chip) == 7000
        site.restart_ledger()
        assert desk.pay(chip, 500) and posted_minor(site, chip) == 6500


def test_sync_names_the_top_up_that_it_adds_and_no_earlier_one(tmp_path):
    with closing(Site(tmp_path)) as site:
        desk, chip = keep_torn_top_up(site)
        desk.ring(Operation.REFUND, 5000)
        desk.hold(chip)
        assert "added instead: EUR 50.00 at Gate. If" in greens(desk.hold(chip))[0].warning
        desk.served()
        tent = site.reader("Tent")
        tent.ring(Operation.TOP_UP, 1000)
        tent.hold(chip, torn_after=0)
        tent.cancel(), tent.served()
        site.sync()
        desk.ring(Operation.REFUND, 1000)
        desk.hold(chip)
        assert "added instead: EUR 10.00 at Tent. If" in greens(desk.hold(chip))[0].warning


def test_top_up_that_was_kept_under_rules_7_is_completed_after_the_switch(tmp_path):
    with closing(Site(tmp_path, rules=7)) as site:
        desk, chip = keep_torn_top_up(site)
        switch = make_change(site.gateway.views.venue.changes(), site.office.log_id, ConfigEdit(rules=8))
        site.publish(Kind.VENUE_CHANGE, switch)
        assert notices(desk.hold(chip)) == [TapNotice.TOP_UP_COMPLETED]
        assert posted_minor(site, chip) == 7000


def test_completion_ignores_further_fields_and_needs_an_amount():
    completed = CompletedTopUp(bytes(16), bytes(8), 5000, 7, 2, "Gate")
    body = completed.encode()
    assert decode_completed_top_up(bytes([body[0] + 1]) + body[1:] + b"\x00") == completed
    with pytest.raises(PeerError, match="COMPLETED_TOP_UP"):
        decode_completed_top_up(completed._replace(amount_minor=0).encode())
