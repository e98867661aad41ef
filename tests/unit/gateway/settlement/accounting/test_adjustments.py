"""Managers' adjustments in the ledger and its reports. The guest has paid in EUR 50.00, and spent 15.00 at Bar F."""

import json
from contextlib import closing

import apsw
import pytest

from gateway.settlement.accounting import ledger as posting_rules
from gateway.settlement.accounting import log_contents
from gateway.settlement.accounting.authorisation import CheckDecision, decide_check
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.rebuild import PAYOUT_GENERATION
from gateway.settlement.audit import audit
from gateway.settlement.checkpoint import refresh_checkpoint
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import StorageError
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_LATEST
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from mesh.payments.formats.online_check import CheckVerdict
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.adjustments import adjust, fill, settle
from tests.support.night.closing import ClosingNight, tapmesh
from tests.support.wording import Figure

UNCHANGED = {"top_up_cash": 5000, "venue_sales": -1500, "card_liability": -3500}
CHARGED = {"top_up_cash": 5000, "venue_sales": -3700, "card_liability": -1300}


@pytest.fixture
def night(tmp_path):
    return ClosingNight(tmp_path)


def open_ledger(night):
    """Upload the new entries to a restarted ledger."""
    return closing(SqliteLedger(night.upload() / DATABASE_FILE, night.venue.root))


def accounts(night):
    with open_ledger(night) as ledger:
        return {account.name.lower(): minor for account, minor in ledger.totals().accounts.items() if minor}


def printed(night, command):
    return " ".join(tapmesh("settlement", command, "--dir", night.upload()).split())


def lose_sale(night):
    """A truck that never syncs sells for 22.00, and Bar F reads its record. Return its log and the sale."""
    truck = LogWriter(night.venue.device("Truck", Role.READER))
    night.office.append(Kind.DEVICE, truck.device.certificate.der)
    sale = night.band.sell(truck, 2200)
    night.band.sell(night.bar, 0)
    return truck, sale


def post_sale(manager, truck, sale):
    fill(manager, [sale], wristband_minor=-2200, sales_minor=2200, serial=truck.device.certificate.serial)


def revoke(night, log, seq, number=1):
    night.office.append(Kind.REVOCATION, night.venue.revocation(log.device, (log, seq), number=number))


@pytest.mark.parametrize(("event", "expected"), [("tap", CHARGED), ("abort", UNCHANGED), ("revocation", UNCHANGED)])
def test_a_posted_gap_lapses(night, event, expected):
    (truck, sale), deputy = lose_sale(night), night.open(night.venue.device("Deputy", Role.MANAGER), Lane.CONTROL)
    post_sale(deputy, truck, sale)
    assert accounts(night) == CHARGED
    if event == "tap":
        night.logs.append(truck)
    elif event == "abort":
        night.open(truck.device).abort(sale.tap_id, sale.written)
    else:
        revoke(night, deputy, 0)
    assert accounts(night) == expected
    assert not audit(night.ledger, night.venue.root).differences


def test_a_failed_read_of_the_decisions_is_retried_without_duplicates(night, monkeypatch):
    post_sale(night.office, *lose_sale(night))
    read_entries = LedgerLogs.manager_entries

    def fail_after_reading(logs, kinds):
        yield from read_entries(logs, kinds)
        raise StorageError("the disk failed")

    with closing(SqliteLedger(night.upload() / DATABASE_FILE, night.venue.root, read_only=True)) as ledger:
        with monkeypatch.context() as patch:
            patch.setattr(LedgerLogs, "manager_entries", fail_after_reading)
            with pytest.raises(StorageError):
                ledger._ingest.load_decisions()
        assert len(ledger._ingest.claims[night.band.card]) == 1


def test_a_written_off_tap_leaves_suspense_until_the_cutoff_is_moved(night):
    revoke(night, night.bar, night.bar.head_seq)
    settle(night.office, night.band.sell(night.bar, 2200))
    assert accounts(night) == UNCHANGED | {"venue_sales": -3700, "borne_by_venue": 2200}
    assert "22.00 a manager wrote off untrusted taps" in printed(night, "show")
    revoke(night, night.bar, night.bar.head_seq, number=2)
    assert accounts(night) == CHARGED


def test_a_rejected_top_up_was_not_paid_in_and_is_no_gain(night):
    revoke(night, night.till, night.till.head_seq)
    invented = Wristband(night.venue, 2).issue(night.till, 9000)
    assert "The totals agree" not in printed(night, "summary")
    settle(night.office, invented)
    summary = printed(night, "summary")
    assert "- Top-ups rejected by a manager 90.00 = Paid in 50.00" in summary
    assert "reimbursements 0.00 = Accounted for 50.00 The totals agree" in summary


