"""`tapmesh bench tap` sells with each chip's real driver and adds that chip's modelled air time."""

import json
import shutil

import pytest
from click.testing import CliRunner

from mesh.bench.tap import measure_tap
from mesh.bench.tap_process import TapWorkload
from mesh.cli import main
from reader.chips.timing import Chip, whole_tap

pytestmark = pytest.mark.usefixtures("forked_modules")


@pytest.mark.parametrize(
    ("chip", "is_keyed"), [(Chip.NTAG213, False), (Chip.NTAG424, False), (Chip.NTAG424, True), (Chip.ISO_DEP, False)]
)
@pytest.mark.full
def test_air_time_of_the_commands_sent_is_that_of_the_chip(chip, is_keyed):
    workload = TapWorkload(taps=1, stored=1_000, arriving=10_000, chip=chip, is_keyed=is_keyed)
    result = measure_tap(workload, lambda text: None)
    modelled_ms = sum(cost.total_us for cost in whole_tap(chip, is_keyed=is_keyed).values()) / 1000
    assert (result["chip"], result["taps"]) == (chip.value, 1)
    assert result["stages"]["air"]["p50"] == pytest.approx(modelled_ms, abs=0.01)


@pytest.mark.full
def test_taps_that_overlap_a_checkpoint_are_reported_separately():
    workload = TapWorkload(taps=100, stored=1_000, arriving=20_000, frequent_checkpoints=True)
    result = measure_tap(workload, lambda text: None)
    assert 0 < result["taps_during_checkpoint"] <= result["taps"] == 100
    assert result["own_during_checkpoint_ms"].keys() == result["own_ms"].keys()


@pytest.mark.full
@pytest.mark.parametrize(
    ("options", "chip", "traffic"),
    [(["--baud", "115200"], Chip.NTAG213, (12, 472)), (["--keyed", "--disk", "flash"], Chip.NTAG424, (9, 731))],
)
def test_whole_tap_passes_through_the_serial_line_and_the_screen(require_program, options, chip, traffic):
    require_program("chromium")
    done = CliRunner().invoke(main, ["bench", "tap", "--whole", "--taps", "2", "--json", *options])
    assert done.exit_code == 0, done.output
    result = json.loads(done.output)
    stages = {name: quantiles["p50"] for name, quantiles in result["stages"].items()}
    modelled_ms = sum(cost.total_us for cost in whole_tap(chip, is_keyed=result["keyed"]).values()) / 1000
    assert (result["taps"], result["host_commands"], result["line_bytes"]) == (2, *traffic)
    assert stages["air"] == pytest.approx(modelled_ms, abs=0.01)
    assert stages["serial_line"] == pytest.approx(traffic[1] * 10_000 / result["baud"], abs=0.01)
    # The software's share is the remainder, so it would be negative if the modelled time had not elapsed.
    assert stages["software_and_disk"] > 0
    assert (result["reader_stages"]["read_back"]["p50"] > 0) == (chip is Chip.NTAG213)
    assert result["top_up_ms"].keys() == result["first_top_up_ms"].keys() == result["total_ms"].keys()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--error-rate", "0.001"], "--error-rate needs --whole"),
        (["--baud", "115200"], "--baud needs --whole"),
        (["--whole", "--arriving", "5000"], "--arriving cannot be used with --whole"),
        (["--whole", "--chip", "iso-dep"], "another --chip"),
        (["--whole"], "install Chromium"),
    ],
)
def test_whole_tap_refuses_what_it_cannot_measure(monkeypatch, options, message):
    monkeypatch.setattr(shutil, "which", lambda name: None)
    done = CliRunner().invoke(main, ["bench", "tap", *options])
    assert done.exit_code == 2 and message in done.output
