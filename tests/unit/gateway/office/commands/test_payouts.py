"""`tapmesh payouts` on a real event directory, guest page and ledger. Only the network between them is left out."""

import sqlite3
import subprocess
from contextlib import closing
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest
import trio
from click.testing import CliRunner

from gateway.settlement.journal.reading import read_journal, read_unpaid_claims
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.cli import main
from mesh.core.kinds import Kind, Role
from mesh.office.adjustments.expiry import plan_expiry
from mesh.office.cases import record_charge
from mesh.office.payouts.claims import open_claims
from mesh.office.payouts.directory import DirectoryOffice
from mesh.office.payouts.selection import current_claims
from mesh.office.registry_recovery import confirm_moved
from mesh.payments.entries.bank_payout import ReversalReason
from mesh.payments.entries.night_mark import SignOff, SignOffType
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.wristbands import view
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.payout_totals import PayoutTotals
from mesh.shell.storage.checkpoint_file import CheckpointFile
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Wristband
from tests.support.guest_page import IBAN, OTHER_IBAN, Guest, serving
from tests.support.night.closing import tapmesh
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.wording import Effect


def test_a_run_is_not_signed_before_the_event_is_over(desk):
    store_logs(desk.venue / "manager", *desk.event.logs)
    desk.import_rows(f"Ann,{IBAN}")
    assert "SEPA transfers 1 EUR 37.00" in desk.run("run")
    refusal = desk.run("run", "--sign", code=2)
    assert all(cause in refusal for cause in ("no settlement service", "has not ended", "Entrance, Forest bar"))
    assert desk.json("list")["runs"] == []


@pytest.mark.full
def test_competing_claims_are_held_until_one_is_chosen_and_can_be_erased_everywhere(ended):
    event = ended.event.open_page()
    Guest(event).claim(OTHER_IBAN, "A Thief")
    with serving(event.server) as page:
        assert "Fetched 1 new claim" in ended.run("fetch", "--page", page)
        assert "Competing claims: 1" in ended.import_rows(f"Jörg Müßig,{IBAN}")
        assert "Imported 0 new claims" in ended.import_rows(f"Jörg Müßig,{IBAN}")
        plan = ended.json("run", "--sign", "--page", page)
        assert (plan["run"], plan["held_back"][0]["reasons"]) == (None, ["competing_claims"])
        assert IBAN[4:8] + " " not in ended.run("claims") and "DE89 3704" in ended.run("claims", "--show-accounts")
        ended.run("choose", ended.claims()["3000"]["claim"][:8], "--page", page)
        assert "the guest page has 0" in ended.run("fetch", "--page", page)
        assert ended.json("run", "--sign")["total_minor"] == 37_00
        assert "Export or cancel the run first" in ended.run("erase", ended.number, "--page", page, code=2)
    assert "--no-page" in ended.run("erase", "--all", "--page", page, code=2)
    ended.export()
    (file,) = ended.venue.with_name("bank").glob("*.xml")
    assert b"Joerg Muessig" in file.read_bytes() and file.stat().st_mode & 0o077 == 0
    assert not any(IBAN.encode() in path.read_bytes() for path in ended.venue.rglob("*") if path.is_file())
    assert "No stored claim matches" in ended.run("erase", "--paid-before=2020-01-01")
    claim_id = bytes.fromhex(ended.claims()["3000"]["claim"])
    assert "Erased 2 claims" in ended.run("erase", "--paid-before=2999-01-01")
    assert "No stored claim matches" in ended.run("erase", ended.number)
    assert not any(claim_id in path.read_bytes() for path in ended.venue.glob("claims.db*"))
    assert "lacks the bank details" in ended.export(code=2)


