"""The journal's cash is the cash that arrived. In each event, the till has first taken 200.00 in cash."""

import json
from copy import copy
from functools import partial
from unittest.mock import Mock

import pytest

from gateway.office.totals import TotalsPreview
from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.reading import read_journal
from gateway.settlement.journal.text import balance_tables, journal_verdict, result_minor
from mesh.core.kinds import Kind, Lane, Role
from mesh.office.closing.open_items import Risk
from mesh.office.payouts.claim_store import CLAIMS_FILE
from mesh.payments.archive import archive
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.takings import CashAndCard, ReceivedTakings
from mesh.payments.entries.till import TillAction
from mesh.payments.formats.format_history import ArchiveFormat
from mesh.payments.views.adjusting.unposted import Verdict
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.view import WristbandsView
from tests.support.histories.adjustments import adjust
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.settlement.cash_event import CashEvent
from tests.support.settlement.hledger import hledger_balances
from tests.support.settlement.trader_event import BEER, CARD, CASH, CUP_BACK
from tests.support.wording import Figure


@pytest.fixture
def event(tmp_path):
    return CashEvent(tmp_path)


@pytest.mark.parametrize("short", [0, 1_50])
def test_torn_top_up_belongs_to_the_shift_whose_drawer_has_it(event, short):
    event.end_with_torn_top_up(counted=220_00 - short)
    assert event.money() == (220_00 - short, 0, 0, short)
    assert event.journal().totals.is_needed == bool(short)


@pytest.mark.parametrize("short", [0, 20_00])
def test_kept_cash_is_cash_or_a_shortage(event, short):
    event.keep()
    event.end_with_torn_top_up(counted=220_00 - short)
    assert event.money() == (220_00 - short, 0, 0, short)
    assert event.journal().totals.is_needed == bool(short)


@pytest.mark.parametrize("is_decided", [False, True])
def test_totals_expect_kept_payments_as_the_drawers_do(event, is_decided):
    event.keep(45_00)  # Nothing was paid.
    event.keep(18_00, method=CARD, tap_id=b"1" * 16)
    event.drawer.count(200_00)
    event.end()
    if is_decided:
        event.decide()
    assert list(TotalsPreview(event.journal(), CashAndCard(200_00, 18_00)).rows()) == [
        ("Cash", 245_00, 200_00, -45_00),
        ("Card payments", 18_00, 18_00, 0),
        ("Total", 263_00, 218_00, -45_00),
    ]
    event.enter(200_00, 18_00)
    assert event.money() == (200_00, 18_00, 0 if is_decided else -63_00, 45_00)


@pytest.mark.parametrize("reason", ["rejected", pytest.param("trader", marks=pytest.mark.full)])
def test_totals_expect_no_payment_that_was_rejected_or_is_a_traders(event, reason):
    event.keep()
    if reason == "rejected":
        event.decide(Verdict.REJECT)
    else:
        event.run("assign", "Anna", "Till")
    assert event.journal().totals.kept.total == CashAndCard(0, 0)


def test_kept_cash_is_expected_as_rounded(event):
    event.keep(20_02, rounding=-2)
    event.drawer.count(220_00)
    with event.holdings() as holdings:
        assert [drawer.difference_minor for drawer in night_report(holdings, 0).drawers] == [0]


def test_answer_after_a_cutoff_is_ignored(event):
    event.drawer.count(200_00)
    cutoff = event.till.log, event.till.log.head_seq
    event.keep()
    event.office.append(Kind.REVOCATION, event.venue.revocation(event.till.device, cutoff))
    event.decide()
    assert event.money() == (200_00, 0, 0, 0)


@pytest.mark.full
@pytest.mark.parametrize(("version", "difference"), [(5, -20_00), (4, 0)])
def test_archive_of_an_earlier_office_ignores_an_answer(event, tmp_path, monkeypatch, version, difference):
    event.keep()
    event.end_with_torn_top_up(counted=200_00)
    event.upload()
    monkeypatch.setattr(archive, "ArchiveFormat", Mock(latest=lambda: ArchiveFormat(version)))
    tapmesh("night", "close", event.ledger, "--out", tmp_path / "night.zip")
    (drawer,) = archive.verify_archive(tmp_path / "night.zip", event.venue.root).report.drawers
    assert drawer.difference_minor == difference


