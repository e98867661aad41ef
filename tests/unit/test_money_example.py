"""The manual's worked examples about money, and their drawings, have the figures that the product computes."""

import re
from contextlib import closing

import pytest

from gateway.settlement.reports.summary import closing_summary
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.manager_adjustment import GapExtent
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.missing_taps import wristband_source
from mesh.payments.views.wristbands.answers import draft_answer
from mesh.payments.views.wristbands.charges import draft_charge
from mesh.payments.views.wristbands.evidence import make_proof
from mesh.payments.views.wristbands.questions import questions_of
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.payments.views.wristbands.statement import wristband_statement
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.adjustments import fill
from tests.support.histories.clone_case import BARS, TILL, VENUE, ClonedWristband, Replica, uploads
from tests.support.histories.disputes import BROKEN
from tests.support.histories.payouts import PayingOffice
from tests.support.histories.replacement import HOUR_MS
from tests.support.manual_figures import drawing_labels, table_rows


class Example(PayingOffice, ClonedWristband):
    """Keeps the base's office, but starts with empty money logs. `logs` are those that have arrived: not Bar C's."""

    def __init__(self, ledger):
        super().__init__()
        self._ledger = ledger
        self.till, self.bar_a, self.bar_b, self.bar_c = map(LogWriter, (TILL, *BARS))
        self.logs = [self.office, self.till, self.bar_a, self.bar_b]
        self.band, self.new = Wristband(VENUE, 1), Wristband(VENUE, 2)

    def summary(self):
        self._ledger.accept(uploads(self.logs))
        summary = closing_summary(self._ledger)
        assert summary.difference_minor == 0
        return summary

    def balances(self):
        device = self.replica()
        return [device.account(band).balance_minor for band in (self.band, self.new)]

    def offer(self, band):
        payable = self.payable(band)
        return ", ".join(f"`{hold}`" for hold in payable.holds) or amount(payable.amount_minor)

    def sign(self, adjustments):
        for adjustment in adjustments:
            self.office.append(Kind.MANAGER_ADJUSTMENT, adjustment.encode())

    def tap_amounts(self):
        """Return each tap's amount, and the balance that it wrote."""
        entries = (decode_entry(data) for log in self.logs for data in log.entries)
        taps = [decode_tap(entry.body) for entry in entries if entry.kind == Kind.TAP]
        balances = [decode_record(tap.written[:RECORD_BYTES]).balance for tap in taps]
        return {*map(amount, balances), *(amount(tap.amount_minor) for tap in taps)}


@pytest.fixture
def example(tmp_path):
    with closing(SqliteLedger(tmp_path / "ledger", VENUE.root)) as ledger:
        yield Example(ledger)


def amount(minor):
    return f"{minor / 100:.2f}"


def stated_figures(page, heading):
    """Return the columns after a step's number and description."""
    return [row[2:] for row in table_rows(page, heading)]


def drawn_amounts(name):
    return set(re.findall(r"\d+\.\d\d", " ".join(drawing_labels(name))))


def play_whole_event(example):
    """Yield the guest's current wristband after each step."""
    old, new = example.band, example.new
    old.issue(example.till, 5000)
    yield old
    old.sell(example.bar_a, 800)
    yield old
    old.tap(example.bar_a, Operation.DEPOSIT_RETURN, 200)
    yield old
    old.clone().sell(example.bar_b, 1200)
    own = old.sell(example.bar_a, 500)
    yield old
    example.decide(CaseAction.UNBLOCK, own)
    yield old
    missing, cancelled = old.sell(LogWriter(BROKEN), 400), old.sell(example.bar_a, 300)
    yield old
    fill(example.office, [missing], wristband_minor=-400, sales_minor=400, serial=BROKEN.certificate.serial)
    yield old
    known_at_till = old.clone()
    old.sell(example.bar_c, 700)
    example.till.time_ms += HOUR_MS
    new.reissue(example.till, known_at_till, example.payable(old).amount_minor)
    yield new
    example.logs.append(example.bar_c)
    yield new
    source = example.replica().source
    example.sign(draft_charge(source, old.card, source.document()).adjustments)
    yield new
    example.bar_a.abort(cancelled.tap_id, cancelled.written)
    yield new
    example.release(example.pay(new))
    yield new


def test_worked_example_has_the_computed_figures(example):
    computed = []
    for current in play_whole_event(example):
        summary, balances = example.summary(), example.balances()
        totals = map(amount, (summary.sold_minor, summary.lost_minor))
        computed.append([*map(amount, balances), example.offer(current), *totals])
        assert summary.owed_minor == sum(max(0, one) for one in balances)
    assert computed == stated_figures("spec/money.md", "A worked example")
    assert summary.bank_payouts_minor == 2800