def test_a_released_run_has_one_file_and_a_returned_claim_is_not_paid_again(ended):
    ended.import_rows(f"Ann,{IBAN}")
    run = ended.json("run", "--sign")["run"]
    (payout,) = ended.json("list", run)["payouts"]
    assert "has not been exported" in ended.run("returned", payout["payment_id"], code=2)
    assert "in the past" in ended.export("--date=2020-01-01", code=2)
    assert "over a year away. Nothing was released" in ended.export("--date=2999-01-01", code=2)
    first = ended.export(f"--date={datetime.now(UTC).date() + timedelta(30)}")
    assert "Many banks reject" in first and "Submit each file to your bank once" in first
    assert "exported before" in ended.export()
    assert "Leave out --date" in ended.export("--date=2999-01-02", code=2)
    assert "Give the same values again" in ended.export(f"--iban={OTHER_IBAN}", code=2)
    assert "--not-submitted" in ended.run("cancel", run, code=2)
    for outcome in ("is recorded as returned", "was already recorded"):
        assert outcome in ended.run("returned", payout["payment_id"].upper())
    assert "the bank has executed the run" in ended.run("cancel", run, "--not-submitted", code=2)
    assert "Not paid again" in ended.import_rows(f"Ann,{IBAN}")
    assert "its transfer was returned" in ended.run("choose", payout["claim"], code=2)
    assert ended.json("run")["payments"] == []
    ended.import_rows(f"Ann,{IBAN},2")
    assert ended.json("run")["total_minor"] == 37_00


def test_cancelling_keeps_the_claim_and_a_claim_rejected_after_signing_is_left_out(ended):
    ended.import_rows(f"Ann,{IBAN}")
    first = ended.json("run", "--sign")["run"]
    ended.export()
    ended.run("cancel", first, "--not-submitted")
    assert "must not be submitted" in ended.export(first, code=2)
    ended.json("run", "--sign")
    ended.run("reject", ended.claims()["3000"]["claim"])
    assert "Left out and cancelled: 1 wristband, EUR 37.00" in ended.export()
    assert ended.run("list").count("cancelled 1 EUR 37.00") == 2


def test_a_claim_that_competes_with_a_signed_one_stops_its_export(ended):
    ended.import_rows(f"A Thief,{OTHER_IBAN}")
    ended.json("run", "--sign")
    ended.import_rows(f"Ann,{IBAN}")
    assert "competing, signed" in ended.run("claims")
    assert "EUR 37.00 There are competing claims" in ended.export()
    assert list(ended.venue.with_name("bank").iterdir()) == []


def test_importing_a_claim_for_a_balance_that_went_to_another_warns(ended):
    ended.import_rows(f"A Thief,{OTHER_IBAN}")
    ended.json("run", "--sign")
    ended.export()
    assert f"already paid out for another claim, and not paid again: {ended.number}" in ended.import_rows(f"Ann,{IBAN}")


def test_a_run_leaves_out_what_was_spent_before_a_replacement(desk):
    event, old = desk.event, desk.event.issue(2, 20_00)
    event.till.time_ms = event.bar.time_ms + 60_000
    event.band.reissue(event.till, old, 20_00)
    old.sell(event.bar, 15_00)
    desk.receive_logs()
    desk.import_rows(f"A Guest,{IBAN}")
    plan = desk.json("run")
    (held,) = plan["held_back"]
    assert (plan["total_minor"], held["amount_minor"], held["reasons"]) == (42_00, 15_00, ["undecided_charge"])