@pytest.mark.full
@pytest.mark.parametrize(
    ("settings", "is_warned"),
    [({}, True), ({"extra_returns_minor": 2_00}, False), ({"unchecked_return_nights": 1}, False)],
)
def test_archive_warns_only_of_cups_that_nobody_has_accepted(tmp_path, settings, is_warned):
    event = CashEvent(tmp_path, **settings)
    event.bars[0].order(event.guest, CUP_BACK)
    event.end()
    event.upload()
    tapmesh("night", "close", event.ledger, "--out", tmp_path / "night.zip")
    problems = archive.verify_archive(tmp_path / "night.zip", event.venue.root).report.problems
    assert any(problem.code == "unsold_returns" for problem in problems) == is_warned


def test_a_recount_is_advised_only_until_the_totals_are_entered(event):
    def read_advice():
        with event.holdings() as holdings:
            problems = night_report(holdings, 0).problems
        return next(problem.remedy for problem in problems if problem.code == "drawer_difference")

    event.drawer.count(190_00)
    event.end()
    assert "Recount" in read_advice()
    event.enter(200_00)
    assert "Recount" not in read_advice()


def test_torn_top_up_by_card_is_never_cash(event):
    event.end_with_torn_top_up(counted=200_00)
    assert event.money() == (200_00, 0, 20_00, 0)
    assert event.journal().totals.is_needed
    event.enter(200_00, 20_00)
    assert event.money() == (200_00, 20_00, 0, 0)


@pytest.mark.full
@pytest.mark.parametrize(("version", "surplus"), [(4, 0), (3, 20_00)])
def test_archive_keeps_its_drawers(event, tmp_path, monkeypatch, version, surplus):
    event.end_with_torn_top_up(counted=220_00)
    event.upload()
    monkeypatch.setattr(archive, "ArchiveFormat", Mock(latest=lambda: ArchiveFormat(version)))
    tapmesh("night", "close", event.ledger, "--out", tmp_path / "night.zip")
    (drawer,) = archive.verify_archive(tmp_path / "night.zip", event.venue.root).report.drawers
    assert drawer.difference_minor == surplus


def test_staffs_mistakes_are_no_loss_once_the_totals_are_in(event):
    event.drawer.till(TillAction.FLOAT, 100_00)  # After the first top-up.
    event.guest.top_up(event.till.log, 80_00)  # Really paid by card.
    event.drawer.till(TillAction.TAKE_OUT, 50_00, note="safe")
    event.drawer.count(250_00)
    event.guest.top_up(event.till.log, 10_00)  # The drawer was emptied, and nobody entered the new float.
    event.drawer.count(110_00)
    assert event.journal().totals.is_needed
    event.enter(210_00, 80_00)
    assert +event.journal().balances() == {Account.CASH: 210_00, Account.CARDS: 80_00}
    assert result_minor(event.journal()) == 0


def test_lost_replacement_is_a_risk_then_a_loss_and_nothing_once_its_till_turns_up(event):
    event.lose_replacement()
    event.end()
    assert event.journal().has_unsigned_outcomes
    event.decide()
    journal = event.journal()
    assert event.money() == (200_00, 0, 200_00, 0)
    assert journal.risks[Risk.REPLACEMENTS] == 200_00
    assert [(device.name, since_ms) for device, since_ms in journal.lost_devices] == [("Bar A", None)]
    event.enter(200_00)
    assert event.money() == (200_00, 0, 0, 200_00)
    assert not any(event.journal().risks.values())
    event.late.clear()
    assert event.money() == (200_00, 0, 0, 0)


@pytest.mark.full
def test_organisers_totals_do_not_answer_for_a_traders_lost_till(event):
    event.lose_replacement()
    event.run("assign", "Anna", "Bar A")
    event.decide()
    event.enter(200_00)
    assert event.journal().risks[Risk.REPLACEMENTS] == 200_00
    assert "record what traders' lost tills took" in journal_verdict(event.journal())


@pytest.mark.parametrize("has_entry", [True, False])
def test_rejected_top_up_is_a_risk(event, has_entry):
    stolen, bar = event.bars
    event.guest.top_up(stolen.log, 30_00)
    event.guest.sell(bar.log, 5_00)
    event.office.append(Kind.REVOCATION, event.venue.revocation(stolen.device))
    if not has_entry:
        event.late.add(stolen)
    event.decide(Verdict.REJECT)
    assert event.journal().risks[Risk.REJECTED] == 30_00
    assert event.money() == (200_00, 0, 0, 0)


def test_clone_is_a_risk_until_its_reimbursement_is_decided(event):
    copy(event.guest).sell(event.bars[0].log, 8_00)
    event.guest.sell(event.bars[1].log, 8_00)
    event.end()
    assert event.journal().risks[Risk.CLONES] == 8_00
    assert "decide whether to reimburse" in journal_verdict(event.journal())


