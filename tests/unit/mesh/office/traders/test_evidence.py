"""A trader recomputes its statement alone, and notices changes, also those that the organiser signs."""

import json
import shutil
from copy import replace
from pathlib import Path
from zipfile import ZipFile

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.office.traders.evidence import EVIDENCE, verify_evidence
from mesh.office.traders.excerpts import Excerpt
from mesh.office.traders.figures import compute_figures
from mesh.office.traders.spreadsheet import render_csv
from mesh.office.traders.statement_json import decode_statement, encode_statement
from mesh.payments.archive.container import create_signed_zip
from mesh.payments.archive.logs import log_member
from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.formats.format_history import StatementFormat, _Since
from tests.support.factory import Venue
from tests.support.night.closing import tapmesh
from tests.support.settlement.trader_event import BEER, CASH, FRIES, TraderEvent

pytestmark = pytest.mark.proves("C9")


@pytest.fixture(scope="module")
def event(tmp_path_factory):
    """Anna has Bar A in night 1, with three sales. Ben has it in night 2, and Bar B in both."""
    event = TraderEvent(tmp_path_factory.mktemp("traders"))
    a, b = event.bars
    event.run("assign", "Anna", "Bar A", "--night", "1", "--commission", "10")
    event.run("assign", "Ben", "Bar A", "--from-night", "2")
    event.run("assign", "Ben", "Bar B")
    for payer in (CASH, event.guest, event.guest):
        a.order(payer, BEER)
    event.sold = a.log
    b.order(event.guest, FRIES)
    a.next_night()
    a.order(event.guest, FRIES)
    for bar in event.bars:
        bar.close()
    event.mark(NightEvent.EVENT_ENDED, 2)
    event.evidence = {name: Path(one["evidence"]) for name, one in event.issue().items()}
    return event


class Forgery:
    """A copy of Anna's evidence file, which the organiser changes and signs again."""

    def __init__(self, event, directory):
        self.event, self.path = event, directory / "forged.zip"
        with ZipFile(event.evidence["Anna"]) as archive:
            self.members = {name: archive.read(name) for name in archive.namelist()}
        self.statement = decode_statement(self.members["statement.json"])
        (self.bar,) = self.statement.contents.bars

    def store(self, entries, log=None):
        self.members[log_member((log or self.event.sold).log_id)] = b"".join(
            one.hex().encode() + b"\n" for one in entries
        )

    def state(self, *bars):
        self.statement = replace(self.statement, contents=replace(self.statement.contents, bars=bars))
        self.members["statement.json"] = encode_statement(self.statement)
        self.members["statement.csv"] = render_csv(self.statement, decimal_comma=False)

    def recompute(self, entries, excluded=(), **changes):
        """Make the statement agree with these entries of the money log."""
        log_id, root = self.event.sold.log_id, self.event.venue.root
        batches = [validate_batch(log_id, entries[1:])]
        excerpt = Excerpt(log_id, parse_genesis(entries[0], root), batches, frozenset(excluded))
        self.store(entries)
        self.state(
            replace(self.bar, logs=(excerpt.summary(),), figures=compute_figures(excerpt.posted(root)), **changes)
        )

    def verify(self, code=3, signer=None):
        signer = signer or self.event.office.device
        self.path.unlink(missing_ok=True)
        with create_signed_zip(self.path, signer.certificate, signer.sign, EVIDENCE) as archive:
            for name, data in self.members.items():
                archive.writestr(name, data)
        return self.event.verify(self.path, code=code)


@pytest.fixture
def forgery(event, tmp_path):
    return Forgery(event, tmp_path)


def test_evidence_and_certificate_suffice(event, tmp_path):
    copy = shutil.copy(event.evidence["Anna"], tmp_path)
    result = json.loads(event.verify(copy, "--json"))
    assert (result["due_minor"], result["provisional"], result["is_page_reproduced"]) == (1300 - 195, False, True)
    assert (result["not_closed"], result["missing_entries"], result["unexplained_entries"]) == ([], 0, 0)
    printed = event.verify(event.evidence["Anna"])
    assert all(phrase in printed for phrase in ("On the signer's word", "wristband id", ".csv is the signed document"))


def test_evidence_has_no_entry_of_another_trader_or_of_the_office(event):
    with ZipFile(event.evidence["Anna"]) as archive:
        everything = b"\n".join(map(archive.read, archive.namelist()))
    present = [(log, one) for log in event.logs for one in log.entries if one.hex().encode() in everything]
    assert {log.device.certificate.name for log, _ in present} == {"Bar A"}
    is_money = {log: parse_genesis(log.entries[0], event.venue.root).lane is Lane.MONEY for log, _ in present}
    assert [one for log, one in present if is_money[log]] == event.sold.entries
    assert b"Ben" not in everything


@pytest.mark.parametrize("suffix", [".html", ".csv"])
def test_edited_document_is_detected(event, tmp_path, suffix):
    copy, original = Path(shutil.copy(event.evidence["Anna"], tmp_path)), event.evidence["Anna"].with_suffix(suffix)
    copy.with_suffix(suffix).write_bytes(original.read_bytes().replace(b"11.05", b"11.50"))
    assert "it was edited" in event.verify(copy, code=3)
    assert "it was edited" in event.verify(copy, event.evidence["Ben"].with_suffix(suffix), code=3)


