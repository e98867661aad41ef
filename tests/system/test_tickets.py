"""Credit that was bought with the ticket, with the real programs.

Set TAPMESH_SCREENSHOTS to a directory to save the till's screens.
"""

import csv
import json
import os
import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.office.commands.tickets import tickets
from mesh.core.kinds import Kind
from mesh.payments.service.night import open_holdings
from tests.support.browser.chromium import Chromium
from tests.support.browser.inspected_screen import Gallery, InspectedScreen
from tests.support.browser.scanner import scan
from tests.support.office import running_office
from tests.support.processes.commands import SETTLEMENT, TAPMESH
from tests.support.processes.deployment import HOST, Reader, create_office, enrol, load_bootstrap_bundle, peer_option
from tests.support.processes.manual import plain_commands, read_sections
from tests.support.processes.panel_clock import expire_panels, hold_panels
from tests.support.processes.payouts import Festival, execute, tap
from tests.support.processes.programs import eventually, run, run_ok
from tests.support.ticket_shop import CREDIT, GUEST, code_of, export, order
from tests.support.wording import Button, Headline

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full
IBAN = "DE89370400440532013000"
BOUGHT = {"PLAIN": "50.00", "TORNX": "32.50", "TWICE": "40.00", "GONEX": "15.00", "NEVER": "12.00", "LATER": "10.00"}


def ticket(name):
    return f"ticket {code_of(name)}"


def refusal(till, line):
    return till.request(line, "refused")["reason"]


def tear(till, line, image, after_bytes):
    till.present(image, "--tear-after", str(after_bytes))
    till.program.type(line)
    while till.program.until("amber")["notice"] != "hold_again":
        pass


def import_export(festival, cancelled=(), **more):
    orders = (
        order(name, price, *more.get(name, ()), status="canceled" if name in cancelled else "paid")
        for name, price in BOUGHT.items()
    )
    (path := festival.directory / "positions.csv").write_bytes(export(*orders, language="de"))
    return json.loads(festival.at_office("tickets", "import", path, "--product", CREDIT, "--json"))


def books(festival):
    festival.at_office("venue", "publish")
    return json.loads(run_ok(TAPMESH, "tickets", "show", "--json", "--venue", festival.office))


def load_offline(north, south):
    """Return the wristbands' numbers."""
    numbers = {"plain": tap(north, ticket("PLAIN"), "wrong")}
    assert "voided in full" in refusal(north, "correct topup 20")
    assert north.tap("void topup", "wrong")["method"] == "ticket"
    numbers["plain"] = tap(north, code_of("PLAIN"), "plain")  # A scanner types no command.
    used = refusal(north, ticket("PLAIN"))
    assert "EUR 50.00 was loaded at Till" in used and numbers["plain"] in used
    assert "has no credit" in refusal(north, ticket("OTHER"))
    assert code_of("OTHER") not in refusal(north, code_of("OTHER"))

    tear(north, ticket("TORNX"), "torn", 50)
    north.program.kill()
    north.start()
    assert north.request(ticket("TORNX"), "amber")["notice"] in {"hold_again", "unfinished_at_start"}
    north.present("torn")
    green = north.program.until("green")
    north.remove_wristband()
    assert green["balance_minor"] == 32_50

    numbers |= {"torn": green["wristband"], "later": tap(north, ticket("LATER"), "later")}
    numbers |= {"first": tap(north, ticket("TWICE"), "first"), "second": tap(south, ticket("TWICE"), "second")}
    assert south.tap("payout", "second")["reason"] == "ticket_unconfirmed"
    tap(south, "sale 6.50", "second")
    return numbers