def test_a_run_and_the_night_report_name_a_charge_for_a_voided_purchase(desk):
    desk.event.use_rules(RULES_ADJUSTMENTS)
    event, old, between = desk.event, desk.event.issue(2, 20_00), Wristband(desk.event.venue, 3)
    event.till.time_ms = event.bar.time_ms + 60_000
    between.reissue(event.till, old, 20_00)
    event.band.reissue(event.till, between, 20_00)
    sale = old.sell(event.bar, 15_00)
    desk.receive_logs()
    desk.import_rows(f"A Guest,{IBAN}")
    trio.run(record_charge, desk.venue, old.card.hex(), None)
    old.void(late := event.open(event.bar.device), sale)
    store_logs(desk.venue / "manager", late)
    assert [(one["amount_minor"], one["reasons"]) for one in desk.json("run")["held_back"]] == [
        (15_00, ["overcharged"])
    ]
    assert "In no balance, but may be owed: 1 wristband, EUR 15.00" in (text := desk.run("run"))
    assert "Held back" not in text
    with open_holdings(desk.venue / "manager") as holdings:
        assert any("EUR 15.00 too much" in one.text for one in night_report(holdings, 0).problems)
    trio.run(record_charge, desk.venue, old.card.hex(), None)
    plan = desk.json("run")
    assert (plan["total_minor"], plan["held_back"]) == (57_00, [])


def test_a_credit_after_a_charge_is_held_back_once_and_explained(desk):
    event, old = desk.event, desk.event.issue(2, 33_50)
    event.till.time_ms = event.bar.time_ms + 60_000
    event.band.reissue(event.till, old, 33_50)
    old.sell(event.bar, 6_90)
    event.bar.time_ms += 120_000
    old.sell(event.bar, 5_80)  # By a finder.
    desk.receive_logs()
    desk.import_rows(f"A Guest,{IBAN}")
    trio.run(record_charge, desk.venue, old.card.hex(), None)
    before_minor = desk.json("run")["total_minor"]
    old.top_up(late := event.open(event.till.device), 6_50)
    store_logs(desk.venue / "manager", late)

    plan = desk.json("run")
    assert (plan["total_minor"], [one["amount_minor"] for one in plan["held_back"]]) == (before_minor + 70, [5_80])
    shown = tapmesh("cases", "show", old.card.hex(), "--dir", desk.venue / "manager")
    assert "Suggested charge" not in shown and "charge --amount 'EUR 12.70'" in shown
    with running_office(desk.venue) as browser:
        history = browser.get(f"/wristbands?number={event.band.card.hex()}").text
        assert "Carried over +0.70" in history and "a manager has to decide" in history
        case = browser.get(f"/cases/show?case={old.card.hex()}")
        advice = browser.post("/cases/charge", case.fields("/cases/resolve")).text
        assert "by the clocks, EUR 6.90" in advice and "charge an amount of EUR 12.70" in advice
        assert "Suggested charge" not in case.text
        preview = browser.post("/cases/charge", case.fields("/cases/resolve") | {"amount": "6.90"})
        assert "EUR 6.90 in all" in preview.text
        browser.submit(preview, "/confirm")
    plan = desk.json("run")
    assert (plan["total_minor"], plan["held_back"]) == (before_minor + 6_50, [])


def test_money_left_on_a_replaced_wristband_is_paid_only_to_a_chosen_claim(desk):
    (event := desk.event).use_rules(RULES_ADJUSTMENTS)
    Wristband(event.venue, 2).reissue(event.till, event.band, 32_00)
    desk.receive_logs()
    desk.import_rows(f"A Finder,{IBAN}")
    (held,) = desk.json("run")["held_back"]
    assert (held["amount_minor"], held["reasons"]) == (5_00 + 32_00, ["replaced_wristband"])
    desk.run("choose", desk.claims()["3000"]["claim"])
    assert desk.json("run")["total_minor"] == 5_00 + 32_00


def unanswered_and_expiring(desk):
    with open_claims(desk.venue) as claims, open_holdings(desk.venue / "manager") as holdings:
        journal = read_journal(
            holdings, read_unpaid_claims(desk.venue, PayoutTotals(holdings.views.cards.payouts.all()), {})
        )
        expiries = plan_expiry(holdings, claims.store.load()).adjustments
    return journal.unanswered_claims, -sum(expiry.wristband_minor for expiry in expiries)


