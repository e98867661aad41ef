"""The ledger's view of a night: provisional reports, losses, contacts, and the checkpoint of its views."""

import csv
import json
import shutil
from contextlib import closing, nullcontext
from copy import replace
from itertools import pairwise

import apsw
import pytest
import trio

from gateway.settlement import checkpoint
from gateway.settlement.accounting.holdings import LedgerHoldings
from gateway.settlement.checkpoint import VIEWS_FILE, keep_checkpoint, refresh_checkpoint
from gateway.settlement.reports.show import format_ledger
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.contacts import CONTACTS_FILE, ContactLog, keep_contacts_saved, read_contacts
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import BATCH_ENTRIES_MAX, UPSTREAM_WAIT_S
from mesh.payments.entries.heartbeat import Heartbeat
from mesh.payments.entries.night import EVERY_NIGHT, WriteOffBody
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.service.night import open_holdings, read_night
from mesh.payments.service.status_text import format_duration
from mesh.payments.storage import stored_state
from mesh.progress import use_display
from tests.support.factory import NOON_MS, Wristband
from tests.support.night.closing import ClosingNight, tapmesh
from tests.support.processes.programs import eventually
from tests.support.settlement.report_text import section
from tests.support.wording import Figure


@pytest.fixture
def event(tmp_path):
    return ClosingNight(tmp_path)


def waiting_for(event, *, without=()):
    """Return whom the reports wait for, after checking that every text, JSON and CSV report says the same."""
    ledger, gate = ("--dir", event.upload(without=without)), (event.replica(without=without), "--of", "Till")
    files = [gate[0] / f"{number}.csv" for number in range(6)]
    texts = [
        tapmesh("settlement", "show", *ledger),
        tapmesh("settlement", "takings", *ledger, "--csv", files[0], "--wristbands", files[1], "--products", files[2]),
        tapmesh("settlement", "stock", *ledger, "--csv", files[3], "--sales", files[4]),
        tapmesh("report", *gate, "--csv", files[5]),
    ]
    documents = [json.loads(tapmesh("settlement", command, *ledger, "--json")) for command in ("show", "stock")]
    documents.append(json.loads(tapmesh("report", *gate, "--json")))
    awaited = {one["device"]: one["reason"] for one in documents[0]["waiting_for"]}
    assert read_night(event.ledger).is_complete == (not awaited)
    for document in documents:
        assert (document["provisional"], document["waiting_for"]) == (bool(awaited), documents[0]["waiting_for"])
    for text in texts:
        notes = [line for line in text.splitlines() if "is provisional" in line]
        assert len(notes) == bool(awaited) and all(name in notes[0] for name in awaited)
    for path in files:
        header, *rows = csv.reader(path.read_text("utf-8-sig").splitlines())
        assert (header[-1] == "provisional") == bool(awaited)
        assert all(len(row) == len(header) and all(name in row[-1] for name in awaited) for row in rows)
    return awaited


@pytest.mark.full
def test_reports_are_provisional_until_the_night_is_complete_and_after_a_later_sale(event):
    event.close(event.till, event.bar)
    event.acknowledge()
    assert waiting_for(event, without=[event.bar, event.logs[-2]]) == {"Bar F": "not_closed"}
    assert waiting_for(event, without=[event.bar]) == {"Bar F": "entries_missing"}
    assert waiting_for(event) == {}

    later = event.open(event.bar.device)
    for _ in range(20):
        later.abort(bytes(16), b"")
    event.band.sell(later, 100)
    assert waiting_for(event) == {"Bar F": "not_closed"}
    event.open(event.bar.device, Lane.CONTROL).append(Kind.NIGHT_MARK, NightMark(NightEvent.OPENED, 2).encode())
    assert waiting_for(event) == {"Bar F": "not_closed", "Till": "not_closed"}


def test_written_off_and_revoked_devices_are_not_awaited(event):
    event.office.append(Kind.WRITE_OFF, WriteOffBody(event.bar.device.certificate.serial, EVERY_NIGHT, "").encode())
    event.office.append(Kind.REVOCATION, event.venue.revocation(event.till.device, (event.till, 1)))
    event.acknowledge()
    assert waiting_for(event, without=[event.bar]) == {}


