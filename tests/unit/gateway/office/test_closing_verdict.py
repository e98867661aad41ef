"""The closing's two parts, and its one verdict on Closing, on Summary and in `tapmesh night finish`."""

import json
import re

import pytest

from mesh.payments.service.night_archive import ARCHIVED_FILE
from tests.support.backups import key_end
from tests.support.night.closing import tapmesh
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.settlement.mishap import Mishap

NETWORK = "--no-mdns", "--interface=127.0.0.1"


@pytest.fixture
def event(tmp_path, monkeypatch):
    """Night 1 is complete, and the guest has 200.00."""
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    monkeypatch.setattr("mesh.office.manager.collect_closed_devices", lambda: None)  # Slow in pytest.
    monkeypatch.chdir(tmp_path)
    event = Mishap(tmp_path)
    event.logs.append(acknowledgements(event.venue, (event.till.log, event.till.log.head_seq, 0)))
    event.command("night", "write-off", "Till", "Bar A", "Bar B")
    return event


@pytest.fixture
def settled(event):
    """The books are finished, but the only archive is from before the end."""
    archive(event)
    event.command("night", "end-event")
    event.command("adjust", "totals", "--cash", "200", "--card", "0")
    event.command("adjust", "paid", event.number, "150", "--note", "transfer")
    event.command("adjust", "expire")
    return event


def archive(event):
    return tapmesh("night", "close", event.home)


def back_up(event):
    copies = len(list(event.directory.glob("*.age")))
    tapmesh("venue", "recovery-key", "--venue", event.home, "--confirm", key_end(event.home))
    tapmesh("venue", "backup", f"{copies}.age", "--venue", event.home, "--no-ledger")


def document_in(printed):
    return json.loads(printed[printed.index("{") :])


def progress(event):
    document = document_in(tapmesh("night", "finish", "--dry-run", "--json", "--venue", event.home, *NETWORK))
    statuses = {step["step"]: step["status"] for step in document["steps"]}
    following = [name for name, status in statuses.items() if status == "next"]
    assert document["finished"] == document["verdict"].startswith("Finished") == (statuses["summary"] == "done")
    return document | {"statuses": statuses, "next": following}


def books(source):
    return document_in(tapmesh("settlement", "journal", source, "--json"))


def verdict_on(browser, path):
    return re.search(r'id="verdict"[^>]*>([^<]*)', browser.get(path).html)[1].strip()


def test_tonight_is_close_archive_and_back_up_and_then_nothing_is_next(event):
    assert progress(event)["next"] == ["archive"]
    archive(event)
    assert progress(event)["next"] == ["backup"]
    back_up(event)
    event.command("cases", "block", event.number)  # The next morning's work does not reopen the night.
    done = progress(event)
    assert (done["next"], done["statuses"]["end"]) == ([], "available")
    assert "nothing else is needed tonight" in done["verdict"]
    with running_office(event.home) as browser:
        tonight, later = browser.get("/closing").text.split("Tonight")[1].split("After the last night")
    assert re.findall(r"(Close the bars|Archive the nights|Back up the event) Done", tonight) == [
        "Close the bars",
        "Archive the nights",
        "Back up the event",
    ]
    assert "End the event Available" in later and "Next" not in later


def test_finished_needs_one_further_archive_and_waits_for_no_backup(settled):
    before = progress(settled)
    assert books(settled.home)["finished"] and not before["finished"]
    assert before["next"] == ["archive"] and "Still to do: archive night 1" in before["verdict"]
    assert books("night-1.zip")["balances_minor"] != books(settled.home)["balances_minor"]

    assert "Wrote night-1-version-2.zip" in archive(settled)
    after = progress(settled)
    assert after["finished"] and after["next"] == ["backup"] and after["verdict"].endswith("A backup is overdue.")
    archived = books("night-1-version-2.zip")
    assert archived["finished"] and archived["balances_minor"] == books(settled.home)["balances_minor"]

    back_up(settled)
    assert progress(settled)["next"] == [] and "backup" not in progress(settled)["verdict"]


def test_last_archive_is_not_asked_for_while_the_books_will_still_change(event):
    archive(event)
    back_up(event)
    event.command("night", "end-event")
    event.command("adjust", "totals", "--cash", "200", "--card", "0")
    waiting = progress(event)
    assert (waiting["next"], waiting["statuses"]["archive"]) == (["guests"], "waiting")


