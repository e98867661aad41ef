"""CI runs this version beside the release that users upgrade from, and never beside itself."""

import re

from tests.support.paths import TREE
from tests.support.releases import PREVIOUS_RELEASE, RELEASES


def test_previous_release_is_that_of_the_changelogs_second_section():
    """The first section describes this tree, whether it is called "Unreleased" or already has its number."""
    _, previous, *_ = re.findall(r"^## (.+)", (TREE / "CHANGELOG.md").read_text("utf-8"), re.MULTILINE)
    upgrade_page = (TREE / "docs/administration/upgrade.md").read_text("utf-8")
    commits = dict(re.findall(r"^\| (\S+) \| `0\.\S+` \| (.+?) \|", upgrade_page, re.MULTILINE))
    assert commits[previous] == PREVIOUS_RELEASE


def test_every_release_has_recorded_data():
    recordings = (TREE / "tests/ondisk/events").glob("*.tar.gz")
    recorded = {path.name.removesuffix(".tar.gz").partition("-")[0] for path in recordings}
    assert set(RELEASES) <= recorded, "See 'Before a release' in CONTRIBUTING.md"