def play_guide(example):
    anna, main_bar, forest_bar = example.band, example.bar_a, example.bar_c
    anna.issue(example.till, 5000)
    yield
    anna.sell(main_bar, 600)
    assert drawn_amounts("how-taps.svg") == example.tap_amounts()
    yield

    clone = anna.clone()
    anna.sell(main_bar, 500)
    assert Replica([example.office, forest_bar]).accepts(clone)
    stolen = clone.sell(forest_bar, 1200)
    assert example.replica().accepts(anna)
    yield

    example.logs.append(forest_bar)
    assert not example.replica().accepts(anna) and not example.replica().accepts(clone)
    proof = make_proof(VENUE.root, [(log.entries[0], log.entries[-1]) for log in (main_bar, forest_bar)])
    assert proof.card == anna.card
    assert drawn_amounts("how-clone.svg") == example.tap_amounts()
    yield

    example.reimburse(stolen, 1200)
    example.new.reissue(example.till, anna, example.payable(anna).amount_minor)
    assert example.replica().accepts(example.new)
    yield
    example.new.tap(example.till, Operation.PAYOUT, example.new.balance)
    yield


def test_guide_has_the_computed_figures(example):
    computed = []
    for _ in play_guide(example):
        summary = example.summary()
        computed.append([amount(minor) for minor in (summary.owed_minor, summary.sold_minor, summary.lost_minor)])
    assert computed == stated_figures("guide/how-it-works.md", "Who pays")


def play_double_spend(example):
    guest = example.band
    guest.issue(example.till, 5000)
    clone = guest.clone()
    own = guest.sell(example.bar_a, 1000)
    yield
    clone.sell(example.bar_c, 800)
    clone.sell(example.bar_c, 600)
    clone.sell(example.bar_b, 400)
    yield
    example.decide(CaseAction.UNBLOCK, own)
    yield
    example.logs.append(example.bar_c)
    yield
    clone.sell(example.bar_b, 300)
    yield
    example.decide(CaseAction.UNBLOCK, own)
    yield


def test_double_spend_example_has_the_computed_figures(example):
    computed = []
    for _ in play_double_spend(example):
        summary, device = example.summary(), example.replica()
        account = device.account(example.band)
        reimbursed_minor = sum(credit.amount_minor for credit in account.borne)
        amounts = map(amount, (summary.sold_minor, reimbursed_minor, account.balance_minor))
        computed.append([*amounts, "no" if device.accepts(example.band) else "yes"])
    assert computed == stated_figures("spec/money.md", "Example: a clone's taps arrive late")
    assert drawn_amounts("double-spend.svg") == example.tap_amounts()


def play_replacement(example):
    old, offline_till = example.band, LogWriter(VENUE.device("Offline till", *TILL.certificate.roles))
    old.issue(example.till, 5000)
    known_at_till = old.clone()
    old.sell(example.bar_c, 700)
    old.top_up(offline_till, 2000)
    example.till.time_ms += HOUR_MS
    example.new.reissue(example.till, known_at_till, 5000)
    yield
    example.logs.append(example.bar_c)
    yield
    example.logs.append(offline_till)
    yield
    example.bar_b.time_ms += 2 * HOUR_MS
    old.sell(example.bar_b, 1000)
    yield
    source = example.replica().source
    (question,) = questions_of(source, old.card)
    answer = draft_answer(source, question, question.standard, source.document())
    example.office.append(answer.decision.decision.kind, answer.decision.decision.encode())
    example.sign(answer.charge.adjustments)
    yield


def test_replacement_example_has_the_computed_figures(example):
    computed = []
    for _ in play_replacement(example):
        replaced = assess_replaced(example.replica().views.cards, example.band.card)
        amounts = map(amount, (*example.balances(), replaced.held_back_minor, replaced.undecided_netted_minor))
        computed.append([*amounts, example.offer(example.new), amount(example.summary().lost_minor)])
    assert computed == stated_figures("spec/money.md", "Example: a lost wristband's taps arrive late")
    assert drawn_amounts("replacement.svg") == example.tap_amounts()


def play_missing_taps(example):
    guest, dead_log = example.band, example.bar_b.fork()
    guest.issue(example.till, 5000)
    guest.sell(dead_log, 400)
    guest.sell(dead_log, 800)
    yield
    guest.sell(example.bar_a, 300)
    guest.sell(dead_log, 600)
    yield

    dead = dead_log.device.certificate
    (found,) = TapSearch(example.replica().views, example.read_entry, given_up=[dead]).find()
    draft = found.draft
    assert (found.doubt, draft.gap, draft.serial) == (None, GapExtent(2, 3), dead.serial)
    assert (draft.wristband_minor, draft.sales_minor, draft.top_ups_minor) == (-1200, 1200, 0)
    example.sign([draft])
    yield

    example.logs[example.logs.index(example.bar_b)] = dead_log
    yield


def test_missing_taps_example_has_the_computed_figures(example):
    computed, guest = [], example.band
    for _ in play_missing_taps(example):
        device = example.replica()
        statement = wristband_statement(wristband_source(device.views, example.read_entry), guest.card)
        amounts = map(amount, (guest.balance, device.account(guest).balance_minor, statement.available_minor))
        computed.append([*amounts, example.offer(guest), amount(example.summary().sold_minor)])
    assert computed == stated_figures("spec/adjustments.md", "Example: a reader dies with unsynced sales")
    offline_spent = {"0.00", "12.00"}
    assert drawn_amounts("missing-taps.svg") == example.tap_amounts() | offline_spent