def test_a_claim_with_a_replaced_number_stops_the_expiry_and_is_paid_once_if_chosen(desk, request):
    event = desk.event
    between = Wristband(event.venue, 2)
    between.reissue(event.till, event.band, 37_00)
    Wristband(event.venue, 3).reissue(event.till, between, 37_00)
    ended = request.getfixturevalue("ended")
    ended.import_rows(f"Ann,{IBAN}")
    claim = ended.claims()["3000"]["claim"]
    assert ended.json("run")["payments"] == []
    assert unanswered_and_expiring(ended) == (1, 0)
    assert "balance of its replacement" in ended.run("choose", claim)
    ended.run("reject", claim)
    assert unanswered_and_expiring(ended) == (0, 37_00)
    ended.run("choose", claim)
    assert ended.json("run", "--sign")["total_minor"] == 37_00
    ended.export()
    ended.run("choose", claim)
    assert "There is nothing to pay" in ended.run("run")
    assert unanswered_and_expiring(ended) == (0, 0)
    assert sorted(listed["status"] for listed in ended.json("claims")["claims"]) == ["chosen", "exported"]


@pytest.mark.full
def test_a_returned_transfer_is_paid_again_once_or_rejected(ended):
    def pay_and_return():
        (payout,) = ended.json("list", ended.json("run", "--sign")["run"])["payouts"]
        assert payout["amount_minor"] == 37_00
        ended.export()
        assert Effect.NOTHING_CHANGED in ended.run("retry", claim, code=2)
        ended.run("returned", payout["payment_id"])
        assert "payouts retry" in ended.run("run")
        assert unanswered_and_expiring(ended) == (1, 0)

    ended.import_rows(f"Ann,{IBAN}")
    claim = ended.claims()["3000"]["claim"]
    pay_and_return()
    with running_office(ended.venue) as browser:
        listed = browser.submit(browser.get("/payouts"), "/payouts/claims")
        assert "Pay again Reject" in listed.text
        assert "Renewed claim" in browser.confirm(browser.submit(listed, "/payouts/decide", retry=claim)).text
    assert "already has a newer claim" in ended.run("retry", claim, code=2)
    pay_and_return()
    ended.run("reject", claim)
    assert unanswered_and_expiring(ended) == (0, 37_00)
    ended.run("retry", claim)
    assert ended.json("run")["total_minor"] == 37_00


def test_a_restored_office_learns_from_the_page_which_claims_were_rejected(ended):
    event, store = ended.event.open_page(), ended.venue / "claims.db"
    Guest(event).claim(OTHER_IBAN, "A Thief")
    with serving(event.server) as page:
        ended.run("fetch", "--page", page)
        backup, claim = store.read_bytes(), ended.claims()["2606"]["claim"]
        ended.run("reject", claim, "--page", page)
        store.write_bytes(backup)
        assert ended.json("run")["total_minor"] == 37_00, "the backup predates the rejection"
        assert ended.json("run", "--page", page)["payments"] == []
        ended.run("choose", claim, "--page", page)
        assert ended.json("run", "--page", page)["total_minor"] == 37_00, "a rejection can still be undone"


def test_claims_that_the_page_has_merely_lost_are_still_paid(ended):
    event = ended.event.open_page()
    Guest(event).claim()
    with serving(event.server) as page:
        ended.run("fetch", "--page", page)
        with closing(sqlite3.connect(event.directory / "page/claims.db")) as db, db:
            db.execute("DELETE FROM claim")
        assert ended.json("run", "--page", page)["total_minor"] == 37_00


