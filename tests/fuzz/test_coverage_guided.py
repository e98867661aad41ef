"""Coverage-guided fuzzing and cost bounds. `tests/fuzz/targets.py` states the invariant."""

from pathlib import Path

import pytest

from mesh.core.codec import encode
from mesh.limits import FRAME_BYTES_MAX
from tests.fuzz.catalogue import CORPUS, TARGETS, corpus_of, inputs_of, measure_costs
from tests.support.memory import MemoryMeter
from tests.support.prerequisites import unless_system
from tools import fuzz

INPUTS_IN_EVERY_RUN = 100_000
INPUTS_IN_A_SOAK = 10_000_000
LACKING = "this machine has no Atheris, which has wheels for Linux on x86-64 only"


@pytest.fixture(scope="module")
def meter():
    with MemoryMeter() as meter:
        yield meter


def _fuzz(inputs: int, seed: int, keep: Path) -> None:
    unless_system(has=fuzz.has_atheris(), lacking=LACKING)
    outcomes = fuzz.run(list(TARGETS), inputs, seed, keep)
    problems = [outcome.problem for outcome in outcomes if outcome.problem is not None]
    assert not problems, "\n\n".join(problems)
    assert sum(outcome.inputs for outcome in outcomes) >= inputs
    assert all(outcome.coverage > 0 for outcome in outcomes), "a target is not instrumented"


@pytest.mark.full
def test_hundred_thousand_inputs_each_parse_to_themselves_or_are_the_peers_fault(tmp_path: Path) -> None:
    _fuzz(INPUTS_IN_EVERY_RUN, 1, tmp_path)


@pytest.mark.soak
def test_ten_million_inputs_each_parse_to_themselves_or_are_the_peers_fault(tmp_path: Path) -> None:
    _fuzz(INPUTS_IN_A_SOAK, 2, tmp_path)


@pytest.mark.parametrize("name", TARGETS)
def test_committed_inputs_keep_the_invariant_and_cost_what_their_size_allows(meter, name):
    inputs = inputs_of(name)
    for data, cost in zip(inputs, measure_costs(meter, name, inputs), strict=True):
        assert cost.over(TARGETS[name], len(data)) is None


LARGE = {
    "zeros": bytes(FRAME_BYTES_MAX),
    "a string longer than memory": b"\x5b" + b"\xff" * 8,
    "an array longer than memory": b"\x9b\x7f" + b"\xff" * 7,
    "an array that claims a million items": b"\x9a\x00\x0f\xff\xff" + bytes(1000),
    "nothing but nesting": b"\x81" * 100_000,
    "many empty items": encode([b""] * 50_000),
    "a map of a million claims": b"\xba\x00\x0f\xff\xff",
    "text that is not UTF-8": b"\x7a\x00\x01\x00\x00" + b"\xff" * 65_536,
}


@pytest.mark.parametrize("name", [name for name in TARGETS if name != "node"])
@pytest.mark.full
def test_large_input_costs_what_its_size_allows(meter, name):
    """Oversized input is rejected before decoding, and a claimed length allocates nothing."""
    for what, cost in zip(LARGE, measure_costs(meter, name, list(LARGE.values())), strict=True):
        assert cost.over(TARGETS[name], len(LARGE[what])) is None, what


def test_every_corpus_belongs_to_a_target() -> None:
    assert {path.name for path in CORPUS.iterdir()} == {corpus_of(name).name for name in TARGETS}


def test_inputs_are_shared_out_completely() -> None:
    assert fuzz.divide_budget(100, ["a", "b"], [1, 2]) == {"a": 34, "b": 67}
