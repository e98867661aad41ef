"""Refunds with the real programs: in the guest's and the organiser's browsers, and by the manual's commands."""

import json
import random
import re
import shlex
import shutil

import pytest

from mesh.shell.net.network import Endpoint
from reader.chips.image import blank_image, save_image
from reader.chips.timing import Chip
from tests.support.bank_statements import single, statement
from tests.support.browser.chromium import Chromium
from tests.support.browser.forms import Visitor
from tests.support.browser.office import NIGHT_REPORT
from tests.support.office import running_office
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import HOST
from tests.support.processes.manual import plain_commands, read_sections
from tests.support.processes.payouts import PAYOUTS, Festival, PageVisitor, audit, execute, tap
from tests.support.processes.programs import eventually, run_ok
from tests.support.supplier import random_code, supplier_list
from tests.support.wording import ClaimStatus

CHAPTER = "guide/paying-guests.md"
COMMAND_SECTIONS = (
    "Collect claims by command",
    "Sign and export by command",
    "Record the bank's results by command",
    "Load a run after a restore",
    "Erase claims by command",
)

pytestmark = pytest.mark.full
CLOSED, BRITISH, GERMAN = "NL91ABNA0417164300", "GB29NWBK60161331926819", "DE89370400440532013000"


def end_event(festival):
    festival.close(festival.till)
    festival.at_office("night", "write-off", "Bar")
    festival.wait_until_complete()
    festival.at_office("night", "end-event")


class Office(Visitor):
    def act(self, action, preview, result, **fields):
        self.do(f"location.href = '{'/devices/codes' if action.startswith('codes') else '/payouts'}'")
        self.sees("Imported codes" if action.startswith("codes") else "Collect claims")
        self.submit(f"/payouts/{action}", **fields)
        if preview:
            self.sees(preview)
            self.submit("/confirm")
        self.sees(result)

    def pay(self, festival):
        """Sign and export a run, and return the file that the bank gets."""
        before = set(festival.office.rglob("*.xml"))
        self.act("run", "Pay EUR 15.50", "Signed run", max_transfers="500")
        self.act("export", "", "Submit each file", ledger=festival.ledger_option.partition("=")[2])
        (file,) = set(festival.office.rglob("*.xml")) - before
        return file


class Phone(Visitor):
    def claim(self, account, **more):
        self.click("#claim button", name="Jörg Müßig", account=account, **more)
        self.sees("Check your details")
        self.click("[value=confirm]")
        self.sees(ClaimStatus.RECEIVED)

    def reload_until(self, text):
        def is_shown():
            self.do("location.reload()")
            self.sees("Transactions")
            return text in self.page.run("document.body.innerText")

        eventually(is_shown)


def trade(festival):
    """Return the number and the printed code of a wristband with 15.50, one of the supplier's fifty."""
    rng = random.Random(1)
    images = [blank_image(rng.randbytes(8), Chip.NTAG213) for _ in range(50)]
    codes = {image.uid: random_code(rng) for image in images}
    (festival.directory / "supplier.csv").write_bytes(supplier_list(codes))
    save_image(festival.directory / "band", images[7])
    festival.till.start(festival.peer)
    number = tap(festival.till, "topup 20.00", "band")
    tap(festival.till, "sale 4.50", "band")
    return number, codes[images[7].uid]


def test_guest_with_only_a_printed_code_is_paid_after_a_rejected_file_and_a_return(tmp_path, stack, require_program):
    festival = Festival(tmp_path, stack)
    festival.open_page(stack)
    number, code = trade(festival)
    end_event(festival)
    peer = Endpoint(HOST, int(festival.peer.rpartition(":")[2]))
    client = stack.enter_context(running_office(festival.office, [peer]))
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile", "--accept-lang=en"))
    office = Office(browser.open(f"{client.origin}/#{client.token}"))
    office.sees_element(NIGHT_REPORT)

    office.act("codes", "50 new codes", "The guest page has them", list=tmp_path / "supplier.csv")
    office.act("codes/check", "", "right for this sample", code=code, number=number)
    phone = Phone(browser.open(f"http://{HOST}:{festival.page_port}/", 390, 844))
    phone.sees("printed on your wristband")
    phone.click("#printed button", **{"printed-code": code.lower()})
    phone.sees("15.50")
    phone.claim(CLOSED, email="joerg@example.org")
    office.act("payer", "", "Stored the account", name="Riverside e.V.", iban=GERMAN)
    rejected = office.pay(festival)
    phone.reload_until(ClaimStatus.SENT)
    office.act("rejected", "Transfers in this file: 1, EUR 15.50", "Their claims stay in force", file=rejected.name)
    assert f"Download {rejected.name}" not in office.page.run("document.body.innerText")
    phone.reload_until(ClaimStatus.RECEIVED)

    (bank := tmp_path / "bank").mkdir()
    shutil.copy(office.pay(festival), bank)
    (bounced,) = execute(bank)
    (tmp_path / "statement.csv").write_text(
        f"Buchungstag;End-to-End-Referenz;Betrag\n1.8.2031;{bounced};15,50", "cp1252"
    )
    office.act("returned", "Returned transfers: 1, EUR 15.50", "can claim again", list=tmp_path / "statement.csv")
    assert b"joerg@example.org" in client.submit(client.get("/payouts"), "/payouts/contacts").body
    phone.reload_until("Transfer returned")
    phone.claim(BRITISH, bic="NWBKGB2L")
    office.act("payer", "", "Stored the account", street="Uferweg", postcode="10115", town="Berlin", country="DE")
    shutil.copy(office.pay(festival), bank)
    phone.reload_until(ClaimStatus.SENT)

    assert [transfer for key, transfer in execute(bank).items() if key != bounced] == [(BRITISH, 15_50)]
    books = audit(festival)
    assert books["accounts"]["bank_payouts"] == -15_50 and not any(books["balances"].values())


