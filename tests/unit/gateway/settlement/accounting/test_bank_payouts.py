"""Bank payouts in the ledger, the closing summary, the export of balances and the archive."""

import json
from contextlib import closing

import apsw
import pytest

from gateway.backends.local_ledger import open_local_ledger
from gateway.settlement.accounting.authorisation import CheckDecision, decide_check, decide_reissue
from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.rebuild import PAYOUT_GENERATION
from gateway.settlement.reports.summary import closing_summary
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.core.kinds import Kind, Lane, Operation
from mesh.core.log_flags import LogFlag
from mesh.errors import LocalError
from mesh.payments.entries.bank_payout import BankPayout, PayoutMethod, ReversalReason
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_BANK_PAYOUTS, RULES_DECISIONS
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.views.wristbands.losses import LossReason
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.witnesses import WristbandSource
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.clone_case import VENUE, uploads
from tests.support.histories.payouts import PayoutScene
from tests.support.night.closing import ClosingNight, tapmesh
from tests.support.rules import RULES_GUEST_ACCOUNTS
from tests.support.settlement.auditor import AUDITOR
from tests.support.wording import Figure


def test_late_taps_are_posted_after_a_restart(tmp_path):
    scene = PayoutScene()
    scene.release(payout := scene.pay(scene.guest))

    def post():
        with closing(SqliteLedger(tmp_path / DATABASE_FILE, VENUE.root)) as ledger:
            ledger.accept(uploads(scene.logs))
            summary, losses = closing_summary(ledger), [loss.reason for loss in ledger.reports.losses()]
            assert summary.difference_minor == 0
            return ledger.reports.wristband_balances().get(scene.guest.card, 0), summary.bank_payouts_minor, losses

    assert post() == (0, 8000, [])
    scene.guest.sell(scene.bar_c, 700)
    assert post() == (-700, 8000, [LossReason.PAID_OUT])
    scene.guest.top_up(scene.till, 1000)
    assert post() == (300, 8000, [])
    scene.reverse(payout, ReversalReason.RETURNED)
    assert post() == (8300, 0, [])
    scene.release(again := scene.pay(scene.guest))
    scene.correct_payout(payout, 1)
    assert post() == (-8000, 16300, [LossReason.PAID_OUT_TWICE])
    scene.reverse(again, ReversalReason.WITHDRAWN)
    assert post() == (300, 8000, [])


@pytest.mark.parametrize(("rules", "expected"), [(RULES_ADJUSTMENTS, (7300, 8000)), (RULES_GUEST_ACCOUNTS, (0, 700))])
def test_summary_lists_the_unspent_part_of_a_reissue_after_a_payout(tmp_path, rules, expected):
    scene = PayoutScene(rules=rules)
    scene.release(scene.pay(scene.guest))
    with closing(SqliteLedger(tmp_path / DATABASE_FILE, VENUE.root)) as ledger:
        ledger.accept(uploads(scene.logs))
        assert closing_summary(ledger).paid_before_reissue_minor == 0
        (replacement := Wristband(VENUE, 3)).reissue(scene.till, scene.guest, 8000)
        replacement.sell(scene.bar_c, 700)
        ledger.accept(uploads(scene.logs))
        summary = closing_summary(ledger)
    assert (summary.paid_before_reissue_minor, summary.lost_minor, summary.difference_minor) == (*expected, 0)


def test_payouts_are_posted_when_the_rules_are_raised_and_until_their_manager_is_revoked(tmp_path):
    scene, posted = PayoutScene(rules=RULES_DECISIONS), []
    steps = (
        lambda: scene.pay(scene.guest, by=scene.deputy),
        lambda: scene.edit(rules=RULES_BANK_PAYOUTS),
        lambda: scene.revoke_deputy(0),
    )
    with closing(SqliteLedger(tmp_path / DATABASE_FILE, VENUE.root)) as ledger:
        for step in steps:
            step()
            ledger.accept(uploads(scene.logs))
            summary = closing_summary(ledger)
            posted.append((summary.bank_payouts_minor, summary.in_doubt_minor))
    assert posted == [(0, 0), (8000, 0), (0, 8000)]


