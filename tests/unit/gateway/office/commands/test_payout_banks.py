"""`tapmesh payouts` and what banks do: limits, required details, rejected files and returned transfers."""

import csv
import json
import shutil
from copy import replace
from functools import partial
from unittest.mock import Mock

import pytest
import trio

from gateway.office.commands import payouts as cli
from gateway.settlement.reports.summary import closing_summary
from mesh.errors import StorageError
from mesh.office.payouts import directory, release
from mesh.office.payouts.claims import open_claims
from mesh.office.payouts.payee import Payee
from mesh.office.venue import edit_document
from mesh.payments.service.night import open_holdings
from mesh.payments.views.config.automerge_document import ConfigEdit
from tests.support.bank_files import pain001_schema
from tests.support.bank_statements import Detail, Entry, single, statement, zipped
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Wristband
from tests.support.guest_page import IBAN, OTHER_IBAN
from tests.support.night.closing import tapmesh
from tests.support.processes.payouts import execute

BRITISH, AMERICAN = "GB29NWBK60161331926819", "021000021/000123456789"
HEADER = "wristband;account holder;iban;bic;address;donation;email"
ADDRESS = "--street=Uferweg", "--postcode=10115", "--town=Berlin", "--country=DE"


@pytest.fixture
def bands(desk, monkeypatch):
    """Four wristbands with 10.00, 20.00, 30.00 and 40.00, after the event."""
    cards = [desk.event.issue(10 + number, number * 10_00).card.hex() for number in range(1, 5)]
    desk.receive_logs()
    monkeypatch.setattr("mesh.office.payouts.planning.has_ledger", lambda views: True)
    monkeypatch.setattr("mesh.office.manager.collect_closed_devices", lambda: None)  # Slow in pytest.
    desk.run("payer", "--name=Fest", f"--iban={OTHER_IBAN}")
    return cards


def claim(desk, bands, *rows, options=()):
    path = desk.venue.with_name("claims.csv")
    path.write_text("\n".join([HEADER, *map(";".join, zip(bands, rows, strict=False))]), "utf-8")
    return desk.run("import", path, *options)


def export(desk, *words, out="bank", code=0):
    return desk.run("export", "--ledger=https://127.0.0.1:1", "--out", desk.venue.with_name(out), *words, code=code)


def paid(desk, out="bank"):
    return sorted(execute(desk.venue.with_name(out)).values())


def contents(desk, out):
    return {path.name: path.read_bytes() for path in desk.venue.with_name(out).glob("*.[xc][ms][lv]")}


def test_limits_leave_the_rest_for_the_next_run(desk, bands):
    claim(desk, bands, f"Ann;{IBAN}", f"Bob;{IBAN}", f"Cem;{IBAN}", ";;;;yes")
    plan = desk.json("run", "--max-total=25,00")
    assert [(one["amount_minor"], one["reasons"]) for one in plan["held_back"]] == [(30_00, ["above_limit"])]
    assert (len(plan["payments"]), plan["deferred"]["count"]) == (2, 1), "one transfer, and the donation"
    assert "must be above zero" in desk.run("run", "--max-total=0", code=2)
    assert "Left for the next run: 1 transfer" in desk.run("run", "--sign", "--max-transfers=2")
    assert len(desk.json("run", "--sign", "--max-transfers=2")["payments"]) == 1
    assert "add --all" in export(desk, code=2)
    export(desk, "--all")
    assert paid(desk) == [(IBAN, 10_00), (IBAN, 20_00), (IBAN, 30_00)]
    assert sorted(file.count(b"<CdtTrfTxInf>") for file in contents(desk, "bank").values()) == [1, 2]
    assert "no signed run awaits" in export(desk, "--all", code=2)


def test_interrupted_export_of_all_runs_is_finished_by_repeating_it(desk, bands, monkeypatch):
    claim(desk, bands, *[f"Ann;{IBAN}"] * 4)
    assert len(desk.json("run", "--sign", "--max-transfers=1", "--all")["runs"]) == 4
    with monkeypatch.context() as patch:
        patch.setattr(directory, "_write_bank_files", Mock(side_effect=StorageError("the disk is full")))
        export(desk, "--all", code=4)
    assert [run["is_repeat"] for run in json.loads(export(desk, "--all", "--json"))["runs"]] == [True] * 4
    assert [cents for _, cents in paid(desk)] == [10_00, 20_00, 30_00, 40_00]
    assert len(list(desk.venue.with_name("bank").glob("*.entries"))) == 1