def test_register_report_waits_for_acknowledgements_however_old_they_are(event, monkeypatch):
    monkeypatch.setattr(stored_state, "_RECENT_ENTRIES", 1)
    event.close(event.till, event.bar)
    assert "provisional (not settled: Bar F, Till)" in tapmesh("report", event.replica(), "--of", "Till")
    event.acknowledge()
    event.logs[-1].append(Kind.ACK_BATCH, b"")
    assert "is provisional" not in tapmesh("report", event.replica(), "--of", "Till")


def test_name_of_a_missing_bar_is_no_formula(tmp_path):
    event = ClosingNight(tmp_path, "=1+1")
    event.close(event.till)
    tapmesh("settlement", "takings", "--dir", event.upload(), "--wristbands", tmp_path / "left.csv")
    assert (tmp_path / "left.csv").read_text("utf-8-sig").splitlines()[1].endswith(",35.00,0.00,waiting for =1+1")


def test_damaged_ledger_is_not_archived(event):
    with closing(apsw.Connection(str(event.upload() / DATABASE_FILE))) as db:
        db.execute("UPDATE entry SET data = ? WHERE id = ?", (event.till.entries[1], event.bar.head_id))
    error = tapmesh("night", "close", event.ledger, "--incomplete", "--out", event.directory / "night.zip", code=4)
    assert "restore a backup" in error and not [*event.directory.glob("*night*")]


def test_losses_have_reasons_and_sum_to_their_accounts(event):
    Wristband(event.venue, 2).reissue(event.till, event.band, 3500)
    event.band.sell(event.bar, 750)
    unfunded, away = Wristband(event.venue, 3), event.open(event.venue.device("Till 2", Role.TILL))
    unfunded.issue(away, 400)
    unfunded.sell(event.bar, 400)
    ledger = event.upload(without=[away])
    report = json.loads(tapmesh("settlement", "show", "--dir", ledger, "--json"))
    assert [(loss["account"], loss["reason"], loss["amount_minor"]) for loss in report["losses"]] == [
        ("loss", "replaced_wristband", report["accounts"]["loss"]),
        ("suspense", "missing_entries", report["accounts"]["suspense"]),
    ]
    text = tapmesh("settlement", "show", "--dir", ledger)
    *cells, reason = section(text, "Losses")[1]
    assert cells == [report["losses"][0]["wristband"], "Bar F", "Loss", "7.50"]
    assert reason.startswith("a lost wristband was used")
    assert section(text, "Wristband money") == [
        ["Top-ups less payouts", "50.00"],
        ["+ Spent beyond the balance (lost)", "7.50"],
        ["+ In suspense", "4.00"],
        ["- Wristband sales less refunds", "26.50"],
        [f"= {Figure.OWED_TO_GUESTS}", "35.00"],
        ["The ledger balances."],
    ]


def test_idle_devices_are_told_from_dead_ones(event):
    now_ms, gate = NOON_MS + 3_600_000, event.gate.certificate.serial
    for device in (event.gate, event.bar.device):
        telemetry = event.open(device, Lane.TELEMETRY)
        telemetry.time_ms = now_ms - 300_000
        telemetry.append(Kind.HEARTBEAT, Heartbeat(600, "main").encode())

    def rows(contacts):
        with closing(SqliteLedger(event.upload() / DATABASE_FILE, event.venue.root, read_only=True)) as ledger:
            lines = list(format_ledger(ledger, now_ms, contacts))
        return [cells for title in ("Gateways", "Bars not closed") for cells in section(lines, title) if cells[1:]]

    assert rows({gate: now_ms - 2000}) == [
        ["Gateway", "Status", "Last update"],
        ["Gate", "Running", f"{format_duration(2)} ago"],
        ["Bar", "Status", "Last update"],
        ["Till", "Silent", f"{format_duration(3597)} ago"],
        ["Bar F", "Running", f"{format_duration(300)} ago"],
    ]
    assert rows({gate: now_ms - 1000 * UPSTREAM_WAIT_S})[1][1] == "Running", "its long poll is still open"
    silent_s = UPSTREAM_WAIT_S + 20
    assert rows({gate: now_ms - 1000 * silent_s})[1] == ["Gate", "Silent", f"{format_duration(silent_s)} ago"]