def test_payouts_that_an_earlier_version_only_stored_are_posted_by_the_rebuild(tmp_path):
    scene, path = PayoutScene(rules=RULES_BANK_PAYOUTS), tmp_path / DATABASE_FILE
    scene.pay(scene.guest)
    with closing(open_local_ledger(path, VENUE.root)) as earlier:  # It ignores payouts too.
        earlier.accept(uploads(scene.logs))
        assert earlier.totals().accounts[Account.BANK_PAYOUTS] == 0
    with closing(apsw.Connection(str(path))) as database:
        database.execute("UPDATE rules SET number = ?", (PAYOUT_GENERATION - 1,))
    with closing(SqliteLedger(path, VENUE.root, read_only=True)) as ledger:
        assert scene.guest.card not in ledger.reports.wristband_balances()
        with pytest.raises(LocalError, match="not available"):
            closing_summary(ledger)
    with closing(SqliteLedger(path, VENUE.root)) as ledger:
        assert closing_summary(ledger).bank_payouts_minor == 8000


def test_a_ledger_of_the_previous_version_without_payouts_needs_no_rebuild(tmp_path):
    scene, path, progress = PayoutScene(rules=RULES_BANK_PAYOUTS), tmp_path / DATABASE_FILE, []
    with closing(SqliteLedger(path, VENUE.root)) as ledger:
        ledger.accept(uploads(scene.logs))
    with closing(apsw.Connection(str(path))) as database:
        database.execute("UPDATE rules SET number = ?", (PAYOUT_GENERATION - 1,))
    scene.pay(scene.guest)
    for _ in range(2):
        with closing(SqliteLedger(path, VENUE.root, progress=progress.append)) as ledger:
            ledger.accept(uploads(scene.logs))
            assert (closing_summary(ledger).bank_payouts_minor, progress) == (8000, [])


def test_online_checks_approve_nothing_that_was_or_may_have_been_paid_out():
    scene, nothing = PayoutScene(), CheckDecision(CheckVerdict.ALLOWED, 0)
    scene.pay(scene.guest, by=scene.deputy)
    cards, card = scene.replica().views.cards, scene.guest.card
    record = record_hash(scene.guest.sealed[:RECORD_BYTES])
    assert decide_check(record, 8000, cards.account(card), has_gaps=True) == nothing
    assert decide_reissue(WristbandSource(cards, scene.replica().views.devices), card, 0) == nothing
    outdated = decide_check(record, 8000, cards.account(card), has_gaps=True, refusal=CheckVerdict.SPENT)
    assert outdated == CheckDecision(CheckVerdict.SPENT), "ALLOWED with nothing would grant a credit"
    scene.revoke_deputy(0)
    views = scene.replica().views
    assert decide_reissue(WristbandSource(views.cards, views.devices), card, 0) == nothing


@pytest.fixture
def ended(tmp_path):
    """Guests paid in EUR 100.00 and bought for 19.00. The event has ended, and the ledger has acknowledged it."""
    night = ClosingNight(tmp_path)
    night.donor, cashed, night.unclaimed = (Wristband(night.venue, number) for number in (2, 3, 4))
    for band, amount_minor in ((night.donor, 500), (cashed, 2000), (night.unclaimed, 2500)):
        band.issue(night.till, amount_minor)
    cashed.tap(night.till, Operation.PAYOUT, 2000)
    night.band.sell(night.bar, 400)
    night.close(night.till, night.bar)
    night.office.append(Kind.NIGHT_MARK, NightMark(NightEvent.EVENT_ENDED, 1).encode())
    night.logs.append(LogWriter(night.gate, Lane.CONTROL, number=99, flags=LogFlag.ACKNOWLEDGES_DECISIONS))
    night.acknowledge()
    return night


def pay_out(night):
    """Pay EUR 35.00 although only 31.00 are left, as if the last sale had been late, and donate 5.00."""
    log = night.open(night.office.device, Lane.CONTROL)
    for band, amount, method in ((night.band, 3500, PayoutMethod.TRANSFER), (night.donor, 500, PayoutMethod.DONATION)):
        log.append(Kind.BANK_PAYOUT, BankPayout(bytes(16), bytes(16), band.card, amount, method, bytes(32)).encode())


