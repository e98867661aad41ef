"""The worked example of docs/spec/money.md has the figures that devices and the ledger compute."""

import re
from contextlib import closing

from gateway.settlement.reports.summary import closing_summary
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.views.wristbands.charges import draft_charge
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.adjustments import fill
from tests.support.histories.clone_case import BARS, TILL, VENUE, ClonedWristband, uploads
from tests.support.histories.disputes import BROKEN
from tests.support.histories.payouts import PayingOffice
from tests.support.histories.replacement import HOUR_MS
from tests.support.paths import TREE


class Example(PayingOffice, ClonedWristband):
    """Keeps the base's office, but starts with empty money logs. Bar C is offline."""

    def __init__(self):
        super().__init__()
        self.till, self.bar_a, self.bar_b, self.bar_c = map(LogWriter, (TILL, *BARS))
        self.logs = [self.office, self.till, self.bar_a, self.bar_b]
        self.old, self.new = Wristband(VENUE, 1), Wristband(VENUE, 2)

    def play(self):
        """Yield the guest's current wristband after each step."""
        old, new = self.old, self.new
        old.issue(self.till, 5000)
        yield old
        old.sell(self.bar_a, 800)
        yield old
        old.tap(self.bar_a, Operation.DEPOSIT_RETURN, 200)
        yield old
        old.clone().sell(self.bar_b, 1200)
        own = old.sell(self.bar_a, 500)
        yield old
        self.decide(CaseAction.UNBLOCK, own)
        yield old
        missing, cancelled = old.sell(LogWriter(BROKEN), 400), old.sell(self.bar_a, 300)
        yield old
        fill(self.office, [missing], wristband_minor=-400, sales_minor=400, serial=BROKEN.certificate.serial)
        yield old
        known_at_till = old.clone()
        old.sell(self.bar_c, 700)
        self.till.time_ms += HOUR_MS
        new.reissue(self.till, known_at_till, self.payable(old).amount_minor)
        yield new
        self.logs.append(self.bar_c)
        yield new
        source = self.replica().source
        for adjustment in draft_charge(source, old.card, source.document()).adjustments:
            self.office.append(Kind.MANAGER_ADJUSTMENT, adjustment.encode())
        yield new
        self.bar_a.abort(cancelled.tap_id, cancelled.written)
        yield new
        self.release(self.pay(new))
        yield new


def amount(minor):
    return f"{minor / 100:.2f}"


def test_worked_example_has_the_computed_figures(tmp_path):
    example, computed = Example(), []
    with closing(SqliteLedger(tmp_path / "ledger", VENUE.root)) as ledger:
        for current in example.play():
            ledger.accept(uploads(example.logs))
            summary, payable, device = closing_summary(ledger), example.payable(current), example.replica()
            balances = [device.account(band).balance_minor for band in (example.old, example.new)]
            offer = ", ".join(f"`{hold}`" for hold in payable.holds) or amount(payable.amount_minor)
            computed.append([*map(amount, balances), offer, amount(summary.sold_minor), amount(summary.lost_minor)])
            assert (summary.owed_minor, summary.difference_minor) == (sum(max(0, one) for one in balances), 0)
    rows = re.findall(r"^\| \d+ \| [^|]+ \| (.+) \|$", (TREE / "docs/spec/money.md").read_text("utf-8"), re.MULTILINE)
    assert computed == [row.split(" | ") for row in rows]
    assert summary.bank_payouts_minor == 2800