def test_a_cutoff_must_cover_exported_payouts_unless_they_are_put_in_doubt(desk):
    event = desk.event
    claim = SimpleNamespace(id=bytes(16), wristband=event.band.card, payee=IBAN)
    left_out = SimpleNamespace(id=bytes(16), wristband=event.issue(2, 9_00).card, payee=IBAN)
    event.reverse(event.pay(left_out, 9_00), ReversalReason.CANCELLED)
    event.release(event.pay(claim, 37_00))
    desk.receive_logs()
    desk.import_rows(f"Ann,{IBAN}")

    def revoke(*options):
        return CliRunner().invoke(main, ["venue", "revoke", "Manager", "--cut=none", f"--venue={desk.venue}", *options])

    for options in ((), ("--dry-run",)):
        refused = revoke(*options)
        assert refused.exit_code == 2 and "excludes exported bank payouts (run 00000000)" in refused.output
    assert revoke("--exclude-payouts").exit_code == 0
    assert desk.json("run")["held_back"][0]["reasons"] == ["payout_in_doubt"]
    assert "Confirmed" in desk.run("confirm", "00000000")
    assert desk.json("run")["nothing_due"] == 1
    assert {payout["state"] for payout in desk.json("list", "00000000")["payouts"]} == {"released", "cancelled"}


def test_more_entries_than_fit_one_batch_are_appended(desk):
    entries = [(1000, b"")] * 600 + [(1000, bytes(30_000))] * 10
    DirectoryOffice(desk.venue, lambda: None, dict).append(entries)
    assert max(head.seq for heads in desk.ledger_heads().values() for head in heads) == len(entries)


@pytest.mark.parametrize("is_signed_before_copy", [False, True])
def test_run_that_was_lost_with_office_and_ledger_is_not_paid_again(ended, tmp_path, is_signed_before_copy):
    confirm_moved(ended.venue)
    ended.import_rows(f"Ann,{IBAN}")
    if is_signed_before_copy:
        ended.run("run", "--sign")
    (tmp_path / "new").mkdir()
    subprocess.run(["cp", "-a", "event", "ledger", "new"], cwd=tmp_path, check=True)
    ended.run("run", "--sign")
    assert "tapmesh venue backup" in ended.export()
    (entries,) = tmp_path.glob("bank/*.entries")
    paid = entries.stem.removeprefix("payouts-")

    ended.venue, event = tmp_path / "new/event", ended.event
    event.ledger = event.enter_context(closing(SqliteLedger(tmp_path / "new/ledger/settlement.db", event.venue.root)))
    confirm_moved(ended.venue)
    ended.run("run", "--sign")
    for blank in ((), ("--earlier-runs= ,",)):
        assert "may lack a run that your bank has paid" in ended.export(*blank, code=2)
    assert "could be paid twice" in ended.export("--earlier-runs", paid, code=2)
    tapmesh("device", "load", entries, "--dir", ended.venue)
    if not is_signed_before_copy:
        assert f"lacks {paid}" in ended.export("--earlier-runs=none", code=2)
    assert ("exported before" if is_signed_before_copy else "Left out") in ended.export("--earlier-runs", paid)
    assert "exported before" in ended.export(paid), "the question is asked only once"
    assert len({path.read_bytes() for path in tmp_path.rglob("*.xml")}) == 1


def test_original_office_asks_for_earlier_runs_if_another_ledger_acknowledged_the_sales(ended):
    ended.import_rows(f"Ann,{IBAN}")
    ended.run("run", "--sign")
    heads = [(log, log.head_seq, 0) for log in ended.event.logs]
    store_logs(ended.venue / "manager", acknowledgements(ended.event.venue, *heads))
    assert "--earlier-runs" in ended.export(code=2)
    assert "Submit each file" in ended.export("--earlier-runs=none")
    (answer,) = ended.venue.glob("runs-checked-*")
    answer.unlink()
    assert "exported before" in ended.export(ended.json("list")["runs"][0]["run"], "--earlier-runs=none")
    assert not answer.exists(), "repeating an old run says nothing about later ones"


