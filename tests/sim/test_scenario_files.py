"""Scenario files: TOML round trips, error messages and completeness of the documentation."""

import re
from dataclasses import fields
from pathlib import Path
from typing import Final

import pytest

from mesh.payments.entries.rules import RULES_LATEST
from mesh.testing.command.packaged import find_scenario, list_packaged, read_packaged
from mesh.testing.command.scenario_text import as_toml
from mesh.testing.invariants.checks import Invariant
from mesh.testing.scenario import (
    Adversary,
    BadScenario,
    CourierConfig,
    DiskConfig,
    Fault,
    LinkQuality,
    OperatorAction,
    OutageConfig,
    PeopleConfig,
    PhonesConfig,
    Scenario,
    ZoneConfig,
    load_scenario,
    parse_scenario,
)

TREE: Final = Path(__file__).resolve().parents[2]
PAGE: Final = (TREE / "docs/design/simulator.md").read_text(encoding="utf-8")
CHECKS_PAGE: Final = (TREE / "docs/design/checks.md").read_text(encoding="utf-8")
CHECK_SECTIONS: Final = dict(section.split("\n", 1) for section in CHECKS_PAGE.split("\n## ")[1:])
NAMES: Final = list(list_packaged())
SMALL: Final = """
name = "small"
[[zones]]
name = "north"
[[zones]]
name = "south"
"""
COURIER: Final = '[[couriers]]\nroute = ["north", "south"]\n'


@pytest.mark.parametrize("name", NAMES)
def test_packaged_scenario_has_its_file_name_and_a_description(name: str) -> None:
    assert find_scenario(name).name == name
    assert len(list_packaged()[name].split()) > 5


@pytest.mark.parametrize("name", NAMES)
def test_scenario_written_as_toml_reads_back_equal(name: str) -> None:
    scenario = find_scenario(name)
    assert parse_scenario(as_toml(scenario)) == scenario


def test_packaged_scenarios_run_the_newest_rules():
    assert {find_scenario(name).rules for name in NAMES} == {RULES_LATEST}


def test_text_of_a_scenario_escapes_what_toml_needs() -> None:
    scenario = parse_scenario(SMALL.replace("small", 'with \\"quotes\\" and \\\\'))
    assert parse_scenario(as_toml(scenario)) == scenario


