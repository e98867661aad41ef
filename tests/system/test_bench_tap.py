"""`tapmesh bench tap` sells with each chip's real driver and adds that chip's modelled air time."""

import pytest

from mesh.bench.tap import TapWorkload, measure_tap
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
