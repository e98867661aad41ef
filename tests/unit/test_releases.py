"""CI runs this version beside the release that users upgrade from, and never beside itself."""

import re

from tests.support import releases
from tests.support.paths import TREE
from tests.support.releases import PREVIOUS_RELEASE, RELEASES, releases_since


def test_previous_release_is_that_of_the_changelogs_second_section():
    """The first section describes this tree, whether it is called "Unreleased" or already has its number."""
    _, previous, *_ = re.findall(r"^## (.+)", (TREE / "CHANGELOG.md").read_text("utf-8"), re.MULTILINE)
    upgrade_page = (TREE / "docs/administration/upgrade.md").read_text("utf-8")
    commits = dict(re.findall(r"^\| (\S+) \| `0\.\S+` \| (.+?) \|", upgrade_page, re.MULTILINE))
    assert commits[previous] == PREVIOUS_RELEASE


def test_recording_this_version_does_not_displace_the_previous_release(monkeypatch):
    monkeypatch.setattr(releases, "RELEASES", (*RELEASES, "this version"))
    in_ci = [parameter.values[0] for parameter in releases_since(RELEASES[0]) if not parameter.marks]
    assert in_ci == [RELEASES[0], PREVIOUS_RELEASE]