def test_file_and_packaged_name_are_the_same_scenario(tmp_path: Path) -> None:
    path = tmp_path / "mine.toml"
    path.write_text(read_packaged("two-zones"), encoding="utf-8")
    assert load_scenario(path) == find_scenario(str(path)) == find_scenario("two-zones")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("name = ", "invalid TOML"),
        (SMALL.replace("name", "nam", 1), "nam is not known; did you mean 'name'?"),
        ("[[zones]]\nname = 'north'", "name is missing"),
        ("name = 'none'\nzones = []", "at least one zone"),
        (SMALL.replace("south", "north"), "zone names must be unique"),
        (SMALL + "readers = 'two'", "readers must be a whole number, not 'two'"),
        (SMALL + "readers = -1", "readers must be at least 0 and below 2^31, not -1"),
        (SMALL + "readers = 5000", "at most 2000 devices"),
        (SMALL.replace('"north"', '"north"\ntills = 0') + "tills = 0", "at least one zone needs a till"),
        (SMALL.replace('"north"', '"north"\nreaders = 0') + "readers = 0", "at least one zone needs a reader"),
        (
            SMALL.replace("south", "a zone with a very long name"),
            "a zone's name must be 1 to 16 printable ASCII characters",
        ),
        (SMALL.replace("small", ""), "name must be 1 to 32 printable ASCII characters"),
        (SMALL + COURIER.replace("south", "forest"), "a courier walks to 'forest', but the zones are north, south"),
        (SMALL + COURIER.replace("south", "north"), "a courier route needs at least two zones"),
        (SMALL + COURIER + "dwell_s = 0", "dwell_s and walk_s must be positive"),
        (SMALL + "[faults]\npower_cuts = 1", "there is no fault 'power_cuts'; did you mean 'power_cut'?"),
        (SMALL + "[faults]\nearthquake = 1", "there is no fault 'earthquake'; there are: backbone_down"),
        (SMALL + "[faults]\ncrash = 0.5", "'crash' must be a whole number from 0 to 10000, not 0.5"),
        (SMALL + "[adversaries]\nlair = 1", "there is no adversary 'lair'"),
        (SMALL + "[actions]\nrename_zones = 1", "there is no action 'rename_zones'; did you mean 'rename_zone'?"),
        (SMALL + "[actions]\nrestore_ledger = 1\n[faults]\nsettlement_power_cut = 1", "cannot be combined with"),
        ("rules = 6" + SMALL, "rules must be a version of the accounting rules from 7 to"),
        ("rules = 99" + SMALL, "not 99; omit it for the newest"),
        ("rules = 7" + SMALL + "[actions]\nupgrade_rules = 1", "upgrade_rules needs rules above 7"),
        (SMALL + "[faults]\ntorn_return = 1\n[people]\nholds_again = 0", "torn_return needs people.holds_again"),
        ("liveness_s = 60" + SMALL, "liveness_s needs a gateway"),
        (SMALL + "[phones]\ncount = 200", "at most 100 phones are allowed, not 200"),
        (SMALL + "[phones]\ncount = 1\nkilled = 2", "phones.killed must be between 0 and 1"),
        (SMALL + "[phones]\nwalk_s = 0", "phones.walk_s must be positive"),
        ("name = 'one'\n[[zones]]\nname = 'north'\n[phones]\ncount = 1", "phones need at least two zones"),
        (SMALL + "[people]\nmoves = 5", "people.moves must be between 0 and 1 (0.05 is one in twenty), not 5"),
        (SMALL + "[people]\nprice_cents = [900, 300]", "people.price_cents must be [minimum, maximum]"),
        (SMALL + "[people]\nprice_cents = [300]", "people.price_cents needs 2 values (minimum and maximum), not 1"),
        (SMALL + "[people]\nprice_cents = 300", "people.price_cents must be a list, not 300"),
        (SMALL + "[people]\ntop_up_cents = [5, 20]", "people.top_up_cents must start at 100 or more"),
        (SMALL + "[people]\ncount = 1000000", "at most 200000 people are allowed"),
        (SMALL + "[network]\nrate_kbit_s = 0", "network.rate_kbit_s must be positive, not 0"),
        (SMALL + "[network]\nloss = nan", "network.loss must be at least 0 and below 1e9, not nan"),
        (SMALL.replace('"small"', '"small"\nduration_s = 0'), "duration_s and settle_s must be positive"),
        (SMALL.replace('"small"', '"small"\npeople = 5'), "people must be a table: [people]"),
        (SMALL.replace('"small"', '"small"\ngateway_poll_s = 0'), "gateway_poll_s must be positive"),
        (f"{SMALL}\n[outage]\nabsent = 2", "outage.absent must be between 0 and 1"),
        (f"{SMALL}\n[outage]", "outage needs a gateway"),
    ],
)
def test_invalid_scenario_is_explained(text: str, message: str) -> None:
    with pytest.raises(BadScenario, match=re.escape(message)):
        parse_scenario(text)


@pytest.mark.parametrize(
    ("content", "message"),
    [(None, "cannot be read: No such file"), (b"\xff", "is not text"), (b"#" * 70_000, "exceeds the size limit")],
)
def test_unreadable_file_is_named(tmp_path: Path, content: bytes | None, message: str) -> None:
    path = tmp_path / "mine.toml"
    if content is not None:
        path.write_bytes(content)
    with pytest.raises(BadScenario, match=f"mine.toml.* {message}"):
        find_scenario(str(path))


# -- Documentation -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", [*Fault, *Adversary, *OperatorAction], ids=lambda kind: kind.value)
def test_every_fault_and_adversary_has_a_line_on_the_page(kind: Fault | Adversary | OperatorAction) -> None:
    assert re.search(rf"^\| `{kind.value}` \| .{{20,}} \|$", PAGE, re.MULTILINE)


@pytest.mark.parametrize("check", Invariant, ids=lambda check: check.value)
def test_every_invariant_is_documented(check: Invariant) -> None:
    assert f"(checks.md#{check.value})" in PAGE
    for part in ("**Rule.**", "**Why.**", "**Method.**", "**Excluded.**"):
        assert part in CHECK_SECTIONS[check.value]


def test_every_documented_invariant_exists() -> None:
    assert CHECK_SECTIONS.keys() == {check.value for check in Invariant}


@pytest.mark.parametrize("name", NAMES)
def test_every_packaged_scenario_is_on_the_page(name: str) -> None:
    assert f"| `{name}` |" in PAGE


def test_every_key_of_a_scenario_is_on_the_page() -> None:
    tables = (Scenario, ZoneConfig, CourierConfig, PhonesConfig, PeopleConfig, LinkQuality, DiskConfig, OutageConfig)
    keys = {field.name for table in tables for field in fields(table)}
    assert len(keys) > 30
    assert {key for key in keys if f"`{key}`" not in PAGE} == set()


def test_example_on_the_page_is_a_scenario() -> None:
    (example,) = re.findall(r"```toml\n(.*?)```", PAGE, re.DOTALL)
    assert parse_scenario(example).name == "two-bars"