async def test_contacts_are_saved_in_the_background_and_survive_a_restart(tmp_path, autojump_clock):
    contacts = ContactLog({}, iter((1000, 2000)).__next__)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_contacts_saved, tmp_path, contacts)
        contacts.record(7)
        assert read_contacts(tmp_path) == {}
        await trio.sleep(3)
        await trio.to_thread.run_sync(eventually, lambda: read_contacts(tmp_path) == {7: 1000})
        contacts.record(8)
        nursery.cancel_scope.cancel()
    assert read_contacts(tmp_path) == {7: 1000, 8: 2000}
    for damage in ("", "[1]", '{"x": 1}', '{"7": "soon"}'):
        (tmp_path / CONTACTS_FILE).write_text(damage)
        assert read_contacts(tmp_path) == {}


@pytest.mark.parametrize("store", [ClosingNight.upload, ClosingNight.replica], ids=["ledger", "device"])
def test_progress_advances_within_a_long_log(event, store):
    for _ in range(BATCH_ENTRIES_MAX + 10):
        event.band.sell(event.bar, 1)
    directory = store(event)
    counts = [0]
    step = nullcontext(lambda done, total: counts.append(done))
    with use_display(lambda label: step), open_holdings(directory):
        assert counts[-1] > event.bar.head_seq
        assert all(0 < after - before <= BATCH_ENTRIES_MAX for before, after in pairwise(counts))


@pytest.fixture
def folded(monkeypatch):
    """The number of entries that each query or refresh has folded."""
    counts, fold_all = [], LedgerHoldings.fold_all

    def counting(self, *arguments):
        counts.append(self.count_unfolded())
        fold_all(self, *arguments)

    monkeypatch.setattr(LedgerHoldings, "fold_all", counting)
    return counts


def assert_checkpoint_changes_nothing(event):
    fresh = shutil.copytree(event.ledger, event.directory / "fresh", ignore=shutil.ignore_patterns(f"{VIEWS_FILE}*"))
    expected = repr(replace(read_night(fresh), unix_ms=0)).replace(str(fresh), str(event.ledger))  # Remedies name it.
    assert repr(replace(read_night(event.ledger), unix_ms=0)) == expected
    shutil.rmtree(fresh)


def test_checkpoint_is_continued_across_forks_and_revocations(event, folded, monkeypatch):
    monkeypatch.setattr(checkpoint, "_UNSAVED_ENTRIES_MAX", 1)
    event.band.clone().sell(event.bar, 3000)
    event.close(event.till)
    refresh_checkpoint(event.upload(), event.venue.root)
    event.band.sell(event.bar, 2000)
    assert len(read_night(event.upload()).cases) == 1
    assert folded[-1] == 1
    assert_checkpoint_changes_nothing(event)

    event.logs.append(event.bar.fork(2))
    event.band.sell(event.logs[-1], 100)
    for revocation in (None, event.venue.revocation(event.bar.device, (event.bar, 2))):
        if revocation is not None:
            event.office.append(Kind.REVOCATION, revocation)
        event.upload()
        assert_checkpoint_changes_nothing(event)
        refresh_checkpoint(event.ledger, event.venue.root)
        assert_checkpoint_changes_nothing(event)


def test_checkpoint_is_rebuilt_after_a_restore_or_damage(event, folded, monkeypatch):
    backup = shutil.copy(event.upload() / DATABASE_FILE, event.directory / "backup.db")
    event.close(event.till, event.bar)
    monkeypatch.setattr(checkpoint, "QUERY_LAG_ENTRIES", 0)
    assert read_night(event.upload()).is_complete
    for path in event.ledger.glob(f"{DATABASE_FILE}*"):
        path.unlink()
    shutil.copy(backup, event.ledger / DATABASE_FILE)
    assert not read_night(event.ledger).is_complete
    (event.ledger / VIEWS_FILE).write_bytes(b"damaged" * 1000)
    assert read_night(event.ledger).money.in_ledger_minor == 1500
    assert [count == 0 for count in folded] == [False, True] * 3, "each query refreshed it first"


@pytest.mark.full
async def test_service_refreshes_the_checkpoint_in_a_child_process(event, folded):
    reports, counts = [], iter((checkpoint.SERVICE_LAG_ENTRIES,))

    async def count_entries():
        if (count := next(counts, None)) is None:
            scope.cancel()
        return count or 0

    with pytest.MonkeyPatch.context() as patch, trio.CancelScope() as scope:
        patch.setattr(checkpoint, "_POLL_S", 0)
        await keep_checkpoint(event.upload(), count_entries, reports.append)
    read_night(event.ledger)
    assert (reports, folded) == ([], [0])