class Organiser:
    """Someone who types the manual's commands, with this event's ids in place of its examples."""

    def __init__(self, festival):
        self.festival, self.values = festival, {}
        self.pending = plain_commands(read_sections(CHAPTER, *COMMAND_SECTIONS))

    def type(self, *beginnings):
        """Run the next commands, which must begin like these."""
        for beginning in beginnings:
            line = self.pending.pop(0)
            assert line.startswith(f"tapmesh {beginning}"), line
            words = [self.values.get(word, word) for word in shlex.split(line, comments=True)[1:]]
            if words[1] in {"run", "export", "cancel", "returned", "paid"}:
                words += (*self.festival.options(), self.festival.ledger_option)
            elif words[0] == "payouts":
                words += ("--venue", self.festival.office)
            output = run_ok(TAPMESH, *words)
        return output


def test_commands_of_the_manual_pay_every_guest(tmp_path, stack):
    festival, text = Festival(tmp_path, stack), read_sections(CHAPTER, "Import claims from a spreadsheet")
    festival.till.start(festival.peer)
    guests = "3f9a-77c2", "81d0-4be7", "c2a4-09f1", "contested", "late", "later", "last"
    numbers = {name: tap(festival.till, f"topup {n + 11}.00", name) for n, name in enumerate(guests)}
    festival.open_page(stack)
    end_event(festival)
    listed = re.search(r"```\n(wristband,.*?)```", text, re.DOTALL)[1]
    (tmp_path / "claims.csv").write_text(re.sub(r"(?m)^\w{4}-\w{4}", lambda match: numbers[match[0]], listed), "utf-8")
    organiser = Organiser(festival)
    organiser.values = {name: tmp_path / name for name in ("claims.csv", "contacts.csv", "statement.xml", "bank")}
    organiser.values |= {"./event": festival.office, "3f9a-77c2": numbers["3f9a-77c2"]}

    def claim(guest, account):
        visitor = PageVisitor(festival, numbers[guest])
        visitor.sees("Transactions")
        visitor.claim(account)

    def runs():
        return [
            run["run"][:8] for run in json.loads(run_ok(*PAYOUTS, "list", "--json", "--venue", festival.office))["runs"]
        ]

    claim("contested", GERMAN)
    claim("contested", CLOSED)
    organiser.type("payouts fetch", "payouts import", "payouts import", "payouts claims")
    competing = organiser.type("payouts claims --competing")
    organiser.values["5c01e9aa"], organiser.values["77b2d310"] = re.findall(r"(?m)^\w{8}(?= +\w{4}-)", competing)
    organiser.type("payouts choose", "payouts reject", "payouts run", "payouts run --sign")
    for guest in ("late", "later"):
        claim(guest, BRITISH)
        organiser.type("payouts run --sign --max")
    organiser.values["755622d6"], _, third = runs()
    organiser.type("payouts contacts", "payouts payer", "payouts payer", "payouts export", "payouts export --all")
    bank = tmp_path / "bank"
    (bank / f"payouts-{runs()[0]}.xml").unlink()
    organiser.type("payouts debited", "payouts cancel")
    ids = {cents: key for key, (_, cents) in execute(bank).items()}
    organiser.values["3d9c1b7e52a04f68b1c0aa41f2e97d05"] = ids[15_00]
    (tmp_path / "statement.xml").write_bytes(statement(single(ids[16_00], "16.00", "AC04")))
    organiser.type("payouts returned", "payouts returned --from", "payouts paid")
    run_ok(*PAYOUTS, "returned", ids[15_00], *festival.options())
    for guest in ("late", "later", "last"):
        PageVisitor(festival, numbers[guest]).sees("Get your balance back")
        claim(guest, GERMAN)
    organiser.values["755622d6,9c41e07b"] = ",".join(runs())
    organiser.values["/media/stick/payouts-9c41e07b.entries"] = bank / f"payouts-{third}.entries"
    festival.payouts("run", "--sign")
    organiser.type("device load", "payouts export --earlier-runs", *["payouts erase"] * 3)

    received = sorted(cents for key, (_, cents) in execute(bank).items() if key not in {ids[15_00], ids[16_00]})
    assert not organiser.pending and received == [11_00, 12_00, 14_00, 15_00, 16_00, 17_00]
    assert not any(audit(festival)["balances"].values())
