"""An event with a bar whose entries do not reach the office."""

import json

from mesh.core.kinds import Kind
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.service.night import open_holdings
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.storage.store import REPLICA_FILE
from tests.support.devices.replicas import store_logs
from tests.support.guest_page import IBAN
from tests.support.night.closing import tapmesh
from tests.support.processes.programs import unwrap
from tests.support.settlement.trader_event import TraderEvent


class Mishap(TraderEvent):
    """Tacos has Bar A, whose entries do not arrive. The guest has EUR 200.00."""

    def __init__(self, directory, rules=RULES_LATEST):
        super().__init__(directory, rules=rules)
        self.dead, self.other = self.bars
        self.late.add(self.dead)
        self.number = wristband_number(self.guest.card)
        self.run("assign", "Tacos", "Bar A")

    def sell_unseen(self, amount_minor, band=None):
        """Sell at Bar A. A sale of 1.00 at the till then logs its record."""
        tap = (band or self.guest).sell(self.dead.log, amount_minor)
        (band or self.guest).sell(self.till.log, 100)
        return tap

    def deliver(self):
        for path in [*self.home.glob(f"manager/{REPLICA_FILE}*"), *self.home.glob("manager/checkpoint*")]:
            path.unlink()
        store_logs(self.home / "manager", *(log for log in self.logs if all(log not in bar.logs for bar in self.late)))

    def command(self, *words, code=0):
        self.deliver()
        return unwrap(tapmesh(*words, "--venue", self.home, "--no-mdns", "--interface=127.0.0.1", code=code))

    def listed(self):
        return json.loads(tapmesh("adjust", "list", "--venue", self.home, "--json"))["adjustments"]

    def books(self):
        """Return the ledger's debt to guests, its suspense, and what Tacos is due."""
        due = self.due()["Tacos"]
        accounts = json.loads(tapmesh("settlement", "show", "--dir", self.ledger, "--json"))["accounts"]
        return -accounts["card_liability"], accounts["suspense"], due

    def balance(self):
        with open_holdings(self.home / "manager") as holdings:
            return holdings.views.cards.account(self.guest.card).balance_minor

    def claim(self):
        (self.directory / "claims.csv").write_text(f"wristband,name,iban\n{self.number},Ann,{IBAN}", "utf-8")
        tapmesh("payouts", "import", self.directory / "claims.csv", "--venue", self.home)

    def revoke_bar_a(self):
        self.office.append(Kind.REVOCATION, self.venue.revocation(self.dead.device))
