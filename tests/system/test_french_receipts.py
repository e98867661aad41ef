"""French receipts with real programs: copies, seller details, VAT on typed amounts, and a replaced register."""

import json
from contextlib import ExitStack

import pytest

from tests.support.hardware.network_printer import NetworkPrinter
from tests.support.processes.commands import CATALOGUE, TAPMESH, VENUE
from tests.support.processes.deployment import (
    Reader,
    create_office,
    enrol,
    peer_option,
    publish_list,
)
from tests.support.processes.programs import eventually, run, run_ok

SELLER = (
    *("--seller-name", "Riverside SAS", "--seller-address", "1 rue du Port, 75012 Paris"),
    *("--siret", "123 456 782 00010", "--vat-number", "FR11123456782"),
)
pytestmark = pytest.mark.full


class Printer(NetworkPrinter):
    def print(self, register, command):
        """Return the printed receipt, passing over drawer pulses and Z reports."""
        register.request(command, "receipt")
        return self.paper("f. ")  # "Ref." in English and "Réf." in French.


def sell(register, amount):
    register.request(f"sale {amount}", "amber")
    register.request("cash", "paid")


def test_copy_after_the_close_and_totals_of_a_replaced_register(tmp_path):
    office = create_office(tmp_path / "event")
    run_ok(VENUE, "edit", "--venue", office, "--fiscal", "fr")
    publish_list(office, CATALOGUE, "product;price;vat\nBar;1;20\n")
    with ExitStack() as stack:
        old, printer = Reader(enrol(office, "Bar A", "reader"), stack), Printer(stack)
        assert "--siret" in old.start(printer.option, nfc=False).until("note")["text"]
        old.program.kill()  # After a crash, the next log begins with the genesis that the warm-up signed.
        old.start(printer.option, nfc=False)
        old.request("float 0", "drawer")
        sell(old, 12)
        original = printer.print(old, "print")
        assert "TVA 20% sur 10,00 HT" in original and "DUPLICATA" not in original
        assert old.request("count 12", "report")["rates"] == [{"rate": 2000, "gross_minor": 1200, "net_minor": 1000}]
        old.request("close", "closed")
        assert "DUPLICATA 1" in printer.print(old, "print 1")
        old.program.kill()
        old.start(printer.option, nfc=False)
        assert "DUPLICATA 2" in printer.print(old, "print 1")
        night = json.loads(run(TAPMESH, "night", old.directory, "--json").stdout)
        assert (night["night"], night["is_complete"], night["devices"][0]["state"]) == (1, True, "closed")

        run_ok(VENUE, "retire", "Bar A", "--venue", office)
        new = Reader(enrol(office, "Bar A", "reader", directory=tmp_path / "new"), stack)
        new.start(nfc=False)
        new.request("float 0", "drawer")
        sell(new, 5)
        assert new.request("count 5", "report")["total_minor"] == 500
        old.program.kill()
        old.start(peer_option(new.program), nfc=False)
        eventually(lambda: new.request("report", "report")["total_minor"] == 1700)
        new.request("float 5", "drawer")
        sell(new, 1)
        assert new.request("count 6", "report")["carried"] == {"total_minor": 1200, "absolute_minor": 1200}
        assert " Closing 18.00 18.00 " in " ".join(run_ok(TAPMESH, "report", new.directory, "--z", "2").split())


def test_register_prints_a_foreign_vat_number(tmp_path):
    office = create_office(tmp_path / "office")
    run_ok(VENUE, "edit", "--venue", office, "--vat-number", "che-107.787.577 mwst")
    with ExitStack() as stack:
        bar, printer = Reader(enrol(office, "Bar A", "reader"), stack), Printer(stack)
        bar.start(printer.option, nfc=False)
        bar.request("float 0", "drawer")
        sell(bar, 3)
        bar.request("print", "receipt")
        assert "VAT number CHE-107.787.577 MWST" in printer.paper("TOTAL")
