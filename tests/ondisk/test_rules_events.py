"""An event keeps the figures that its release gave it under each version of the rules. See `make_rules_event.py`.

Each guest paid in 20.00, and lea 18.00. Truck belongs to a trader. Stolen was revoked, and Lost never synced.

Guest  From rules  What happened
ann    1           spent 2.00, and her clone 3.00 at Stolen
bob    1           spent 4.00, and his clone was topped up by 10.00 at Stolen
cem    1           spent 5.00, and his clone 6.00 and 1.20 at Lost, and then 7.00 at Bar
deb    1           spent 5.50, and her clone 4.50; a manager unblocked her copy, and a till credited it 1.00
eve    1           topped up 15.00 at Lost, and spent 8.00
fay    1           topped up 12.00 at Bar, which had not synced when her wristband was replaced
gus    1           spent 26.00 after a top-up of 9.00 that was cancelled, but had reached his wristband
hal    1           spent 3.30 at Lost, and showed his wristband at a till
ian    1           spent 1.70 at Lost, and showed his wristband at a bar
joe    1           spent 2.40, and left while it was being voided
kim    2           bought a beer for 6.00 and its cup for 2.00, and returned three cups
lea    6           had a reissue that never reached the new wristband, which Lost then issued with 5.00

Rules 1 have no decision about deb. Under rules 2 no office signs one, so it was added to the manager's log with the
modules of 0.2a, and 0.1b ignored it. Nights are archived from rules 3 on, and traders get statements from rules 4 on.
"""

import json
from contextlib import closing

import pytest

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.errors import PeerError
from mesh.office.traders.evidence import verify_evidence
from mesh.payments.archive.archive import open_archive
from mesh.payments.formats.rules_history import INTRODUCED_IN, LATEST_VERSION, rules_of
from mesh.shell.identity.keys import load_identity
from tests.ondisk.figures import assert_same_json
from tests.ondisk.recorded_reports import parse_json_lines
from tests.support.night.closing import tapmesh
from tests.support.processes.event import unpack_event

RECORDED_BY = {1: "13490da", 2: "68aeeda", 3: "73e99c44", 4: "f832ccff", 5: "e6bce949", 6: "24ce76de", 7: "522575ca"}
CHANGE_THE_LEDGER = [
    "excludes_uncorroborated",
    "has_decisions",
    "links_history",
    "accepts_vouched_branches",
    "carries_over",
    "measures_gaps_by_branch",
]
CHANGE_THE_ARCHIVE = [
    "accepts_vouched_branches",
    "has_adjustments",
    "reports_all_missing_taps",
    "drafts_unfinished_refunds",
    "measures_gaps_by_branch",
]
"""Both list rules that would each change the event of the version before theirs."""
CHANGE_NO_RECORDED_FIGURE = [8]
"""The versions whose rules affect nothing that the event of the version before has."""


@pytest.fixture
def directory(version, tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    return unpack_event(f"{RECORDED_BY[version]}-rules{version}", tmp_path).directory


@pytest.fixture
def move_rule():
    """Return a function that makes a rule apply from another version on, until the test ends."""
    with pytest.MonkeyPatch.context() as patch:

        def move(rule, version):
            patch.setitem(INTRODUCED_IN, rule, version)
            rules_of.cache_clear()

        yield move
    rules_of.cache_clear()


def read_root(directory):
    return load_identity(directory / "settlement").root


def rebuild_ledger(directory):
    """Post every entry again, since the stored postings would hide a changed rule."""
    with closing(SqliteLedger(directory / "settlement" / DATABASE_FILE, read_root(directory))) as ledger:
        ledger.book_anew()


def assert_recorded_reports(directory, version):
    for command, device, recorded in json.loads((directory / "reports.json").read_bytes()):
        current = parse_json_lines(tapmesh(*command.split(), "--dir", directory / device, "--json"))
        if command == "settlement show":
            drop_redefined_figures(current[0], recorded[0], version)
        assert_same_json(current, recorded, command)


def drop_redefined_figures(current, recorded, version):
    """Leave out what later releases report differently under all rules."""
    if version <= 3:  # These releases also counted resolved cases and reissues as at risk.
        for conflict in recorded["conflicts"]:
            del conflict["at_risk_minor"]
    if version == 2:  # 0.1b listed only the drawers of tills.
        current["cash"] = [drawer for drawer in current["cash"] if drawer["device"] != "Truck"]


def verify_archive(directory):
    with open_archive(directory / "night-1.zip", read_root(directory)) as archive:
        return archive.manifest.config.rules


def with_previous_version(rules):
    return [pytest.param(rule, INTRODUCED_IN[rule] - 1, id=rule) for rule in rules]


def test_every_version_is_recorded_and_the_next_would_change_it():
    earlier = set(range(1, LATEST_VERSION))
    assert earlier <= RECORDED_BY.keys(), "Record the previous release with `python -m tests.ondisk.make_rules_event`"
    changed = {INTRODUCED_IN[rule] - 1 for rule in (*CHANGE_THE_LEDGER, *CHANGE_THE_ARCHIVE)}
    assert changed == earlier - {version - 1 for version in CHANGE_NO_RECORDED_FIGURE}, (
        "List a rule of the new version that would change the event of the previous one"
    )


@pytest.mark.parametrize("version", RECORDED_BY)
def test_rebuilt_ledger_has_the_figures_that_the_release_printed(directory, version):
    rebuild_ledger(directory)
    assert_recorded_reports(directory, version)


@pytest.mark.parametrize("version", [version for version in RECORDED_BY if version >= 3])
def test_signed_archive_verifies(directory, version):
    assert verify_archive(directory) == version


@pytest.mark.parametrize("version", [version for version in RECORDED_BY if version >= 4])
def test_signed_statement_verifies(directory):
    assert verify_evidence(directory / "statements/statement-1-tess.zip", read_root(directory)).is_page_reproduced


@pytest.mark.parametrize(("rule", "version"), with_previous_version(CHANGE_THE_LEDGER))
def test_later_rule_would_change_the_ledger(directory, move_rule, rule, version):
    move_rule(rule, version)
    rebuild_ledger(directory)
    with pytest.raises(AssertionError, match=r"^settlement \w+\[0\]\."):
        assert_recorded_reports(directory, version)


@pytest.mark.parametrize(("rule", "version"), with_previous_version(CHANGE_THE_ARCHIVE))
def test_later_rule_would_invalidate_the_archive(directory, move_rule, rule, version):
    move_rule(rule, version)
    with pytest.raises(PeerError, match="its report differs from its entries"):
        verify_archive(directory)


@pytest.mark.parametrize("version", [version - 1 for version in CHANGE_NO_RECORDED_FIGURE])
def test_next_version_would_keep_the_figures(directory, move_rule, version):
    for rule in [rule for rule, since in INTRODUCED_IN.items() if since == version + 1]:
        move_rule(rule, version)
    rebuild_ledger(directory)
    assert_recorded_reports(directory, version)
    assert verify_archive(directory) == version


@pytest.mark.parametrize("version", [7])
def test_archive_of_rules_7_needs_them(directory, move_rule, version):
    move_rule("measures_gaps_by_branch", version + 1)
    with pytest.raises(PeerError, match="its report differs from its entries"):
        verify_archive(directory)
