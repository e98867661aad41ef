"""Configuration files in the encodings that editors produce."""

import codecs

import pytest

from mesh.planning.plan_file import EXAMPLE, read_plan
from mesh.shell.service.settings import SETTINGS_FILE, read_settings
from mesh.testing.command.packaged import read_packaged
from mesh.testing.scenario import load_scenario, parse_scenario

SAVED = {
    "with a byte order mark": lambda text: text.encode("utf-8-sig"),
    "with Windows' ends of lines": lambda text: text.replace("\n", "\r\n").encode(),
    "as UTF-16": lambda text: codecs.BOM_UTF16_LE + text.encode("utf-16-le"),
}


@pytest.mark.parametrize("saved", SAVED.values(), ids=SAVED.keys())
def test_settings_plans_and_scenarios_are_read_as_editors_save_them(tmp_path, saved):
    (tmp_path / SETTINGS_FILE).write_bytes(saved('zone = "north"\n'))
    assert read_settings(tmp_path).text("zone") == "north"
    assert read_plan("plan.toml", saved(EXAMPLE)).draft == read_plan("plan.toml", EXAMPLE.encode()).draft
    scenario = read_packaged("two-zones")
    (tmp_path / "mine.toml").write_bytes(saved(scenario))
    assert load_scenario(tmp_path / "mine.toml") == parse_scenario(scenario)
