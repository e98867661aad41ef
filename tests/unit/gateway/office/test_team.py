"""Pairings and the list of changes, without a server."""

import shutil
from types import SimpleNamespace

import pytest

from gateway.office.buttons import with_buttons
from gateway.office.change_log import CHANGES_FILE, Change, read_changes, record_change
from gateway.office.roles import OfficeRole, User
from gateway.office.team import TEAM_DIRECTORY, Team
from mesh.errors import LocalError
from mesh.limits import SCREEN_INVITED_S_MAX
from mesh.payments.remedies import Enrol, PublishPrices, advise
from mesh.shell.system.file_identity import identify_file


def pair(team, name, role="viewer"):
    team.invite(name, role)
    key = team.redeem(team.invitation.secret)
    return team.confirm(team.confirmation.secret), key


def test_pairing_and_removal_survive_a_restart_and_no_key_is_stored(tmp_path):
    team = Team(tmp_path)
    (anna, key), (ben, _) = pair(team, "Änna", "help_desk"), pair(team, "Ben")
    team.remove(ben.id)
    assert list(Team(tmp_path).members.values()) == [User("Änna", OfficeRole.HELP_DESK, anna.id)]
    (file,) = (tmp_path / TEAM_DIRECTORY).iterdir()
    assert key not in file.name + file.read_text("utf-8")
    file.write_bytes(b"[]")
    assert Team(tmp_path).members == {}


def test_copy_that_is_restored_does_not_bring_back_a_removed_pairing(tmp_path):
    team = Team(tmp_path)
    anna, _ = pair(team, "Anna")
    (file,) = (tmp_path / TEAM_DIRECTORY).iterdir()
    copy = tmp_path / "copy"
    while identify_file(shutil.copy2(file, copy)) == identify_file(file):  # Both were born in one tick of the clock.
        copy.unlink()
    team.remove(anna.id)
    copy.rename(file)
    assert Team(tmp_path).members == {}


def test_each_step_of_a_pairing_works_once_and_expires(tmp_path, monkeypatch):
    team, now = Team(tmp_path), [0]
    monkeypatch.setattr("gateway.office.team.time", SimpleNamespace(time=lambda: now[0]))
    team.invite("Anna", "manager")
    now[0] += SCREEN_INVITED_S_MAX + 1
    assert team.redeem(team.invitation.secret) is None
    team.invite("Anna", "manager")
    assert [bool(team.redeem(secret)) for secret in ("", *[team.invitation.secret] * 2)] == [False, True, False]
    with pytest.raises(LocalError, match="not the code"):
        team.confirm("")
    now[0] += SCREEN_INVITED_S_MAX + 1
    with pytest.raises(LocalError, match="no browser is waiting"):
        team.confirm(team.confirmation.secret)
    assert team.members == {}


@pytest.mark.parametrize(
    ("name", "role", "error"),
    [(" ", "viewer", "enter a name"), ("ANNA", "viewer", "in use"), ("Ben", "organiser", "choose a role")],
)
def test_pairing_needs_its_own_name_and_a_shared_role(tmp_path, name, role, error):
    pair(team := Team(tmp_path), "Anna")
    with pytest.raises(LocalError, match=error):
        team.invite(name, role)


def test_torn_change_spoils_no_other(tmp_path):
    (tmp_path / CHANGES_FILE).write_bytes(b'{"time_ms": 1, "na')
    record_change(tmp_path, change := Change(2, "Anna", "Manager", "/lists/prices", "Publish", ["Bär\n"]))
    assert list(read_changes(tmp_path)) == [change]


def test_messages_offer_a_paired_browser_no_command_and_only_its_buttons():
    manager = User("Anna", OfficeRole.MANAGER, "1")
    html = with_buttons("Check its cable. Then run there: tapmesh status", manager).source
    assert html == "Check its cable. This needs the organiser."
    html = with_buttons(advise(Enrol(), " or ", PublishPrices()), manager).source
    assert "/lists#prices" in html and "/devices" not in html
