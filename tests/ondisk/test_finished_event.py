"""Two nights of 0.2b and their payouts open whole, and continue.

Each guest paid 20.00 in cash onto a keyed wristband, at the bar of a trader who pays 10 % commission.

Guest  Bought            Then
ann    6.50 in night 1   was paid by SEPA transfer
bob    4.00 in night 2   was paid to a bank in New York
cem    3.00 in night 2   claimed after the payout run
deb                      donated the balance
"""

import json
import shutil
import subprocess
from xml.etree import ElementTree as ET

import pytest

from mesh.core.codec import decode_array
from tests.ondisk.festival import Festival
from tests.ondisk.figures import assert_same_json
from tests.ondisk.recorded_reports import assert_same_device_reports
from tests.support.processes.deployment import Reader
from tests.support.processes.event import unpack_event
from tests.support.processes.programs import eventually

pytestmark = pytest.mark.full
DUE_TO_TRADER = 1350 - 135 - 8000


@pytest.fixture
def event(tmp_path):
    with Festival(unpack_event("f832ccff-finished", tmp_path).directory) as unpacked:
        yield unpacked


def totals(event):
    (summary,) = event.report("settlement summary", "settlement")
    return [summary[f"{name}_minor"] for name in ("sold", "bank_payouts", "donated", "owed", "difference")]


def contents(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def test_reports_are_those_of_the_release_and_its_evidence_verifies(event, tmp_path):
    assert_same_device_reports(event)
    for command, recorded in json.loads((tmp_path / "office.json").read_bytes()).items():
        assert_same_json(json.loads(event.office(*command.split(), "--json")), recorded, command)
    assert totals(event) == [1350, 1350 + 1600, 2000, 1700, 0]
    event.run("settlement", "verify", "--dir", tmp_path / "settlement")
    options = ("--root", tmp_path / "gateway" / "root.pem", "--json")
    assert json.loads(event.run("night", "verify", tmp_path / "night-2.zip", *options))["is_complete"]
    statement = event.run("traders", "verify", tmp_path / "statements" / "statement-1-tess.zip", *options)
    assert json.loads(statement)["due_minor"] == DUE_TO_TRADER


def test_restored_office_exports_the_same_files_and_pays_only_the_late_claim(event, tmp_path):
    subprocess.run(["tar", "--extract", "--no-same-owner", "--file=event-backup.tar.gz"], cwd=tmp_path, check=True)
    shutil.move(tmp_path / "office" / "claims.db", tmp_path / "event")
    shutil.rmtree(tmp_path / "office")
    (tmp_path / "event").rename(tmp_path / "office")
    event.open()
    event.publish("venue", "publish")
    (run,) = json.loads(event.office("payouts", "list", "--json"))["runs"]
    event.export("again", run["run"])
    next(tmp_path.glob("again/*.entries")).unlink()
    assert contents(tmp_path / "again") == contents(tmp_path / "bank")
    (one,) = json.loads(event.publish("traders", "statement", "--out", tmp_path / "again", "--json"))["statements"]
    assert (one["number"], one["is_new"], one["due_minor"]) == (1, False, DUE_TO_TRADER)

    event.publish("payouts", "run", "--sign")
    event.export("late", "--earlier-runs", run["run"])
    (file,) = (path for path in (tmp_path / "late").iterdir() if path.suffix != ".entries")
    (transfer,) = ET.parse(file).iterfind(".//{*}CdtTrfTxInf")
    assert [transfer.findtext(f".//{{*}}{tag}") for tag in ("IBAN", "InstdAmt")] == ["AT611904300234573201", "17.00"]
    eventually(lambda: totals(event) == [1350, 1350 + 1600 + 1700, 2000, 0, 0])


def test_keyed_wristband_still_pays_unless_it_was_paid_out(event, tmp_path):
    assert decode_array((tmp_path / "cem").read_bytes(), bytes_max=2**20)[0] == 2, "the image's version"
    event.switch_rules()
    event.open()
    event.bar.kill()
    bar = Reader(tmp_path / "bar", event)
    bar.start(*event.network)
    assert bar.tap("sale 2", "cem")["balance_minor"] == 1500
    assert bar.tap("sale 2", "ann")["reason"] == "paid_out"
    eventually(lambda: totals(event) == [1550, 1350 + 1600, 2000, 1500, 0])