def test_rejected_file_is_cancelled_while_the_other_stays_paid(desk, bands):
    claim(desk, bands, f"Ann;{IBAN}", f"Deb;{AMERICAN};CHASUS33;1 Main St", f"Eve;{AMERICAN}0;CHASUS33;2 Main St")
    run = desk.json("run", "--sign")["run"]
    assert "no XML file" in desk.run("cancel", run, "--not-submitted", "--file=xml", code=2)
    export(desk, out="first")
    (returned,) = (key for key, (_, cents) in execute(desk.venue.with_name("first")).items() if cents == 30_00)
    desk.run("returned", returned)
    assert "with --file" in desk.run("cancel", run, "--not-submitted", code=2)
    assert "--not-submitted" in desk.run("cancel", run, "--file=xml", code=2)
    assert "Cancelled 1 payout" in desk.run("cancel", run, "--not-submitted", "--file=XML")
    export(desk, run, out="again")
    assert contents(desk, "again") == {name: data for name, data in contents(desk, "first").items() if "csv" in name}
    export(desk, desk.json("run", "--sign")["run"])
    assert paid(desk) == [(IBAN, 10_00)] and (AMERICAN, 20_00) in paid(desk, "first")


def test_missing_address_is_asked_for_and_a_later_payer_changes_no_released_file(desk, bands):
    claim(desk, bands, f"Ann;{BRITISH}")
    assert "with a new email address, BIC or separators: 1" in claim(desk, bands, f"Ann;{BRITISH};NWBKGB2L")
    run = desk.json("run", "--sign")["run"]
    assert "payer's address" in export(desk, code=2) and desk.json("list")["runs"][0]["states"]["pending"]["count"]
    with open_claims(desk.venue) as claims:
        assert not claims.store.unfinished_exports(), "nothing was released"
    assert "Town Berlin" in desk.run("payer", *ADDRESS)
    export(desk, "--name=Fest", f"--iban={OTHER_IBAN}")
    (xml,) = contents(desk, "bank").values()
    assert b"<TwnNm>Berlin</TwnNm>" in xml and b"NWBKGB2L" in xml
    desk.run("payer", "--town=Bonn")
    desk.run("payer", "--bic=PSSTFRPP")
    assert "another country" in desk.run("payer", f"--iban={IBAN}", code=2)
    desk.run("payer", f"--iban={IBAN}", "--bic=")
    claim(desk, bands, f"Ann;{BRITISH};BARCGB22")
    export(desk, run, out="again")
    assert contents(desk, "again") == contents(desk, "bank")
    assert OTHER_IBAN.encode() not in (desk.venue / "claims.db").read_bytes()


def test_run_with_the_first_terms_is_exported_again_after_a_restore(desk, bands, monkeypatch):
    rows = f"Νίκος;{BRITISH};NWBKGB2L", f"Deb;{AMERICAN};CHASUS33;1 Main St"
    with monkeypatch.context() as earlier_version:
        for module in ("claim_import", "holds"):
            earlier_version.setattr(f"mesh.office.payouts.{module}.find_fault", lambda payee: None)
        earlier_version.setattr(release, "require_complete", lambda *_: None)
        earlier_version.setattr(release, "Terms", partial(release.Terms, version=1))
        release.Terms.decode = release.Terms.func.decode
        claim(desk, bands, *rows)
        desk.run("run", "--sign")
        export(desk)
    (desk.venue / "claims.db").unlink()
    desk.run("payer", "--name=Fest", f"--iban={OTHER_IBAN}", *ADDRESS, "--id=1", "--bic=PSSTFRPP")
    claim(desk, bands, *rows)
    export(desk, out="again")
    files = b"".join(contents(desk, "again").values())
    assert contents(desk, "again") == contents(desk, "bank") and b"Nikos" in files and b"021000021000123" in files