def test_changed_or_foreign_file_is_detected(event, tmp_path):
    data = event.evidence["Anna"].read_bytes()
    (tmp_path / "changed.zip").write_bytes(data[:99] + bytes([data[99] ^ 1]) + data[100:])
    assert "changed or damaged" in event.verify(tmp_path / "changed.zip", code=3)
    assert "did not write it" in tapmesh("night", "verify", event.evidence["Anna"], "--root", event.root, code=3)
    root = Venue("other").device("x", Role.READER).write_directory(tmp_path / "other") / "root.pem"
    assert "another venue" in tapmesh("traders", "verify", event.evidence["Anna"], "--root", root, code=3)


def test_only_a_manager_may_sign(event, forgery):
    assert "is not a manager" in forgery.verify(signer=event.bars[0].device)


def test_signer_cannot_change_the_figures(forgery):
    forgery.state(replace(forgery.bar, figures=replace(forgery.bar.figures, owed_minor=650)))
    assert "differ from its entries" in forgery.verify()


def test_signer_cannot_sign_another_csv_and_another_page_is_named(forgery):
    forgery.members["statement.html"] += b"<p>Paid in full."
    assert "The HTML page, which differs" in forgery.verify(code=0)
    forgery.members["statement.csv"] = forgery.members["statement.csv"].replace(b"11.05", b"1.05")
    assert "CSV file differs" in forgery.verify()


@pytest.mark.parametrize("seq", [1, 5])
def test_signer_cannot_alter_an_entry(event, forgery, seq):
    entries = list(event.sold.entries)
    entries[seq] = entries[seq].replace((650).to_bytes(2), (550).to_bytes(2))
    forgery.store(entries)
    assert "was altered" in forgery.verify()


def test_signer_cannot_drop_an_entry(event, forgery):
    forgery.store(event.sold.entries[:1] + event.sold.entries[2:])
    assert "added to or removed from" in forgery.verify()


def test_signer_cannot_hide_the_last_sale_from_the_bars_close(event, forgery):
    forgery.recompute(event.sold.entries[:-2])
    assert "were left out: its own close names 2 more" in forgery.verify()


def test_signer_who_also_hides_the_close_is_not_believed(event, forgery):
    del forgery.members[log_member(bytes.fromhex(forgery.bar.close.log))]
    forgery.recompute(event.sold.entries[:-2], close=None)
    assert "which have no valid close: Bar A (night 1)" in forgery.verify(code=0)


def test_tap_that_the_signer_excludes_is_named(event, forgery):
    forgery.recompute(event.sold.entries, excluded=[event.sold.ids[2][:16]])
    assert "1 entry with taps of EUR 6.50 must not count" in forgery.verify(code=0)


def test_signer_cannot_add_an_entry(event, forgery):
    longer = event.sold.fork()
    longer.append_forged(Kind.SALE, b"")
    forgery.recompute(longer.entries)
    assert "was altered" in forgery.verify()


def test_signer_cannot_add_another_bars_log(event, forgery):
    forgery.store((log := event.bars[1].logs[0]).entries, log)
    assert "does not count its entry 1" in forgery.verify()


def test_signer_cannot_count_a_night_twice(forgery):
    forgery.state(forgery.bar, forgery.bar)
    assert "twice" in forgery.verify()


@pytest.mark.parametrize("data", [b"", b"[]", b'{"number": 1}', b"[" * 10_000])
def test_malformed_data_is_refused(forgery, data):
    forgery.members["statement.json"] = data
    assert "malformed" in forgery.verify()


def test_newer_version_asks_for_an_upgrade(event, forgery):
    forgery.members = {"statement.json": json.dumps({"version": StatementFormat.latest().version + 1})}
    message = forgery.verify(code=2)
    assert "Upgrade tapmesh" in message and "not a valid" not in message
    assert "is not a manager" in forgery.verify(signer=event.bars[0].device)


@pytest.mark.parametrize("version", [0, "1", True, None])
def test_malformed_version_is_refused(forgery, version):
    data = json.loads(forgery.members["statement.json"])
    forgery.members["statement.json"] = json.dumps(data | {"version": version})
    assert "malformed" in forgery.verify()


def test_new_column_leaves_issued_files_valid_and_unchanged(event, tmp_path, monkeypatch):
    def render_with_new_column(statement, **options):
        csv = render_csv(statement, **options)
        return csv.replace(b"\r\n", b",new\r\n") if statement.contents.format.has_new_column else csv

    issued = event.evidence["Anna"].read_bytes()
    newer = StatementFormat(StatementFormat.latest().version + 1)
    monkeypatch.setattr(StatementFormat, "has_new_column", _Since(newer.version), raising=False)
    for module in ("office", "evidence"):
        monkeypatch.setattr(f"mesh.office.traders.{module}.render_csv", render_with_new_column)
    assert not event.issue()["Anna"]["is_new"]
    assert event.evidence["Anna"].read_bytes() == issued
    assert "is valid" in event.verify(event.evidence["Anna"])

    monkeypatch.setattr(event, "out", tmp_path)
    verified = verify_evidence(Path(event.issue()["Anna"]["evidence"]), event.venue.root)
    assert (verified.statement.number, verified.statement.contents.format) == (1, newer)
    assert b",new" in verified.documents.csv