def test_credit_is_loaded_offline_and_the_event_ends_with_nothing_owed(tmp_path, stack):
    festival = Festival(tmp_path, stack)
    north, south = festival.till, festival.bar
    assert import_export(festival)["added"] == {"tickets": 6, "amount_minor": 159_50}
    load_bootstrap_bundle(festival.office, north.directory, south.directory)
    for till in (north, south):
        till.start()
        till.request("float 100")
    numbers = load_offline(north, south)

    changes = import_export(festival, {"GONEX"}, LATER=["5.00"])
    assert (changes["added"]["amount_minor"], changes["withdrawn"]["amount_minor"]) == (5_00, 15_00)
    assert "not confirmed by" in books(festival)["cancelled"][0]["obstacle"]
    for till in (north, south):
        till.program.quit()
        till.start(festival.peer)
    for till in (north, south):
        alert = till.program.first("duplicate_credit")
        assert [load["wristband"] for load in alert["loads"]] == [numbers["first"], numbers["second"]]
    # Once both tills have confirmed, only the shop can say whether the new order replaced the cancelled one.
    eventually(lambda: books(festival)["cancelled"][0]["obstacle"] == "the shop may have rebooked it")
    assert "cancelled in the ticket shop" in refusal(south, ticket("GONEX"))
    assert south.tap(ticket("LATER"), "later")["balance_minor"] == 15_00
    assert [north.tap(line, "second")["reason"] for line in ("sale 1", "payout")] == ["duplicate_credit"] * 2
    tap(north, "sale 20", "plain")
    assert north.tap("payout", "plain")["amount_minor"] == 30_00

    for till, cash in ((north, "70"), (south, "100")):
        assert till.request(f"count {cash}", "report")["drawer"]["difference_minor"] == 0
        festival.close(till)
    festival.wait_until_complete()
    festival.at_office("night", "end-event")
    festival.import_claims(*(f"{numbers[name]};A Guest;{IBAN};;;" for name in ("torn", "later", "first", "second")))
    assert [held["reasons"] for held in festival.payouts("run")["held_back"]] == [["duplicate_credit"]]
    festival.at_office("tickets", "charge")
    festival.wait_until_complete()
    festival.export(festival.payouts("run", "--sign")["run"], "bank")
    assert sorted(minor for _, minor in execute(tmp_path / "bank").values()) == [15_00, 32_50, 40_00]

    check_books(festival)
    stored = b"".join(path.read_bytes() for path in tmp_path.glob("*/**/*") if path.is_file())
    assert not any(secret.encode() in stored for secret in (*map(code_of, BOUGHT), GUEST))


def check_books(festival):
    tickets = books(festival)
    names = ("imported", "loaded", "withdrawn", "never_loaded", "duplicate", "lost")
    assert [tickets[f"{name}_minor"] for name in names] == [164_50, 137_50, 15_00, 12_00, 40_00, 6_50]
    run_ok(TAPMESH, "tickets", "export", path := festival.directory / "refunds.csv", "--venue", festival.office)
    (row,) = csv.DictReader(path.read_text("utf-8-sig").splitlines())
    assert (row["order"], row["amount"], row["safe to refund"]) == ("NEVER", "12.00", "yes")
    summary = json.loads(run_ok(SETTLEMENT, "summary", "--dir", festival.ledger, "--json"))
    names = ("paid_in", "cash_top_ups", "duplicate_credit", "lost", "owed_to_guests", "difference")
    assert [summary[f"{name}_minor"] for name in names] == [137_50, 0, 40_00, 6_50, 0, 0]


def open_event(directory, stack, *positions):
    office = create_office(directory / "event")
    till = Reader(enrol(office, "Gate A", "till"), stack)
    (directory / "orders.csv").write_bytes(export(*positions))
    return office, till