def test_returns_are_read_from_a_list_and_their_guests_are_to_be_contacted(desk, bands, tmp_path):
    preview = claim(desk, bands, f"Deb;{AMERICAN};CHASUS33;1 Main St", options=["--dry-run"])
    assert f"Deb {AMERICAN} CHASUS33 1 Main St" in preview
    claim(desk, bands, f"=Ann;{IBAN};;;;ann@example.org", f"Bob;{IBAN}", f"Cem;{IBAN}", f"Eve;{IBAN};;;;e@example.org")
    with open_claims(desk.venue) as claims:
        (eve,) = (one.claim for one in claims.store.load() if one.claim.payee.name == "Eve")
        claims.add([replace(eve, payee=Payee("Ева", IBAN))])
    desk.run("run", "--sign")
    export(desk)
    ids = {cents: key for key, (_, cents) in execute(tmp_path / "bank").items()}
    (path := tmp_path / "returns.txt").write_text("\n".join(ids.values()), "ascii")
    assert "this is every transfer of run" in desk.run("returned", "--from", path, "--dry-run")
    path.write_text(f"{ids[10_00]}\n{'0' * 32}", "ascii")
    assert "no payment has the id" in desk.run("returned", "--from", path, code=2)
    path.write_text(f"EREF;Betrag\n{ids[10_00]};+3,00", "ascii")
    assert "EUR 10.00 not stated amount credited: 3.00" in desk.run("returned", "--from", path)
    path.write_text(f"{ids[10_00]}\n{ids[20_00]}\n{ids[10_00]}", "ascii")
    assert "Returned transfers: 2, EUR 30.00" in desk.run("returned", "--from", path)
    assert "Wrote 3 claims" in desk.run("contacts", "--out", tmp_path / "contacts.csv")
    _, *rows = csv.reader((tmp_path / "contacts.csv").read_text("utf-8-sig").splitlines())
    returned = "the transfer was returned, so the guest must claim again"
    assert sorted(row[2:] for row in rows) == [
        ["", "Bob", "20.00", "EUR", returned],
        ["ann@example.org", "'=Ann", "10.00", "EUR", returned],
        ["e@example.org", "Ева", "40.00", "EUR", "a SEPA transfer needs the holder's name in Latin letters"],
    ]


@pytest.mark.parametrize("order", [1, -1])
def test_bic_that_is_added_later_changes_no_file_in_any_order_of_the_lists(desk, bands, order):
    lists = [
        [f"Ann;{BRITISH}"],
        [f"Ann;{BRITISH};NWBKGB2L", f"Bob;{BRITISH}"],
        [f"Ann;{BRITISH};NWBKGB2LXXX", f"Bob;{BRITISH};BARCGB22"],
    ]
    desk.run("payer", *ADDRESS)
    for rows in lists[:2]:
        claim(desk, bands, *rows)
    desk.run("run", "--sign")
    export(desk)
    (desk.venue / "claims.db").unlink()
    desk.run("payer", "--name=Fest", f"--iban={OTHER_IBAN}", *ADDRESS)
    for rows in lists[::order]:
        claim(desk, bands, *rows)
    export(desk, out="again")
    assert contents(desk, "again") == contents(desk, "bank") and b"NWBKGB2L" in b"".join(
        contents(desk, "bank").values()
    )


