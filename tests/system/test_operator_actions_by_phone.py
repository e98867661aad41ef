"""Two zones joined by a phone keep settling after each operator action: real programs, Chromium and PostgreSQL."""

import json
import shutil

import pytest

from mesh.payments.service.program import ACCESS_POINT
from tests.support.couriers.phones import IS_SETTLED, LEDGER, open_bar, phone, present, until_headline
from tests.support.network.lan import INTERFACE
from tests.support.processes.commands import GATEWAY, SETTLEMENT, TAPMESH
from tests.support.processes.deployment import enrol, ledger_report, load_bootstrap_bundle
from tests.support.processes.programs import eventually, run, run_ok
from tests.support.processes.readers import clone, enrol_bar, make_venue, open_all
from tests.support.settlement.postgres import postgres
from tests.support.wording import Courier

__all__ = ["phone"]


def is_acknowledged(bar):
    logs = json.loads(run(TAPMESH, "status", bar.directory, "--json").stdout)["own"]["logs"]
    return all(log["receipt_seq"] == log["head_seq"] for log in logs if log["lane"] == "MONEY")


class Festival:
    """The main zone has a bar, the gateway and the ledger. The far zone has one bar. A till is stolen."""

    def __init__(self, lan, programs, directory, phone, database):
        self.programs, self.directory, self.phone, self.database = programs, directory, phone, database
        self.venue = make_venue(directory / "venue", "Riverside")
        self.stolen, self.near, self.far = (
            enrol_bar(self.venue, lan.host(name, zone), directory, programs)
            for name, zone in (("stolen till", "outside"), ("main bar", "main"), ("far bar", "far"))
        )
        for name in ("gateway", "settlement"):
            enrol(self.venue, name, name)
        self.gate = lan.host("gate", "main")
        self.gate.namespace.ip(f"address add {ACCESS_POINT[0]}/24 dev {INTERFACE}")
        self.start_ledger()
        upstreams = ("--upstream", f"https://{LEDGER}", "--upstream", database.address())
        options = ("--dir", directory / "gateway", *upstreams, "--json", "--until-eof", "--phones")
        programs.enter_context(self.gate.program(GATEWAY, "run", *options)).until("phones")
        open_all([self.near, self.stolen])
        open_bar(self.far)
        phone.walk("main")
        self.page = phone.open()
        self.sales = {}

    def start_ledger(self):
        options = ("--dir", self.directory / "settlement", "--listen", LEDGER, "--json")
        self.ledger = self.programs.enter_context(self.gate.program(SETTLEMENT, "run", *options))
        self.ledger.until("ready")

    def restore_ledger(self, backup):
        self.ledger.kill()
        for path in (self.directory / "settlement").glob("settlement.db*"):
            path.unlink()
        shutil.copy(backup, self.directory / "settlement" / "settlement.db")
        self.start_ledger()

    def visit(self, zone):
        self.phone.walk(zone)
        self.page.until(f"here?.forwards === {json.dumps(zone == 'main')}")
        self.finish_exchange()

    def finish_exchange(self):
        """Wait until the device and the phone have nothing left for each other."""
        ask = "fetch('/carry', { method: 'POST', body: JSON.stringify({ phone, names: [...carried.keys()] }) })"
        eventually(lambda: self.page.run(f"{ask}.then(r => r.json()).then(p => !p.want.length && !p.take.length)"))

    def sell(self, bar, wristband, *before):
        amount = 101 + len(self.sales)
        outcome = present(bar, wristband, *before, f"sale {amount / 100:.2f}")
        assert outcome["event"] == "green", outcome
        self.sales[outcome["tap_id"]] = amount

    def check(self, step):
        """Sell in both zones, and follow the sales to the ledger and the backend, and the acknowledgements back."""
        original = self.directory / f"{step}-original"
        assert present(self.near, original, "topup 20.00")["event"] == "green"
        copy = clone(original, self.directory / f"{step}-clone")
        self.sell(self.near, original)
        eventually(lambda: is_acknowledged(self.near))
        self.visit("main")
        self.visit("far")  # The first visit since the operator's action.
        declined = present(self.far, copy, "sale 5.00")
        assert (declined["event"], declined.get("reason")) == ("red", "older_state"), step

        self.sell(self.far, original)
        until_headline(self.page, f"{Courier.GO_TO} gateway")
        self.finish_exchange()
        self.page.picture(self.directory / f"{step}-carrying.png")
        assert not is_acknowledged(self.far)
        self.visit("main")
        self.page.until(IS_SETTLED)
        until_headline(self.page, f"{Courier.GO_TO} far bar")
        self.finish_exchange()
        self.visit("far")
        assert is_acknowledged(self.far), step
        until_headline(self.page, Courier.ARRIVED)
        self.page.picture(self.directory / f"{step}-arrived.png")

        books = ledger_report(self.directory / "settlement")
        assert (books["sales_minor"], books["balanced"]) == (sum(self.sales.values()), True), step
        taps = len(self.near.paid | self.far.paid)
        eventually(lambda: self.database.count_taps() >= taps)
        assert self.database.count_taps() == books["taps"] == taps, step
        rows = self.database.execute("SELECT amount FROM tapmesh_tap WHERE account = 'sales' ORDER BY amount")
        assert [amount for (amount,) in rows] == list(self.sales.values()), step


@pytest.mark.full
@pytest.mark.proves("C6")
@pytest.mark.proves("C7")
def test_sales_settle_once_and_clones_are_declined_after_each_action(place, programs, tmp_path, phone, require_program):
    with postgres(require_program) as database, database.replica() as replica:
        festival = Festival(place, programs, tmp_path, phone, database)

        run_ok(TAPMESH, "venue", "revoke", "stolen till", "--venue", festival.venue, "--out", tmp_path / "revocation")
        load_bootstrap_bundle(festival.venue, festival.near.directory)
        festival.check("revoked")
        assert present(festival.stolen, tmp_path / "forged", "topup 50.00")["event"] == "green"
        festival.stolen.kill()
        declined = present(festival.far, tmp_path / "forged", "sale 5.00")
        assert (declined["event"], declined.get("reason")) == ("red", "unvouched")
        run_ok(TAPMESH, "settlement", "backup", tmp_path / "backup.db", "--dir", tmp_path / "settlement")
        replica.lag()  # The backup and the replica lack every sale from here on.

        for _ in range(2):
            run_ok(TAPMESH, "venue", "rotate-bundle-key", "--venue", festival.venue)
        load_bootstrap_bundle(festival.venue, festival.near.directory)
        festival.check("rotated")
        assert festival.page.run("[...carried.values()].filter(piece => piece.urgent).length") == 3

        festival.restore_ledger(tmp_path / "backup.db")
        festival.check("restored")

        replica.fail_over()
        festival.check("failed-over")