def test_scan_and_tap_need_no_touch_on_any_keyboard_layout(tmp_path, stack, require_program):
    layouts = [(scanner, machine) for scanner in ("us", "de", "fr") for machine in ("us", "de", "fr")]
    codes = [f"=aqZw+{number}m/Yz0147" for number in range(len(layouts))]
    orders = (
        order(f"AB{number}", "25.00", secret=code) for number, code in enumerate([*codes, "2031000417", "203104z"])
    )
    office, till = open_event(tmp_path, stack, *orders)
    till.start("--screen=0")
    run_ok(TAPMESH, "tickets", "import", tmp_path / "orders.csv", "--product", CREDIT, *syncing(office, till))
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    gallery = Gallery((screenshots := os.environ.get("TAPMESH_SCREENSHOTS")) and Path(screenshots) / "tickets")
    staff = InspectedScreen(browser.open(till.program.first("screen")["address"], 800, 480), gallery)
    staff.reads(Button.TOP_UP)

    def scan_until(code, light, word, layout=("us", "us")):
        scan(staff.page, code, *layout)
        staff.sees(light, word)
        staff.inspect()

    for code, layout in zip(codes, layouts, strict=True):
        scan_until(code, "plain", "TICKET CREDIT", layout)
        scan_until(code.swapcase(), "plain", "NOTICE", layout)  # It must not leave the last guest's credit armed.
    scan_until("203104z", "plain", "TICKET CREDIT")
    scan_until("203105z", "plain", "NOTICE")
    scan_until("2031000417", "plain", "TICKET CREDIT")
    till.present("broken", "--tear-after", "50")
    staff.sees("amber", Headline.TAP_AGAIN)
    staff.choose(Button.CANCEL)
    staff.reads("Does the guest keep that wristband?")
    expire_panels()
    staff.sees("amber", "WRISTBAND KEPT?")
    staff.choose("No")
    staff.reads("Destroy that wristband")
    scan_until("2031000417", "plain", "TICKET CREDIT")
    till.present()
    staff.sees("green", Headline.TOPPED_UP)
    staff.inspect()
    till.remove_wristband()
    scan_until("2031000417", "plain", "NOTICE")
    staff.reads("EUR 25.00 was loaded at Gate A")
    assert not any(gallery.problems.values())
    with open_holdings(till.directory) as holdings:
        batches = (batch for log_id in holdings.geneses for batch in holdings.batches(log_id, 1, 100))
        assert sum(fields[5] == Kind.TAP for batch in batches for fields in batch.fields) == 1


def test_old_and_new_code_at_two_tills_are_a_duplicate_and_a_closed_till_loads_nothing(tmp_path, stack):
    festival, path, new_code = Festival(tmp_path, stack), tmp_path / "orders.csv", "aB3dE5f"
    north, south = festival.till, festival.bar
    for secret, till in (("", south), (new_code, north)):
        path.write_bytes(export(order("PLAIN", "50.00", secret=secret), order("OTHER", "20.00")))
        festival.at_office("tickets", "import", path, "--product", CREDIT)
        load_bootstrap_bundle(festival.office, till.directory)
        till.start()
    assert "aB3dE5g" not in refusal(north, "aB3dE5g")
    assert "has replaced this ticket" in refusal(north, ticket("PLAIN"))
    numbers = [tap(south, ticket("PLAIN"), "old"), tap(north, f"topup {new_code}", "new")]  # After half a command.
    south.program.quit()
    south.start(peer_option(north.program))
    assert [load["wristband"] for load in south.program.first("duplicate_credit")["loads"]] == numbers
    north.request("close", "closed")
    assert "register is closed" in refusal(north, ticket("OTHER"))
    north.request("float 100")
    assert north.tap(ticket("OTHER"), "other")["balance_minor"] == 20_00


def test_closing_offers_no_overwritten_load_and_an_earlier_close_allows_no_cash(tmp_path, stack):
    festival = Festival(tmp_path, stack)
    north, south = festival.till, festival.bar
    import_export(festival)
    for till in (north, south):
        load_bootstrap_bundle(festival.office, till.directory)
        till.start(festival.peer)
    tap(north, "topup 5", "torn")
    tear(north, ticket("PLAIN"), "torn", 50)
    north.request("cancel")
    north.request("kept")
    tap(south, "sale 1", "torn")
    for till in (north, south):
        festival.close(till)
    festival.wait_until_complete()
    assert "Interrupted" not in festival.at_office("adjust", "missing-taps", "--dry-run")

    north.program.quit()
    north.start()
    tap(north, "topup 1", "late")  # This reopens the night, as it could at the other till.
    tap(north, ticket("TWICE"), "late")
    assert north.tap("payout", "late")["reason"] == "ticket_unconfirmed"