def test_the_summary_and_the_export_of_balances(ended, tmp_path):
    pay_out(ended)
    ledger = ended.upload()
    assert tapmesh("settlement", "summary", "--dir", ledger).splitlines()[:17] == [
        "Closing summary for Field, whole event, amounts in EUR",
        "",
        "Paid in by guests",
        "    Top-ups in cash                 100.00",
        "  + Top-ups by card                   0.00",
        "  = Paid in                         100.00",
        "",
        "Where it went",
        "    Wristband sales less refunds     19.00",
        "  + Paid out in cash                 20.00",
        "  + Paid out by bank transfer        35.00",
        "  + Donated                           5.00",
        "  + Owed to guests                   25.00",
        "  - Lost, including reimbursements    4.00",
        "  = Accounted for                   100.00",
        "  The totals agree.",
        "",
    ]
    fields = json.loads(tapmesh("settlement", "summary", "--dir", ledger, "--json"))
    assert (fields["paid_in_minor"], fields["pending_minor"], fields["provisional"]) == (10000, 4000, False)
    assert "- Bank payouts" in tapmesh("settlement", "show", "--dir", ledger)
    assert "bank payout  EUR 35.00  pending" in tapmesh(
        "cases", "history", wristband_number(ended.band.card), "--dir", ledger
    )
    tapmesh("settlement", "takings", ledger, "--wristbands", tmp_path / "balances.csv")
    assert (tmp_path / "balances.csv").read_text("utf-8-sig").splitlines() == [
        "wristband,left,overdrawn",
        f"{wristband_number(ended.unclaimed.card)},25.00,0.00",
        f"{wristband_number(ended.band.card)},0.00,4.00",
    ]


def test_the_summary_sets_apart_a_thiefs_top_ups_and_taps_that_are_not_synced(tmp_path):
    night = ClosingNight(tmp_path)
    lost = night.open(night.bar.device)
    night.band.sell(lost, 400)
    night.band.sell(night.bar, 100)
    cutoff, invented = (night.till, night.till.head_seq), Wristband(night.venue, 2)
    invented.issue(night.till, 9000)
    invented.tap(night.till, Operation.REFUND, 700)
    night.office.append(Kind.REVOCATION, night.venue.revocation(night.till.device, cutoff))
    printed = " ".join(tapmesh("settlement", "summary", "--dir", night.upload(without=[lost])).split())
    assert "- Top-ups after a revoked till's cutoff 90.00 = Paid in 50.00" in printed
    assert "+ In suspense 7.00 = Accounted for 50.00 Some money is not attributed" in printed
    assert "+ Sales not synced 4.00" in printed and f"+ {Figure.OWED_TO_GUESTS} 30.00" in printed


def test_payouts_reopen_no_night_and_can_be_archived_and_audited(ended, tmp_path, capsys):
    pay_out(ended)
    gateway, archive = ended.replica(), tmp_path / "final.zip"
    assert "Signed bank payouts" in tapmesh("night", "--dir", gateway)
    tapmesh("night", "close", gateway, "--out", tmp_path / "night-1.zip")
    tapmesh("night", "close", gateway, "--out", archive)
    report = ended.verify(archive)["report"]
    assert (report["night"], report["is_complete"], report["money"]["on_wristbands_minor"]) == (1, True, 2500)
    totals = report["totals"]
    assert (totals["bank_payouts_minor"], totals["donations_minor"], totals["lost_minor"]) == (3500, 500, 400)
    assert AUDITOR.main(str(ended.root), [str(archive)], RULES_BANK_PAYOUTS) == 0
    accounts = json.loads(capsys.readouterr().out)["accounts"]
    assert (accounts["bank_payouts"], accounts["donations"], accounts["loss"]) == (-3500, -500, 400)


def test_sale_of_a_revoked_bar_is_listed_as_not_synced_after_the_wristband_was_replaced(tmp_path):
    night = ClosingNight(tmp_path)
    night.office.append(Kind.REVOCATION, night.venue.revocation(night.bar.device, (night.bar, night.bar.head_seq)))
    night.band.sell(lost := night.open(night.bar.device), 320)
    Wristband(night.venue, 2).reissue(night.till, night.band, 3180)
    ledger = night.upload(without=[lost])
    assert json.loads(tapmesh("settlement", "summary", "--dir", ledger, "--json"))["unsynced_debits_minor"] == 320
    assert "Taps not synced" in tapmesh("settlement", "show", "--dir", ledger)
    report = " ".join(tapmesh("night", "--dir", night.replica(without=[lost]), code=6).split())
    assert "at least EUR 3.20 in unposted taps of Bar F" in report and "tapmesh night finish" in report
