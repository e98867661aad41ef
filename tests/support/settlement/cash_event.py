"""An event with a cash drawer and a treasurer. Its till has first taken 200.00 in cash."""

from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind, Lane, Operation
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.payments.entries.end import EndBody, UnfinishedTap
from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.entries.takings import CashAndCard
from mesh.payments.service.night import open_holdings
from mesh.payments.views.adjusting.unposted import Verdict
from mesh.shell.storage.store import REPLICA_FILE
from tests.support.devices.replicas import store_logs
from tests.support.factory import Wristband
from tests.support.register.money_log import RegisterLog
from tests.support.settlement.trader_event import CASH, TraderEvent


class CashEvent(TraderEvent):
    def __init__(self, directory, **settings):
        super().__init__(directory, **settings)
        self.drawer = RegisterLog(self.venue)
        self.drawer.log = self.till.log

    def holdings(self):
        self.upload()
        return open_holdings(self.ledger)

    def journal(self):
        with self.holdings() as holdings:
            return read_journal(holdings)

    def money(self):
        """Return the cash, the card payments, the unverified money and the shortage."""
        balances = self.journal().balances()
        return tuple(balances[name] for name in (Account.CASH, Account.CARDS, Account.UNVERIFIED, Account.DRAWERS))

    def enter(self, cash, card=0, now_ms=1000):
        with self.holdings() as holdings:
            recorded = read_journal(holdings).totals.recorded
            takings = holdings.views.takings.draft(None, CashAndCard(cash, card), recorded, now_ms)
        self.office.append(Kind.TAKINGS, takings.encode())

    def decide(self, verdict=Verdict.ACCEPT):
        with self.holdings() as holdings:
            for entry in plan_missing_taps(holdings, verdict=verdict).entries:
                self.office.append(*entry)

    def end(self):
        for bar in (self.till, *self.bars):
            if bar not in self.late:
                bar.close()
        self.mark(NightEvent.EVENT_ENDED, 1)

    def end_with_torn_top_up(self, counted):
        self.drawer.count(counted)
        torn = UnfinishedTap(bytes(16), Operation.TOP_UP, 20_00, self.guest.card)
        self.till.open_log(Lane.CONTROL).append(Kind.END, EndBody(None, (torn,)).encode())
        self.end()
        self.decide()

    def keep(self, amount=20_00, rounding=0, method=CASH, tap_id=bytes(16)):
        torn = UnfinishedTap(tap_id, Operation.TOP_UP, amount, self.guest.card)
        self.till.log.append(Kind.KEPT_TOP_UP, KeptTopUp(torn, method, rounding).encode())

    def lose_replacement(self):
        dead, bar = self.bars
        new = Wristband(self.venue, 2)
        new.reissue(dead.log, self.guest, 200_00)
        new.sell(bar.log, 6_00)
        self.late.add(dead)
        self.write_off(dead, without=dead.logs)

    def sync_office(self):
        (self.home / "manager" / REPLICA_FILE).unlink()
        lost = [log for bar in self.late for log in bar.logs]
        store_logs(self.home / "manager", *(log for log in self.logs if log not in lost))