@pytest.mark.parametrize(
    "commands",
    [
        pytest.param(["adjust totals --cash 190 --card 0"], id="totals"),
        pytest.param(["adjust restore", "adjust expire"], id="expiry with the same balances"),
        pytest.param(["night end-event --undo"], id="resumed"),
    ],
)
def test_any_later_decision_outdates_the_last_archive(settled, commands):
    archive(settled)
    for command in commands:
        settled.command(*command.split())
    assert not progress(settled)["finished"]


def test_retiring_a_device_leaves_the_event_finished(settled):
    archive(settled)
    tapmesh("venue", "retire", "Bar B", "--venue", settled.home)
    assert progress(settled)["finished"]


@pytest.mark.parametrize("final", [None, 7, {"location": "x", "heads": {"zz": 1}}], ids=["0.6", "damaged", "bad head"])
def test_record_that_does_not_say_what_the_archive_has_needs_another(settled, final):
    archive(settled)
    record = settled.home / "manager" / ARCHIVED_FILE
    (night,) = json.loads(record.read_bytes())
    del night["final"]
    record.write_text(json.dumps([night if final is None else night | {"final": final}]))
    assert progress(settled)["next"] == ["archive"]


def test_pages_and_command_give_one_verdict_at_every_stage(event):
    stages = (
        lambda: None,
        lambda: archive(event),
        lambda: event.command("night", "end-event"),
        lambda: event.command("adjust", "totals", "--cash", "200", "--card", "0"),
        lambda: event.command("adjust", "expire"),
        lambda: archive(event),
    )
    verdicts = []
    for stage in stages:
        stage()
        verdicts.append(progress(event)["verdict"])
        assert event.command("night", "finish", "--dry-run").count(verdicts[-1][:30]) == 1
        with running_office(event.home) as browser:
            assert verdict_on(browser, "/closing") == verdict_on(browser, "/summary")
            assert verdict_on(browser, "/closing")[:30] == verdicts[-1][:30]
    assert len(set(verdicts)) == len(stages)
    assert [verdict.startswith("Finished") for verdict in verdicts] == [False] * 5 + [True]


def test_page_says_which_file_has_the_books(event):
    def archive_on_page():
        with running_office(event.home) as browser:
            return browser.confirm(browser.submit(browser.get("/closing"), "/closing/archive"))

    archive_on_page()
    event.command("night", "end-event")
    with running_office(event.home) as browser:
        assert "Night 1 Archive is out of date" in browser.get("/closing").text
    page = archive_on_page()
    assert "night-1-version-2.zip has every sale, payout and decision" in page.text
    assert {"night-1-version-2.zip", "night-1.zip (out of date)"} == set(re.findall(r">Download (.*?)<", page.html))


def test_file_of_the_same_name_elsewhere_does_not_vouch_for_an_outdated_download(event):
    with running_office(event.home) as browser:
        browser.confirm(browser.submit(browser.get("/closing"), "/closing/archive"))
    event.command("night", "end-event")
    assert "Wrote night-1.zip" in archive(event)
    with running_office(event.home) as browser:
        page = browser.get("/closing").text
    assert f"{event.directory.resolve() / 'night-1.zip'} has every sale" in page
    assert "Download night-1.zip (out of date)" in page


def test_last_steps_offer_to_erase_the_claims_and_erasing_leaves_the_event_finished(event):
    event.command("night", "end-event")
    event.command("adjust", "totals", "--cash", "200", "--card", "0")
    event.claim()
    assert "erase" not in json.dumps(progress(event)["steps"])
    event.command("adjust", "paid", event.number, "200", "--note", "transfer")
    archive(event)
    back_up(event)
    before = progress(event)
    assert before["finished"] and "tapmesh payouts erase --all" in json.dumps(before["steps"])
    with running_office(event.home) as browser:
        assert "/payouts#erase" in browser.get("/closing").links
        preview = browser.submit(browser.get("/payouts"), "/payouts/erase")
        assert "Erased 1 claim at the office." in browser.confirm(preview).text
        assert "/payouts#erase" not in browser.get("/closing").links
    after = progress(event)
    assert (after["verdict"], after["statuses"]) == (before["verdict"], before["statuses"])


def test_statement_that_is_issued_last_leaves_the_event_finished(settled):
    archive(settled)
    assert "final new" in settled.command("traders", "statement", "Tacos", "--out", settled.directory / "statements")
    assert progress(settled)["finished"]