@pytest.mark.parametrize("rules", [RULES_ADJUSTMENTS, RULES_LATEST])
def test_adjustments_that_an_earlier_version_only_stored_are_posted_by_the_rebuild(tmp_path, monkeypatch, rules):
    night = ClosingNight(tmp_path, rules=rules)
    post_sale(night.office, *lose_sale(night))
    with monkeypatch.context() as patch:
        patch.setattr(log_contents, "MANAGER_CLAIM_KINDS", ())
        assert accounts(night) == UNCHANGED
    with closing(apsw.Connection(str(night.ledger / DATABASE_FILE))) as database:
        database.execute("UPDATE rules SET number = ?", (PAYOUT_GENERATION,))
    assert accounts(night) == CHARGED


def test_an_expired_balance_is_computed_once_and_not_again_after_a_restart(night, monkeypatch):
    for number in range(2, 22):
        (band := Wristband(night.venue, number)).issue(night.till, 100)
        adjust(night.office, Reason.EXPIRY, card=band.card, wristband_minor=-100)
    calls, compute = [], posting_rules.compute_postings
    monkeypatch.setattr(posting_rules, "compute_postings", lambda *values: calls.append(1) or compute(*values))
    assert accounts(night) == UNCHANGED | {"top_up_cash": 7000, "expired": -2000}
    assert f"+ Expired 20.00 + {Figure.OWED_TO_GUESTS} 35.00" in printed(night, "summary")
    assert len(calls) == 20


def test_online_checks_accept_a_settled_record_and_allow_nothing_that_was_paid_by_hand(night):
    def check():
        with open_ledger(night) as ledger:
            postings, record = ledger.reports.card(night.band.card).books, record_hash(night.band.sealed[:RECORD_BYTES])
            return decide_check(record, night.band.balance, postings.account, has_gaps=postings.has_holes)

    revoke(night, night.bar, night.bar.head_seq)
    sale = night.band.sell(night.bar, 500)
    assert check() == CheckDecision(CheckVerdict.NOT_COUNTED)
    settle(night.office, sale, wristband_minor=-500)
    assert check() == CheckDecision(CheckVerdict.ALLOWED, 3000)
    adjust(night.office, Reason.PAID_BY_HAND, card=night.band.card, wristband_minor=-3000)
    assert check() == CheckDecision(CheckVerdict.ALLOWED, 0)
    night.band.sell(LogWriter(night.venue.device("Truck", Role.READER)), 100)
    assert check() == CheckDecision(CheckVerdict.ALLOWED, 0)


def test_takings_list_missing_sales_without_a_product_an_hour_or_a_rate(night, tmp_path):
    post_sale(night.office, *lose_sale(night))
    adjust(night.office, Reason.CORRECTION, sales_minor=100, night=7)
    sources = ([night.upload()], [night.ledger, "--night", 1], [night.replica()])
    for source in sources:
        report = json.loads(tapmesh("settlement", "takings", *source, "--json"))
        assert {one["device"]: one["owed_minor"] for one in report["devices"]}["Truck"] == 2200
        assert report["total"]["owed_minor"] == 3800
        assert report["rates"] == [{"rate": None, "gross_minor": 3800, "net_minor": None}]
    text = " ".join(tapmesh("settlement", "takings", night.ledger, "--csv", tmp_path / "takings.csv").split())
    assert "Missing sales and corrections 23.00" in text
    assert "\nTruck,,0,22.00,0.00,22.00," in (tmp_path / "takings.csv").read_text("utf-8-sig")
    assert "Truck 22.00 0.00 22.00 No bar or till 1.00 0.00 1.00 Total 38.00" in printed(night, "show")


def test_guests_are_owed_the_same_in_every_report_before_and_after_a_write_off(night):
    truck, sale = lose_sale(night)
    for is_posted in (False, True):
        summary = printed(night, "summary")
        assert f"{Figure.OWED_TO_GUESTS} 13.00" in summary and ("The totals agree" in summary) == is_posted
        shown = printed(night, "show")
        assert f"{Figure.OWED_TO_GUESTS} EUR 13.00" in shown and f"= {Figure.OWED_TO_GUESTS} 13.00" in shown
        refresh_checkpoint(night.ledger, night.venue.root)
        assert "(on wristbands) EUR 13.00" in " ".join(tapmesh("night", "--dir", night.ledger, code=6).split())
        post_sale(night.office, truck, sale)
