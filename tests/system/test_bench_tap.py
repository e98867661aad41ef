"""`tapmesh bench tap` sells with each chip's real driver and adds that chip's modelled air time."""

import pytest

from mesh.bench.tap import TapWorkload, measure_tap
from reader.chips.timing import Chip, whole_tap


@pytest.mark.parametrize("chip", [Chip.NTAG213, Chip.NTAG424, Chip.ISO_DEP])
@pytest.mark.full
def test_air_time_of_the_commands_sent_is_that_of_the_chip(chip):
    result = measure_tap(TapWorkload(taps=1, stored=1_000, arriving=10_000, chip=chip), lambda text: None)
    modelled_ms = sum(cost.total_us for cost in whole_tap(chip).values()) / 1000
    assert (result["chip"], result["taps"]) == (chip.value, 1)
    assert result["stages"]["air"]["p50"] == pytest.approx(modelled_ms, abs=0.01)


@pytest.mark.full
def test_taps_that_overlap_a_checkpoint_are_reported_separately():
    workload = TapWorkload(taps=100, stored=1_000, arriving=20_000, frequent_checkpoints=True)
    result = measure_tap(workload, lambda text: None)
    assert 0 < result["taps_during_checkpoint"] <= result["taps"] == 100
    assert result["own_during_checkpoint_ms"].keys() == result["own_ms"].keys()