def test_surplus_is_earned_and_a_later_sale_needs_new_totals(event):
    event.end()
    event.enter(203_00)
    earned, lost, *_ = balance_tables(event.journal()).values()
    assert (earned["Drawer differences: surplus"], lost["Total"]) == (3_00, 0)
    assert "totals" not in journal_verdict(event.journal())
    event.till.order(CASH, BEER)
    assert "enter the cash and card totals again" in journal_verdict(event.journal())


def test_journal_computes_no_expired_account(event, monkeypatch):
    adjust(event.office, Reason.EXPIRY, bytes(16), card=event.guest.card, wristband_minor=-200_00)
    event.end()
    computed = []
    account = WristbandsView.account
    with event.holdings() as holdings:
        read_journal(holdings)  # The ledger loads its views on first use.
        monkeypatch.setattr(WristbandsView, "account", lambda view, card: computed.append(card) or account(view, card))
        assert read_journal(holdings, []).summary.expired_minor == 200_00
    assert event.guest.card not in computed


def test_missing_tap_of_an_expired_wristband_is_still_found(event):
    dead, bar = event.bars
    adjust(event.office, Reason.EXPIRY, bytes(16), card=event.guest.card, wristband_minor=-200_00)
    event.guest.sell(dead.log, 5_00)
    event.guest.sell(bar.log, 1_00)
    event.late.add(dead)
    event.write_off(dead, without=dead.logs)
    event.end()
    assert event.journal().has_unsigned_outcomes


def test_latest_totals_of_a_trusted_manager_count(event):
    def state(role, cash, time_ms):
        device = event.venue.device(f"Other {role.value}", role)
        body = ReceivedTakings(None, time_ms, CashAndCard(cash), CashAndCard(200_00)).encode()
        event.open(device, Lane.CONTROL, []).append(Kind.TAKINGS, body)
        return device

    event.enter(1_00, now_ms=5000)
    event.enter(2_00, now_ms=10)  # The clock was set back.
    state(Role.GATEWAY, 3_00, 9000)
    assert event.money()[0] == 2_00
    restored = state(Role.MANAGER, 4_00, 6000)
    assert event.money()[0] == 4_00
    event.office.append(Kind.REVOCATION, event.venue.revocation(restored))
    assert event.money()[0] == 2_00


@pytest.mark.full
def test_command_enters_and_page_corrects_the_totals(event, tmp_path):
    totals = partial(tapmesh, "adjust", "totals", "--venue", event.home, "--no-mdns", "--card", "80", "--cash")
    assert "cover the whole event" in totals("1", code=2)
    event.lose_replacement()
    event.end()
    event.decide()
    event.sync_office()
    assert "ambiguous" in totals("1,200", code=2)
    assert "a loss of EUR 325.00" in totals("-5", "--dry-run")
    assert "Recorded the totals" in totals("-5")
    assert "already recorded" in totals("-5")
    with running_office(event.home) as browser:
        page = browser.get("/summary")
        assert "Bar A: it never synced" in page.text
        preview = browser.submit(page, "/summary/totals", cash="120", card="80")
        assert "a loss of EUR 200.00" in preview.text
        browser.confirm(preview)
        assert "Result so far EUR -194.00" in browser.get("/summary").text
    tapmesh("settlement", "journal", event.home, "--csv", tmp_path / "journal.csv")
    assert hledger_balances(tmp_path / "journal.csv") == {
        "Cash": 120_00,
        "Card payments": 80_00,
        "Drawer differences": 200_00,
        Figure.OWED_TO_GUESTS: -394_00,
        "Own sales:no VAT stated": -6_00,
    }


@pytest.mark.full
def test_claim_after_expiry_is_unanswered(event, tmp_path):
    event.drawer.count(200_00)
    event.end()
    adjust(event.office, Reason.EXPIRY, bytes(16), card=event.guest.card, wristband_minor=-200_00)
    event.sync_office()
    assert "a guest may have claimed an expired balance" in journal_verdict(event.journal())
    claims = tmp_path / "claims.csv"
    claims.write_text(f"wristband,account holder,iban\n{wristband_number(event.guest.card)},A B,BE68539007547034\n")
    tapmesh("payouts", "import", claims, "--venue", event.home)
    books = json.loads(tapmesh("settlement", "journal", event.home, "--json"))
    assert (books["finished"], books["unanswered_claims"]) == (False, 1)
    with running_office(event.home) as browser:
        assert "pay or reject the unanswered claims: 1" in browser.get("/summary").text
    (event.home / CLAIMS_FILE).write_bytes(b"damaged" * 1000)
    assert json.loads(tapmesh("settlement", "journal", event.home, "--json"))["unanswered_claims"] is None