def syncing(office, till):
    return "--venue", office, "--no-mdns", "--interface", HOST, peer_option(till.program)


def test_commands_of_the_manual_run(tmp_path, stack):
    office, till = open_event(tmp_path, stack, [one._replace(product="Wristband credit") for one in order("PLAIN")])
    files = {"orders.xlsx": tmp_path / "orders.csv", "refunds.csv": tmp_path / "refunds.csv"}
    till.start()
    during = read_sections("guide/prices-and-staff.md", "Manage ticket credit by command")
    afterwards = read_sections("guide/paying-guests.md", "List unused ticket credit by command")
    for line in plain_commands(during + afterwards):
        words = [files.get(word, word) for word in shlex.split(line)[1:]]
        uses_network = words[1] in {"import", "charge", "publish"}
        run_ok(TAPMESH, *words, *(syncing(office, till) if uses_network else ("--venue", office)))
    assert "Ticket credit loads only at: Gate A" in run_ok(TAPMESH, "venue", "show", "--venue", office)
    assert "PLAIN,1," in files["refunds.csv"].read_text("utf-8")
    exposure = run_ok(TAPMESH, "exposure", "--venue", office, "--zone", "north=2")
    assert "twice only if that till is lost" in " ".join(exposure.split())


def test_office_page_imports_after_a_choice_of_products_and_a_preview(tmp_path, stack):
    office, _ = open_event(tmp_path, stack)
    browser = stack.enter_context(running_office(office))

    def upload(*orders, **choices):
        products = browser.submit(browser.get("/tickets"), "/tickets/upload", list=export(*orders, language="fr"))
        assert f"{CREDIT} (" in products.text
        return browser.submit(products, "/tickets/import", **choices)

    orders = order("<b>A1", "50.00"), order("WAITS", "30.00", status="pending"), order("OTHER", "20.00")
    assert "Choose the products" in upload(*orders).text
    preview = upload(*orders, product="12")
    assert "EUR 70.00" in preview.text and "EUR 30.00, not paid" in preview.text
    assert "Signed the changes to 2 tickets" in browser.confirm(preview).text
    assert "EUR 50.00 on 1 ticket is absent" in upload(*orders[1:]).text
    browser.confirm(upload(*orders[1:], withdraw_absent="on"))
    page = browser.wait_for("/tickets", "not confirmed by Gate A")
    assert "<b>A1-1" in page.text and "<b>A1" not in page.html
    assert b"OTHER,1," in browser.get("/tickets/refunds.csv").body
    browser.confirm(upload(*(order(f"N{number}", "10.00") for number in range(1, 2001))))
    books = browser.submit(browser.wait_for("/tickets", "Add up the credit"), "/tickets/books")
    assert "Credit of 2,002 tickets" in books.text


FOREIGN = """Statut de la commande;Numéro de billet;Tarif;Montant tarif;Taille
Validé;172754126;Crédit;50,00;M
Remboursé;172754188;Crédit;30,00;L
Validé;172754190;Pass;89,00;S
""".encode()


def test_command_shows_the_columns_and_remembers_the_choices(tmp_path, stack):
    office, _ = open_event(tmp_path, stack)
    (path := tmp_path / "shop.csv").write_bytes(FOREIGN)
    command = "tickets", "import", path, "--venue", office, "--no-mdns", "--interface", HOST, "--yes"
    refused = run(TAPMESH, *command, "--amount-column=D")
    choices = "--amount-column=D --status-column=A --paid=Validé --product-column=Tarif --product=Crédit".split()
    result = json.loads(run_ok(TAPMESH, *command, *choices, "--code-column=B", "--ignore-column=Taille", "--json"))
    assert result["added"] == {"tickets": 1, "amount_minor": 50_00}
    assert [one["use"] for one in result["columns"]] == ["status", "ticket code", "shop product", "credit", "ignored"]
    assert refused.returncode and "'Validé', 'Remboursé'" in refused.stderr and "--ignore-column" in refused.stderr
    assert "172754126" not in refused.stderr + json.dumps(result)
    path.write_bytes(FOREIGN.replace("Validé".encode(), "Cédé".encode()))
    assert json.loads(run_ok(TAPMESH, *command, "--void=Cédé", "--json"))["withdrawn"] == result["added"]