@pytest.fixture
def sent(desk, bands):
    """The ids of three exported transfers, by their amounts in euros."""
    claim(desk, bands, *[f"Ann;{IBAN}"] * 3)
    desk.run("run", "--sign")
    export(desk, out="first")
    return {cents // 100: key for key, (_, cents) in execute(desk.venue.with_name("first")).items()}


def states(desk, run=0):
    payouts = desk.json("list", desk.json("list")["runs"][run]["run"])["payouts"]
    return [one["state"] for one in sorted(payouts, key=lambda one: one["amount_minor"])]


def import_again(desk, path):
    """Import a file, which must sign nothing."""

    def count_entries():
        with open_holdings(desk.venue / "manager") as holdings:
            return sum(map(holdings.held_seq, holdings.geneses))

    before, output = count_entries(), desk.run("returned", "--from", path)
    assert count_entries() == before
    return output


def test_a_statement_records_its_returns_once(desk, bands, sent, tmp_path):
    entries = single(sent[10], "10.00", "AC04"), single(sent[20], "17.00", "AC01"), single("ab" * 16, "30.00")
    debit = single(sent[30], "30.00", direction="DBIT")
    (path := tmp_path / "camt.zip").write_bytes(
        zipped({"1.xml": statement(*entries, debit), "2.xml": statement(*entries)})
    )
    preview, number = desk.run("returned", "--from", path, "--dry-run"), f"{bands[0][:4]}-{bands[0][4:8]}"
    assert f"{sent[10]} {number} EUR 10.00 AC04 account closed returned" in preview and states(desk) == ["released"] * 3
    assert "EUR 20.00 AC01 wrong account number amount credited: EUR 17.00" in desk.run("returned", "--from", path)
    assert states(desk) == ["returned", "released", "released"]
    desk.run("returned", sent[20])
    claim(desk, bands, f"Ann;{OTHER_IBAN}")
    export(desk, desk.json("run", "--sign")["run"])
    assert "Already recorded: 2, EUR 30.00" in import_again(desk, path)
    desk.run("paid", sent[10])
    assert "corrected them to paid: 1, EUR 10.00" in import_again(desk, path)
    path.write_text(sent[10], "ascii")
    assert "corrected them to paid" in import_again(desk, path)
    assert "is recorded as returned" in desk.run("returned", sent[10]) and states(desk)[0] == "returned"


def test_debits_are_compared_with_the_run_and_change_nothing(desk, sent, tmp_path):
    run = desk.json("list")["runs"][0]["run"]

    def batch(amount, *euros, **options):
        return Entry(amount, [Detail(sent[key], str(key)) for key in euros], "DBIT", batch_size=3, run=run, **options)

    def check(*documents):
        path = tmp_path / "camt.zip"
        path.write_bytes(zipped({f"{number}.xml": statement(*entries) for number, entries in enumerate(documents)}))
        return import_again(desk, path)

    assert "EUR 60.00 matches 3 transfers" in check([batch("60")], [batch("60")], [batch("60", 10, 20, 30)])
    assert "EUR 60.00 more than" in check([batch("60"), batch("60")])
    assert "No debit in the statement names" in check([batch("60", status="PDNG"), batch("60", currency="CHF")])
    for output in check([batch("40")]), check([batch("40", 10)]), desk.run("debited", run, "40,00"):
        assert "EUR 20.00 less than 3 transfers" in output and sent[20] not in output
    singles = [single(sent[euros], str(euros), direction="DBIT") for euros in (10, 30)]
    assert f"no debit for {sent[20]}." in check(singles)
    assert states(desk) == ["released"] * 3
    desk.run("returned", sent[20])
    assert "EUR 40.00 matches 2 transfers" in check(singles)
    assert "may explain this: 1, EUR 20.00" in desk.run("debited", run, "40")
    assert "no CSV file" in desk.run("debited", run, "40", "--file=csv", code=2)


def test_debit_of_a_cancelled_file_is_an_excess(desk, sent):
    run = desk.json("list")["runs"][0]["run"]
    desk.run("cancel", run, "--not-submitted")
    assert "EUR 60.00 more than 0 transfers" in desk.run("debited", run, "60")


def test_restored_office_does_not_claim_that_there_is_nothing_to_pay(desk, bands, tmp_path):
    assert "There is nothing to pay" in desk.run("run")
    desk.venue = shutil.copytree(desk.venue, tmp_path / "restored")
    output = desk.run("run")
    assert "Nothing can be paid yet" in output and "restored from a backup" in output


def test_credits_that_are_no_returns_restore_nothing(desk, sent, tmp_path):
    (path := tmp_path / "camt.xml").write_bytes(statement(single(sent[10][:8], "10.00")))
    assert "No credit in the statement names" in import_again(desk, path)
    undone = single(sent[30], "30.00"), single(sent[30], "30.00", direction="DBIT", is_reversal=True)
    path.write_bytes(statement(single(sent[10], "0.01"), single(sent[20], "20.00", "AC04", currency="CZK"), *undone))
    output = import_again(desk, path)
    assert "another amount: 1, EUR 20.00" in output and "Reversed by the bank: 1, EUR 30.00" in output
    assert "Not marked as returns: 1, EUR 10.00" in output
    path.write_text(f"EREF;Amount;Currency\n{sent[10]};+10.00;CZK\n{sent[20]};+20.00 CHF;", "ascii")
    assert "another amount: 2" in import_again(desk, path)


def test_pending_return_and_later_reversal_are_reported_and_their_advice_works(desk, sent, tmp_path):
    (path := tmp_path / "camt.xml").write_bytes(statement(single(sent[10], "10.00", "AC04", status="PDNG")))
    assert "they are pending: 1" in import_again(desk, path)
    path.write_bytes(statement(single(sent[10], "10.00", "AC04")))
    desk.run("returned", "--from", path)
    path.write_bytes(statement(single(sent[10], "10.00", direction="DBIT", is_reversal=True)))
    assert "correct it to paid now" in import_again(desk, path) and states(desk)[0] == "returned"
    desk.run("paid", sent[10])
    assert "corrected them to paid" in import_again(desk, path) and states(desk)[0] == "released"


def test_id_in_free_text_counts_only_in_a_marked_return(desk, sent, tmp_path):
    def quoting(euros, reason):
        text = f"</Refs><RmtInf><Ustrd>EREF+{sent[euros]}</Ustrd></RmtInf>".encode()
        return statement(single("NOTPROVIDED", f"{euros}.00", reason)).replace(b"</Refs>", text)

    (path := tmp_path / "camt.zip").write_bytes(zipped({"1.xml": quoting(10, "AC04"), "2.xml": quoting(20, "")}))
    assert "Not marked as returns: 1, EUR 20.00" in desk.run("returned", "--from", path)
    assert states(desk) == ["returned", "released", "released"]


def test_unclear_list_needs_the_option_or_an_answer(desk, sent, tmp_path, monkeypatch):
    (path := tmp_path / "list.csv").write_text(f"EREF;Amount\n{sent[10]};10.00 €", "utf-8")
    assert "add --all-returned" in desk.run("returned", "--from", path, code=2)
    desk.run("returned", "--from", path, "--all-returned")
    path.write_text(f"EREF;Amount\n{sent[20]};20.00", "ascii")
    monkeypatch.setattr("mesh.commands.output.has_terminal", lambda: True)
    monkeypatch.setattr("click.confirm", Mock(side_effect=[False, True, True]))
    desk.run("returned", "--from", path, code=2)
    desk.run("returned", "--from", path)
    assert states(desk) == ["returned", "returned", "released"]


def test_a_wrong_cancellation_is_corrected_before_the_next_run_is_exported(desk, sent):
    run = desk.json("list")["runs"][0]["run"]
    assert "neither a returned transfer nor a cancelled" in desk.run("paid", run, code=2)
    assert "Exported payouts: 3, EUR 60.00" in desk.run("cancel", run, "--not-submitted")
    second = desk.json("run", "--sign")["run"]
    assert "neither" in desk.run("paid", run, "--file=csv", code=2)
    assert "EUR 60.00 has left these wristbands" in desk.run("paid", run)
    assert "Left out and cancelled: 3 wristbands" in export(desk, second) and paid(desk) == []
    assert states(desk) == ["released"] * 3 and "neither" in desk.run("paid", second, code=2)
    desk.run("returned", sent[10])
    assert "neither" in desk.run("paid", run, code=2), "a run's returns may be genuine"


def test_a_wrong_return_that_was_paid_again_becomes_a_loss_in_the_summary(desk, bands, sent):
    desk.run("returned", sent[10])
    claim(desk, bands, f"Ann;{OTHER_IBAN}")
    export(desk, second := desk.json("run", "--sign")["run"])
    assert "EUR 10.00 has left these wristbands" in desk.run("paid", sent[10])
    refusal = export(desk, second, code=2)
    assert "only if your bank has never paid it" in refusal and "--not-submitted" not in refusal
    summary = closing_summary(desk.event.ledger)
    assert (summary.bank_payouts_minor, summary.lost_minor, summary.difference_minor) == (70_00, 10_00, 0)
    assert desk.json("run")["payments"] == desk.json("run")["held_back"] == []


def test_a_wrong_return_has_not_left_while_a_replacement_has_it(desk, sent):
    desk.run("returned", sent[30])
    old, new = Wristband(desk.event.venue, 13), Wristband(desk.event.venue, 20)
    till, bar = (LogWriter(log.device, number=9, known=[log]) for log in (desk.event.till, desk.event.bar))
    old.issue(LogWriter(till.device), 30_00)
    new.reissue(till, old, 30_00)
    new.sell(bar, 10_00)
    store_logs(desk.venue / "manager", till, bar)
    assert "EUR 10.00 has left these wristbands" in desk.run("paid", sent[30])


def test_nothing_is_recorded_in_a_dry_run_or_if_declined(desk, sent, monkeypatch):
    run = desk.json("list")["runs"][0]["run"]

    def refuse(*words):
        before = states(desk)
        assert "EUR" in desk.run(*words, "--dry-run")
        with monkeypatch.context() as terminal:
            terminal.setattr(cli, "is_declined", lambda question: True)
            assert "not confirmed" in desk.run(*words, code=2)
        assert states(desk) == before

    refuse("cancel", run, "--not-submitted")
    refuse("returned", sent[10])
    desk.run("returned", sent[10])
    refuse("paid", sent[10])
    monkeypatch.setattr("mesh.payments.views.device_views.DeviceViews.money_rules", lambda views: 5)
    assert "need accounting rules version 6" in desk.run("paid", sent[10], code=2)


@pytest.mark.full
def test_a_restored_office_asks_about_payments_by_hand(desk, bands, monkeypatch):
    def pay_by_hand(band, amount):
        tapmesh("adjust", "paid", band, amount, "--no-mdns", "--venue", desk.venue)

    pay_by_hand(bands[3], "15")
    claim(desk, bands, f"Ann;{IBAN}", f"Bob;{IBAN}")
    run = desk.json("run", "--sign")["run"]
    monkeypatch.setattr(directory, "may_be_copy", lambda key_file: True)
    with monkeypatch.context() as terminal:
        terminal.setattr(cli, "is_declined", lambda question, use_stderr: True)
        assert "knows of 1 payment by hand, EUR 15.00" in export(desk, "--earlier-runs=none", code=2)
    assert "knows of 1 payment by hand, EUR 15.00" in export(desk, code=2)
    desk.run("cancel", run)
    pay_by_hand(bands[1], "20")
    desk.run("run", "--sign")
    assert "2 payments by hand, EUR 35.00" in export(desk, "--earlier-runs=none") and paid(desk) == [(IBAN, 10_00)]


def test_files_of_emulated_money_are_samples_without_any_account(desk, bands):
    trio.run(edit_document, desk.venue, ConfigEdit(is_sample=True))
    claim(desk, bands, f"Ann;{IBAN}", f"Bob;{AMERICAN};CHASUS33;1 Main Street, New York")
    desk.run("run", "--sign")
    output = export(desk)
    assert "no bank can pay it" in output and "Submit" not in output
    files = contents(desk, "bank")
    assert len(files) == 2
    for name, data in files.items():
        assert name.startswith("payouts-SAMPLE-") and b"SAMPLE, DO NOT PAY" in data
        assert not any(account.encode() in data for account in (IBAN, OTHER_IBAN, "000123456789"))
    (name,) = (name for name in files if name.endswith(".xml"))
    assert not pain001_schema().is_valid(files[name].decode())
    export(desk, name.removeprefix("payouts-").removesuffix(".xml"), out="again")
    assert contents(desk, "again") == files


def test_limit_can_be_pasted_from_a_bank(desk, bands):
    claim(desk, bands, f"Ann;{IBAN}", f"Bob;{IBAN}")
    assert len(desk.json("run", "--max-total=12\u202f345,60\u00a0€")["payments"]) == 2
    assert "ambiguous" in desk.run("run", "--max-total=12.345", code=2)
