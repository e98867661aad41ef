"""Assignments, payments and statements are recorded once, and survive a restore of the office."""

import re
import shlex
import shutil
from datetime import date
from pathlib import Path

import pytest

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.entries.trader import Amounts, Assignment, Commission, IssuedStatement, Payment
from tests.support.manual_figures import read_section
from tests.support.night.closing import tapmesh
from tests.support.settlement.trader_event import BEER, FRIES, Stall, TraderEvent


@pytest.fixture
def event(tmp_path):
    event = TraderEvent(tmp_path)
    event.run("assign", "Anna", "Bar A")
    event.bars[0].order(event.guest, BEER)
    return event


def files(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def page(issued):
    return Path(issued["evidence"]).with_suffix(".html").read_text("utf-8")


def test_repeated_commands_sign_nothing(event):
    event.run("pay", "Anna", "2,00", "--date", "2020-07-01")
    event.issue()
    signed, written = event.signed_by_office(), files(event.out)
    assert "already recorded" in event.run("assign", "ANNA", "bar a")
    assert "Already recorded" in event.run("pay", "Anna", "2.00")
    assert not event.issue()["Anna"]["is_new"]
    shutil.rmtree(event.out)
    event.issue()
    assert (event.signed_by_office(), files(event.out)) == (signed, written)


@pytest.mark.full
def test_payment_can_be_repeated_on_purpose_cancelled_and_recorded_again(event):
    (mistake,) = re.findall(r"cancel-payment (\w+)", event.run("pay", "Anna", "2.00"))
    event.run("pay", "Anna", "2.00", "--again")
    event.run("pay", "Anna", "0.50", "--received")
    assert "Cancelled" in event.run("cancel-payment", mistake)
    assert "Already cancelled" in event.run("cancel-payment", mistake)
    assert event.due() == {"Anna": 650 - 200 + 50}
    event.run("pay", "Anna", "2.00", "--again")
    assert event.due() == {"Anna": 300}


def test_late_entry_gives_a_correction_that_names_the_earlier_statement(event):
    a, b = event.bars
    event.run("assign", "Anna", "Bar B")
    b.order(event.guest, FRIES)
    a.close()
    b.close()
    event.late = {b}
    first = event.issue("--night", 1)["Anna"]
    assert (first["number"], first["due_minor"], first["provisional"]) == (1, 650, True)
    assert "Not yet closed and settled: Bar B." in page(first)
    assert "not an invoice" in page(first)
    event.late = set()
    second = event.issue("--night", 1)["Anna"]
    assert (second["number"], second["replaces"], second["due_minor"], second["provisional"]) == (2, 1, 1085, False)
    assert "Corrected statement 2" in page(second)
    assert "replaces statement 1" in page(second)
    assert re.search(r"Amount due +6.50 +4.35 +10.85", event.verify(second["evidence"]))
    assert "The event has not ended." in page(event.issue()["Anna"])
    event.mark(NightEvent.EVENT_ENDED, 1)
    assert not event.issue()["Anna"]["provisional"]


@pytest.mark.full
def test_restored_office_reuses_no_number_and_repeats_no_payment(event, tmp_path):
    shutil.copytree(event.home, tmp_path / "backup")
    event.run("pay", "Anna", "1.00")
    event.issue()
    event.upload()
    written, event.home, event.out = files(event.out), tmp_path / "backup", tmp_path / "again"
    assert "Already recorded" in event.run("pay", "Anna", "1.00")
    event.issue()
    assert files(event.out) == written
    event.bars[0].order(event.guest, FRIES)
    issued = event.issue()["Anna"]
    assert (issued["number"], issued["replaces"], issued["due_minor"]) == (2, 1, 985)


@pytest.mark.full
def test_office_that_lacks_the_sales_does_not_replace_a_statement(event):
    event.issue()
    arguments = ("statement", "--out", event.out, "--venue", event.home, "--no-mdns")
    assert "statement 1 was issued from more sales than office has" in tapmesh("traders", *arguments, code=2)


def test_restored_office_that_cannot_catch_up_refuses(tmp_path):
    tapmesh("venue", "init", tmp_path / "event", "--name", "Field", "--zone", "main", "--per-tap-cap", "50")
    shutil.copytree(tmp_path / "event", tmp_path / "backup")
    (marker,) = (tmp_path / "backup/authority/here").iterdir()
    marker.rename(marker.with_name("1"))  # Not every file system has birth times.
    arguments = ("statement", "--out", tmp_path / "out", "--venue", tmp_path / "backup", "--no-mdns")
    assert "was restored from a backup" in tapmesh("traders", *arguments, code=2)


@pytest.mark.full
def test_replacement_device_must_be_assigned_before_a_statement(event):
    spare = Stall(event, "bar a")
    spare.order(event.guest, FRIES)
    assert "has takings in night 1 and no trader" in event.overview()["warnings"][0]
    refusal = event.run("statement", "--out", event.out, code=2)
    event.run(*shlex.split(re.search(r"tapmesh traders (assign .*?)\. If", refusal)[1]))
    assert event.issue()["Anna"]["due_minor"] == 1085
    event.run("unassign", spare.device.certificate.fingerprint, "--night", "1")
    assert event.issue()["Anna"]["due_minor"] == 650


@pytest.mark.full
def test_records_of_a_revoked_manager_or_of_a_bar_have_no_effect(event):
    from_bar = event.bars[1].open_log(Lane.CONTROL)
    thief = event.open(event.venue.device("deputy", Role.MANAGER), Lane.CONTROL, [])
    day = date(2031, 7, 5)
    event.issue()
    for log in (from_bar, thief):
        log.append(Kind.TRADER_PAYMENT, Payment("Anna", day, 600).encode())
    for number in (2, 2**32 - 1):
        thief.append(Kind.TRADER_STATEMENT, IssuedStatement(number, "Anna", 0, day, 0, bytes(32), Amounts()).encode())
    event.office.append(Kind.REVOCATION, event.venue.revocation(thief.device))
    event.bars[0].order(event.guest, BEER)
    assert event.due() == {"Anna": 1300}
    assert "is ignored, because its manager was revoked" in event.overview()["warnings"][0]
    issued = event.issue()["Anna"]
    assert (issued["number"], issued["replaces"]) == (3, 1)


def test_traders_need_rules_4(tmp_path):
    assert "--newest-rules" in TraderEvent(tmp_path, rules=3).run("assign", "Anna", "Bar A", code=2)


@pytest.mark.full
def test_bad_input_is_refused_and_signs_nothing(event):
    signed = event.signed_by_office()
    for arguments, cause in {
        ("assign", "Ben", "Bar Z"): "no reader or till is named 'Bar Z'",
        ("assign", "two\nlines", "Bar B"): "must be one line",
        ("assign", " ", "Bar B"): "must be one line",
        ("assign", "Anna", "--commission", "101"): "not a percentage",
        ("assign", "Anna", "Bar B", "--from-night", "2", "--commission", "5"): "applies to all of a trader's nights",
        ("pay", "Ana", "5"): "known traders: 'Anna'",
        ("pay", "Anna", "0"): "above 0",
        ("pay", "Anna", "1.250"): "ambiguous",
        ("pay", "Anna", "5", "--date", "2999-01-01"): "in the future",
        ("cancel-payment", "12345678"): "no payment has the id",
        ("statement", "--out", event.out, "--night", "2"): "night 2 has not begun",
        ("statement", "--out", event.out, "--texts", "xx"): "unknown language",
    }.items():
        assert cause in event.run(*arguments, code=2)
    assert event.signed_by_office() == signed


@pytest.mark.full
def test_names_stay_text_in_the_page_the_csv_and_the_file_name(event):
    event.run("assign", (name := "=<b>../Käse</b>"), "Bar B")
    issued = event.issue(name, "--texts", "de", "--decimal-comma")[name]
    assert Path(issued["evidence"]) == event.out / "statement-1-b-käse-b.zip"
    assert "=&lt;b&gt;../Käse&lt;/b&gt;" in page(issued)
    assert "keine Rechnung" in page(issued)
    assert f"1;'{name};event" in Path(issued["evidence"]).with_suffix(".csv").read_text("utf-8")
    assert "differs" not in event.verify(issued["evidence"])
    assert "already exists with other contents" in event.run("statement", name, "--out", event.out, code=2)


@pytest.mark.full
def test_commands_of_the_manual_work(tmp_path, monkeypatch):
    event = TraderEvent(tmp_path)
    for bar in event.bars:
        bar.order(event.guest, BEER)
    monkeypatch.chdir(tmp_path)
    sections = (
        read_section("guide/set-up.md", "Assign bars to traders by command"),
        read_section("guide/accounts.md", "Issue statements and record payments by command"),
        read_section("guide/accounts.md", "Verify a statement as a trader"),
    )
    commands = re.findall(r"^tapmesh (.*)", "\n".join(sections), re.MULTILINE)
    for group, verb, *arguments in map(shlex.split, commands):
        printed = (
            tapmesh(group, verb, *arguments) if verb in {"root", "list", "verify"} else event.run(verb, *arguments)
        )
    assert "Statement 1 for Crêpes Marie is valid" in printed
    assert event.due() == {"Crêpes Marie": 1300 - 130 - 25 - 125_000, "Taco Truck": 8000}


@pytest.mark.full
def test_number_that_another_office_used_too_is_reported(event):
    event.issue()
    rival = IssuedStatement(1, "Anna", 1, date(2031, 7, 5), 0, bytes(32), Amounts())
    event.office.append(Kind.TRADER_STATEMENT, rival.encode())
    assert "statement number 1 was used twice" in event.overview()["warnings"][0]


@pytest.mark.full
def test_assignment_by_an_office_that_had_not_synced_is_reported(event):
    event.office.append(Kind.TRADER, Assignment(1, "Anna", Commission(900), range(1, 2), frozenset()).encode())
    assert "Check the bars and commissions of Anna" in event.overview()["warnings"][0]


@pytest.mark.full
def test_payment_that_the_statements_do_not_explain_gets_a_warning(event):
    assert "Warning" not in event.run("pay", "Anna", "1.00")
    event.issue("--night", 1)
    assert "Warning" not in event.run("pay", "Anna", "2.00")
    assert "EUR 3.50 was due to Anna" in event.run("pay", "Anna", "4.00")
    event.issue()
    assert "Anna owed the organiser EUR 0.50" in event.run("pay", "Anna", "0.50")
    assert "Warning" not in event.run("pay", "Anna", "1.00", "--received")


@pytest.mark.full
def test_payment_for_sales_after_the_last_statement_is_told_from_a_typo(event):
    event.issue("--night", 1)
    event.bars[0].order(event.guest, BEER)
    typo = " ".join(event.run("pay", "Anna", "130.00").split())
    assert "Warning" in typo and "EUR 13.00 was due to Anna" in typo
    event.run("cancel-payment", *re.findall(r"cancel-payment (\w+)", typo))
    right = " ".join(event.run("pay", "Anna", "13.00").split())
    assert "Warning" not in right and "Issue a new statement" in right
