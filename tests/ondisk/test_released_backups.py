"""The office's first page opens the backups that releases wrote."""

import pytest

from gateway.office.restore import RESTORE_ROUTE
from mesh.office.hosted import HostedState
from tests.support.office import running_office
from tests.support.processes.event import unpack_event

pytestmark = pytest.mark.full


@pytest.mark.parametrize(
    ("recording", "name", "ledger"),
    [
        ("f832ccff-finished", "event-backup.tar.gz", None),
        ("8ee07756-crew", "hosted-backup.tar.gz", "ledger"),
        ("f3c1a74c-crew", "hosted-backup.tar.gz", "ledger"),
        ("457151c3-laptop", "backup.tar.gz", "separate-ledger"),
        ("535a43f4-laptop", "backup.tar.gz", "separate-ledger"),
        ("6b6ee71b-laptop", "backup.tar.gz", "separate-ledger"),
        ("522575ca-laptop", "backup.tar.gz", "separate-ledger"),
        ("522575ca-crew", "hosted-backup.tar.gz", "ledger"),
    ],
)
def test_backup_opens_as_a_copy(tmp_path, recording, name, ledger):
    unpack_event(recording, tmp_path)
    venue = tmp_path / "restored"
    with running_office(venue) as browser:
        page = browser.submit(browser.first_page, RESTORE_ROUTE, backup=(tmp_path / name).read_bytes())

        assert "Restored the event from the backup" in page.text
        assert ("It has no ledger" in page.text) == (ledger is None)
        assert browser.office.is_restored
        assert browser.get("/devices").status == 200
        assert (browser.office.hosting.ledger.state is HostedState.COPIED) == (ledger == "ledger")
    assert [path.parent.name for path in venue.glob("*/settlement.db")] == ([ledger] if ledger else [])