def test_terminal_asks_about_an_unread_column_and_an_unknown_status(tmp_path, stack, monkeypatch):
    office, _ = open_event(tmp_path, stack)
    (path := tmp_path / "shop.csv").write_text("code,credit,status,Notes\nk7m2x9q4w8z3,50,ok,vegan", "ascii")
    monkeypatch.setattr("mesh.commands.output.has_terminal", lambda: True)
    command = ["import", str(path), "--venue", str(office), "--no-mdns", "--interface", HOST, "--dry-run"]
    for answers, is_read in (("n\n", False), ("y\nn\n", False), ("y\ny\n", True)):
        assert ("EUR 50.00" in CliRunner().invoke(tickets, command, input=answers).output) == is_read


def test_office_page_asks_for_the_columns_and_values_of_a_foreign_list(tmp_path, stack):
    office, _ = open_event(tmp_path, stack)
    browser = stack.enter_context(running_office(office))
    page = browser.submit(browser.get("/tickets"), "/tickets/upload", list=FOREIGN)
    assert "Missing column 'credit'" in page.text and "Validé · Remboursé" in page.text and "172754126" not in page.html
    uses = ["status", "ticket code", "shop product", "credit", "unclear"]
    page = browser.submit(page, "/tickets/columns", use=uses)
    assert "other products: E ('Taille')" in page.text
    page = browser.submit(page, "/tickets/columns", use=[*uses[:-1], "ignored"])
    assert "paid" not in page.fields("/tickets/import")
    preview = browser.submit(page, "/tickets/import", product="Crédit", paid="Validé")
    assert "To add 1 EUR 50.00" in preview.text and "Taille Not used" in preview.text
    assert "Signed the changes to 1 ticket" in browser.confirm(preview).text

    def upload_again(**choices):
        newer = FOREIGN.replace("Validé".encode(), "Cédé".encode(), 1)
        page = browser.submit(browser.get("/tickets"), "/tickets/upload", list=newer)
        assert "Validé" in page.fields("/tickets/import")["paid"]
        return browser.submit(page, "/tickets/import", **choices)

    assert "neither add nor withdraw credit: 'Cédé'" in upload_again().text
    assert "To withdraw 1 EUR 50.00" in upload_again(void="Cédé").text


def test_reader_tells_vouchers_from_tickets_and_foreign_barcodes(tmp_path, stack):
    office, till = open_event(tmp_path, stack, order("DIGIT", "25.00", secret="1" * 20))
    run_ok(TAPMESH, "venue", "vouchers", "1", "5.00", "--venue", office, "--out", path := tmp_path / "vouchers.csv")
    (voucher,) = csv.DictReader(path.read_text("utf-8-sig").splitlines())
    keys = voucher["number"].translate(str.maketrans("1234567890-", "!@#$%^&*()6"))  # A French scanner's.
    bar = Reader(enrol(office, "Bar", "reader"), stack)
    load_bootstrap_bundle(office, bar.directory)
    bar.start()
    assert refusal(bar, "scan A4C7-1 A4C7-1") == "this barcode is not a voucher"
    run_ok(TAPMESH, "tickets", "import", tmp_path / "orders.csv", "--product", CREDIT, *syncing(office, bar))
    eventually(lambda: "not a voucher" not in refusal(bar, "scan A4C7-1 A4C7-1"))
    bar.request("sale 5", "amber")
    assert bar.request(f"scan {keys} {keys}")["event"] == "paid"
    load_bootstrap_bundle(office, till.directory)
    till.start()
    assert "has no credit" in refusal(till, f"scan {'2' * 20} {'2' * 20}")
    assert till.tap(f"scan {'1' * 20} {'1' * 20}", "guest")["balance_minor"] == 25_00