def test_office_that_cannot_tell_a_copy_asks_for_earlier_runs_despite_an_earlier_answer(ended, monkeypatch):
    monkeypatch.setattr("mesh.shell.system.file_identity._read_birth_ns", lambda path: 0)
    confirm_moved(ended.venue)
    ended.import_rows(f"Ann,{IBAN}")
    ended.run("run", "--sign")
    key_inode = (ended.venue / "authority/root.key").stat().st_ino
    for marker in (ended.venue / "authority/here").iterdir():
        if marker.name != f"0-{key_inode}":
            marker.unlink()
    (ended.venue / f"runs-checked-0-{key_inode}-{ended.event.ledger.epoch.hex()}").touch()
    assert "--earlier-runs" in ended.export(code=2)
    assert "Submit each file" in ended.export("--earlier-runs=none")


def test_allowing_missing_taps_posts_and_pays_a_lost_tills_top_up(desk, monkeypatch):
    event = desk.event
    lost, band = event.venue.device("Lost till", Role.TILL), Wristband(event.venue, 2, mac_key=bytes(16))
    event.manager.append(Kind.DEVICE, lost.certificate.der)
    event.manager.append(Kind.SIGN_OFF, SignOff(SignOffType.LOST, lost.certificate.serial, 1, {}).encode())
    band.issue(event.till, 100_00)
    band.top_up(LogWriter(lost), 50_00)
    band.sell(event.bar, 10_00)
    desk.receive_logs()
    monkeypatch.setattr("mesh.office.payouts.planning.has_ledger", lambda views: True)
    desk.number = band.card.hex()
    desk.import_rows(f"Ann,{IBAN}")
    assert "SEPA transfers 1 EUR 140.00" in desk.run("run", "--allow-missing-taps")
    assert [one["reasons"] for one in desk.json("run")["held_back"]] == [["missing_taps"]], "a preview posts nothing"
    desk.run("run", "--allow-missing-taps", "--sign")
    assert "EUR 140.00" in desk.export()
    assert event.ledger.reports.wristband_balances().get(band.card, 0) == 0


@pytest.mark.parametrize("is_revoked", [False, True])
def test_no_run_is_signed_while_a_lost_till_may_have_replaced_a_wristband(desk, monkeypatch, is_revoked):
    event = desk.event
    lost, old, new = event.venue.device("Lost till", Role.TILL), Wristband(event.venue, 2), Wristband(event.venue, 3)
    event.manager.append(Kind.DEVICE, lost.certificate.der)
    if is_revoked:
        event.manager.append(Kind.REVOCATION, event.venue.revocation(lost))
    else:
        event.manager.append(Kind.SIGN_OFF, SignOff(SignOffType.LOST, lost.certificate.serial, 1, {}).encode())
    old.issue(event.till, 40_00)
    new.reissue(LogWriter(lost), old, 40_00)
    new.sell(event.bar, 6_00)
    desk.receive_logs()
    monkeypatch.setattr("mesh.office.payouts.planning.has_ledger", lambda views: True)
    desk.number = old.card.hex()
    desk.import_rows(f"Ann,{IBAN}")
    for options in ((), ("--allow-missing-taps",)):
        refusal = desk.run("run", "--sign", *options, code=2)
        assert f"may have issued {wristband_number(new.card)} as a replacement" in refusal


def test_run_and_export_do_not_load_the_event_for_each_step(ended):
    ended.import_rows(f"Ann,{IBAN}")
    with patch.object(CheckpointFile, "open", autospec=True, side_effect=CheckpointFile.open) as open_event:
        ended.run("run", "--sign")
        assert open_event.call_count == 3  # To find the guest page, to plan after fetching from it, and to sign.
        open_event.reset_mock()
        ended.export("--no-page")
        assert open_event.call_count == 3 + 2  # To draft, sign and finish. The desk's ledger also reads it twice.


def test_selecting_claims_computes_no_account(ended, monkeypatch):
    ended.import_rows(f"Ann,{IBAN}")
    with open_claims(ended.venue) as claims, open_holdings(ended.venue / "manager") as holdings:
        monkeypatch.setattr(view, "apply_rules", compute := Mock(wraps=view.apply_rules))
        assert len(current_claims(claims.store.load(), holdings.views.cards)) == 1
    assert not compute.called
