"""A sweep repeats exactly, so a loss that it finds can be reproduced."""

import pytest

from tests.crash.fingerprint import fingerprint_sweeps
from tests.support.processes.hash_seed import run_with_another_hash_seed


@pytest.mark.full
def test_sweep_gives_the_same_traces_and_disks_in_another_process(tmp_path):
    replayed = run_with_another_hash_seed("-m", "tests.crash.fingerprint")
    assert replayed.splitlines() == fingerprint_sweeps(tmp_path)
