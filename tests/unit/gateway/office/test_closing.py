"""The closing's steps and its preview, on the pages and in `tapmesh night finish`."""

import json
import re
import shlex
from copy import replace
from unittest.mock import Mock, patch

import pytest
from click.testing import CliRunner

from gateway.office import replica
from gateway.office.commands.publish import Publication
from gateway.office.form_data import FIELDS_MAX
from mesh.cli import main
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.core.log_flags import LogFlag
from mesh.office.closing import plan
from mesh.payments.entries.end import EndBody, UnfinishedTap
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night import shifts
from mesh.payments.views.night.assemble import NightReporter
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.payouts import PayoutsView
from mesh.shell.storage.checkpoint_file import CheckpointFile
from tests.support.factory import LogWriter, Wristband
from tests.support.night.closing import tapmesh
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.settlement.mishap import Mishap


@pytest.fixture
def event(tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    monkeypatch.setattr("mesh.office.manager.collect_closed_devices", lambda: None)  # Slow in pytest.
    return Mishap(tmp_path)


@pytest.fixture
def ended(event):
    """The guest's top-up of 50.00 was torn. Another guest has 10.00."""
    event.bystander = Wristband(event.venue, 2)
    event.bystander.issue(event.till.log, 10_00)
    control = LogWriter(event.till.device, Lane.CONTROL)
    torn = UnfinishedTap(b"t" * 16, Operation.TOP_UP, 50_00, event.guest.card)
    control.append(Kind.END, EndBody(None, (torn,)).encode())
    event.logs += [control, acknowledgements(event.venue, (event.till.log, event.till.log.head_seq, 0))]
    event.command("night", "write-off", "Till", "Bar A", "Bar B")
    event.command("night", "end-event")
    return event


def preview_of(browser):
    return browser.submit(browser.get("/closing"), "/closing/settle")


def change_last_row(browser, preview, option):
    return browser.submit(preview, "/confirm", **{re.findall(r'name="(row-[^"]+)"', preview.html)[-1]: option})


def test_changed_row_is_previewed_before_it_is_signed_and_can_be_revised(ended):
    with running_office(ended.home) as browser:
        assert "Resolve open items Next" in browser.get("/closing").text
        changed = change_last_row(browser, preview_of(browser), "reject")
        assert "Nothing is signed yet" in changed.text and "Reject Change" in changed.text and not ended.listed()
        assert "Resolve open items Done" in browser.confirm(changed).text and ended.balance() == 200_00
        changes = browser.get("/changes").text
        assert "Resolved 1 item of 1: guests get EUR 0.00" in changes and "Leave open" not in changes
        revision = {"wristband": ended.number, "decide": "accept"}
        browser.confirm(browser.submit(browser.get("/adjustments"), "/adjustments/missing-taps", **revision))
    assert ended.balance() == 250_00


def test_entry_that_arrives_after_the_preview_needs_another_confirmation(ended):
    with running_office(ended.home) as browser:
        preview = preview_of(browser)
        credit = "50", f"--to=wristband:{ended.number}", "--from=till:Till", "--replaces=none", "--note=torn"
        ended.command("adjust", "correct", *credit)
        again = browser.confirm(preview)
        assert "Nothing is signed yet" in again.text and len(ended.listed()) == 1
        assert "Resolved 1 item" in browser.confirm(again).text
    assert ended.balance() == 250_00


def test_a_snapshot_of_an_ended_event_includes_its_journal_and_reads_the_payouts_once(ended, monkeypatch):
    build_journal = Mock(wraps=replica.build_journal)
    monkeypatch.setattr(replica, "build_journal", build_journal)
    read_payouts = Mock(return_value=())
    monkeypatch.setattr(PayoutsView, "all", read_payouts)
    loader = replica.Loader(ended.home, Mock(synced_at=None), on_report=lambda report: loader.stop())
    loader.run()
    assert build_journal.call_count == 1
    assert loader.latest.journal.has_unsigned_outcomes
    assert (build_journal.call_count, read_payouts.call_count) == (1, 1)


@pytest.mark.full
def test_every_action_that_finalises_money_begins_with_the_preview(ended):
    routes = "payouts/run payouts/export adjustments/paid adjustments/expire traders/pay traders/statements"
    with running_office(ended.home) as browser:
        page = browser.get("/adjustments")
        for route in (*routes.split(), "tickets/refunds"):
            assert "Resolve these open items first?" in browser.post(f"/{route}", page.fields("/adjustments/paid")).text
        assert not ended.listed()
        payment = browser.confirm(browser.submit(page, "/adjustments/paid", wristband=ended.number, amount="250"))
        assert "Paid by hand" in payment.text and 'role="alert"' not in payment.html and ended.balance() == 250_00
        assert "Resolved 1 item of 1: guests get EUR 50.00" in browser.get("/changes").text
        browser.confirm(payment)
    assert ended.balance() == 0


@pytest.mark.full
def test_row_that_is_left_open_stays_so_and_holds_up_no_other_payment(ended):
    def pay(amount):
        number = wristband_number(ended.bystander.card)
        return browser.submit(browser.get("/adjustments"), "/adjustments/paid", wristband=number, amount=amount)

    with running_office(ended.home) as browser:
        payment = browser.confirm(change_last_row(browser, pay("4"), "open"))
        assert "Signed 1 adjustment" in browser.confirm(payment).text
        assert "Signed 1 adjustment (paid by hand): EUR 6.00 from wristband" in browser.confirm(pay("6")).text
        assert "Resolve open items Next" in browser.get("/closing").text
    assert [row["reason"] for row in ended.listed()] == ["paid_by_hand"] * 2


@pytest.mark.full
def test_preview_with_more_rows_than_a_form_has_fields_is_changed_and_confirmed(ended, monkeypatch):
    def many_rows(holdings, answers, only):
        for row in plan.interrupted_tap_outcomes(holdings, answers, only):
            yield row
            yield from (replace(row, id=f"z{index}", entries=()) for index in range(FIELDS_MAX))

    monkeypatch.setattr(plan, "_AFTER_THE_END", [many_rows])
    with running_office(ended.home) as browser:
        changed = change_last_row(browser, preview_of(browser), "open")
        assert "Open items 1,001" in changed.text and changed.text.count("Leave open Change") == 1
        assert "Resolved 1 item" in browser.confirm(changed).text


def test_revoked_device_counts_as_stolen_and_a_trader_is_paid_during_the_event(event):
    event.sell_unseen(30_00)
    event.revoke_bar_a()
    assert "Bar A counts as stolen" in event.command("night", "finish", "--dry-run")
    assert "Accept. Guest EUR -30.00" in event.command("night", "finish", "--dry-run", "--not-stolen", "Bar A")
    with running_office(event.home) as browser:
        preview = browser.submit(browser.get("/traders"), "/traders/pay", amount="30")
        assert "Was Bar A stolen?" in preview.text and "Reject Change" in preview.text
        cleared = browser.submit(preview, "/confirm", **{f"stolen-{event.dead.serial}": "no"})
        assert "Recorded payment" in browser.confirm(browser.confirm(cleared)).text
    assert event.balance() == 169_00


def test_paid_trader_may_still_need_a_final_statement(event):
    event.sell_unseen(30_00)
    event.logs.append(acknowledgements(event.venue, (event.till.log, event.till.log.head_seq, 0)))
    event.command("night", "write-off", "Till", "Bar A", "Bar B")
    event.command("night", "end-event")
    with running_office(event.home) as browser:
        assert "Issue the final statements" in browser.get("/closing").text
        preview = browser.submit(browser.get("/traders"), "/traders/pay", amount="30")
        assert "Recorded payment" in browser.confirm(preview).text
        assert "Nothing is owed. Check that each trader has a final statement." in browser.get("/closing").text


def test_dead_reader_is_written_off_for_good_even_without_known_sales_and_a_stolen_one_is_revoked(event):
    event.sell_unseen(30_00)
    event.deliver()
    with running_office(event.home) as browser:
        page = browser.get("/closing")
        assert "Close the bars Next" in page.text and "Pay the guests Not yet" in page.text
        stolen = browser.submit(page, "/closing/sign-off", device=str(event.dead.serial), decision="stolen")
        assert stolen.fields("/devices/revoke")["device"] == [event.dead.device.certificate.fingerprint]
        done = browser.confirm(
            browser.submit(page, "/closing/sign-off", device=[str(bar.serial) for bar in event.bars], decision="lost")
        )
        assert "Written off permanently: Bar A, Bar B" in done.text
        assert re.findall(r'name="device" value="(\d+)"', done.html) == [str(event.till.serial)]


def test_count_of_warnings_includes_those_of_backends(ended, monkeypatch):
    warnings = [Problem(code, Severity.WARNING, "", code, "") for code in ("backend_behind", "drawer_difference")]
    report = NightReporter.report
    monkeypatch.setattr(NightReporter, "report", lambda self, *_, **__: replace(report(self), problems=tuple(warnings)))
    with running_office(ended.home) as browser:
        assert "See all 2 warnings" in browser.get("/closing").text


def test_refund_lists_follow_the_preview(ended):
    with running_office(ended.home) as browser:
        fields = browser.get("/tickets").fields("/tickets/upload") | {"decimal_comma": "on"}
        page = browser.confirm(browser.post("/tickets/refunds", fields))
        lists = [browser.get(link) for link in page.links if "refunds.csv" in link]
    assert len({file.headers["content-disposition"] for file in lists}) == 2
    assert all(b";" in file.body for file in lists)


def test_command_previews_changes_and_signs_once(ended):
    options = "--dry-run", "--json", "--venue", ended.home, "--no-mdns", "--interface=127.0.0.1"
    printed = tapmesh("night", "finish", *options)
    preview = json.loads(printed[printed.index("{") :])
    (row,) = preview["outcomes"]
    assert (row["chosen"], row["guest_minor"], preview["is_signed"]) == ("accept", 50_00, False)
    assert [step["step"] for step in preview["steps"] if step["status"] == "next"] == ["settle"]
    for change, error in (("x", "takes ID=OUTCOME"), ("x=open", "no open row"), (f"{row['id']}=x", "has no outcome")):
        assert error in ended.command("night", "finish", "--change", change, code=2)
    assert "Left open: 1" in ended.command("night", "finish", "--change", f"{row['id']}=open") and not ended.listed()
    signed = ended.command("night", "finish")
    assert "Resolved 1 item" in signed and "Resolve open items Done" in signed and ended.balance() == 250_00
    assert "There was nothing to sign" in ended.command("night", "finish", "--yes")


@pytest.mark.parametrize("is_ledger_reached", [True, False])
def test_bars_stay_closed_while_the_ledger_confirms_the_outcomes(ended, monkeypatch, is_ledger_reached):
    def sync(venue, **_):
        """Replace the gateway's log by one in which the ledger has the till's sales, and perhaps the decisions."""
        with open_holdings(venue / "manager") as holdings:
            decisions = holdings.views.closes.awaited_postings() if is_ledger_reached else {}
        heads = ((Mock(log_id=log_id), seq, 0) for log_id, seq in decisions.items())
        ended.logs[-1] = acknowledgements(ended.venue, (ended.till.log, ended.till.log.head_seq, 0), *heads)
        ended.deliver()
        return Publication(venue, reached=["gate"])

    monkeypatch.setattr("gateway.office.commands.publish.sync_with_devices", sync)
    uplink = ended.venue.device("uplink", Role.GATEWAY)
    ended.logs.insert(-1, LogWriter(uplink, Lane.CONTROL, flags=LogFlag.ACKNOWLEDGES_DECISIONS))
    printed = ended.command("night", "finish")
    assert "Resolved 1 item" in printed and "Close the bars Done" in printed
    assert f"Resolve open items {'Done' if is_ledger_reached else 'Next'}" in printed
    assert ("has yet to confirm" in printed) == ("Archive the nights Not yet" in printed) != is_ledger_reached


def test_second_preview_reads_no_sale_and_syncs_with_one_open_manager(ended, monkeypatch):
    monkeypatch.setattr(shifts, "posted_entries", read_log := Mock(wraps=shifts.posted_entries))
    first = ended.command("night", "finish", "--dry-run")
    assert read_log.called
    read_log.reset_mock()
    with patch.object(CheckpointFile, "open", autospec=True, side_effect=CheckpointFile.open) as open_event:
        assert ended.command("night", "finish", "--dry-run") == first
    assert not read_log.called
    assert open_event.call_count == 3  # The sync, the preview and the steps.


def test_listed_commands_run_as_printed(ended, monkeypatch):
    monkeypatch.chdir(ended.directory)
    network = "--no-mdns", "--interface=127.0.0.1"
    printed = tapmesh("night", "finish", "--venue", ended.home, *network)
    commands = [shlex.split(line.replace("AMOUNT", "0")) for line in re.findall(r"  tapmesh (.*)", printed)]
    assert len(commands) == 10
    for words in commands:
        syncs = "--venue" in words and "backup" not in words
        result = CliRunner().invoke(main, [*words, *(network if syncs else ())], catch_exceptions=False)
        assert not re.search("Missing|No such|no device directory|no enrolled device", result.output), words
        assert "--help" in words or str(ended.home) in words


@pytest.mark.parametrize("command", ["night", "report", "status", "settlement takings", "log ls"])
def test_read_only_command_reads_the_manager_of_an_event_directory(ended, command):
    of_event = CliRunner().invoke(main, [*command.split(), "--dir", str(ended.home)])
    of_manager = CliRunner().invoke(main, [*command.split(), "--dir", str(ended.home / "manager")])
    assert of_event.stdout and of_event.exit_code == of_manager.exit_code


def test_ledger_report_of_an_event_directory_asks_for_the_ledger(event):
    assert "ledger's directory" in " ".join(tapmesh("settlement", "summary", "--dir", event.home, code=2).split())


def test_corrections_are_not_called_a_further_night(event):
    event.other.next_night()
    event.guest.sell(event.other.log, 5_00)
    event.logs.append(
        acknowledgements(event.venue, *((bar.log, bar.log.head_seq, 0) for bar in (event.till, event.other)))
    )
    event.command("night", "write-off", "Till", "Bar A", "Bar B", "--night", "1")
    event.command("night", "end-event", "--night", "1")
    with running_office(event.home) as browser:
        browser.confirm(browser.submit(browser.get("/closing"), "/closing/archive"))
        closing = browser.get("/closing")
        assert "no up-to-date archive of the corrections" in closing.text
        assert "Archive the nights Not yet" in closing.text, "paying the guest would outdate it again"
        assert "Archived the corrections" in browser.confirm(browser.submit(closing, "/closing/archive")).text


@pytest.mark.parametrize("state", ["event", "ended"])
def test_archiving_announces_a_next_night_only_until_the_event_has_ended(request, state):
    event = request.getfixturevalue(state)
    event.deliver()
    with running_office(event.home) as browser:
        preview = browser.submit(browser.get("/closing"), "/closing/archive").text
    printed = tapmesh("night", "close", event.home, "--incomplete", "--out", event.directory / "night.zip")
    for text in (preview, printed):
        assert ("The next night begins" in text) == (state == "event")
