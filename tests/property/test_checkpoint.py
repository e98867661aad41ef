"""A checkpoint plus the entries after it equals a fold of all entries, whatever arrives later."""

import tempfile
from itertools import pairwise
from pathlib import Path

import trio
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.payments.running.device import open_device
from mesh.payments.service.night import read_night
from mesh.payments.service.stored_status import status_on_disk
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from tests.support.devices import checkpoints
from tests.support.devices.checkpoints import OBSERVER, SAVE_S, deliver, observe, run_virtually, runtime
from tests.support.histories.wristbands import BARS, TILL, VENUE, evenings
from tests.support.replication.network import runs_of
from tests.support.tiers import costly_examples

NEVER = 10**9


@st.composite
def lifetimes(draw):
    """Split a shuffled history into process lifetimes of (checkpoint interval, [(log, batch, pause in seconds)])."""
    logs = [*draw(evenings()).logs, *checkpoints.voucher_logs()]
    revocations = []
    for device in draw(st.lists(st.sampled_from([TILL, *BARS]), max_size=2, unique_by=id)):
        own = {log.log_id: log for log in draw(st.permutations(logs)) if log.device is device}
        cutoffs = [(log, draw(st.integers(0, log.head_seq))) for log in own.values()]
        revocations.append(VENUE.revocation(device, *cutoffs))
    logs += [checkpoints.office_log(revocations), checkpoints.gateway_log(logs), checkpoints.telemetry_log()]
    logs.append(checkpoints.standings_log())
    batches = [(log, batch) for log in logs for batch in runs_of(log, length=draw(st.integers(1, 3)))]
    rng = draw(st.randoms(use_true_random=True))
    rng.shuffle(batches)
    steps = [(log, batch, rng.choice((0, 0, 0, 1.01, SAVE_S))) for log, batch in batches]
    ends = [0, *sorted(rng.sample(range(1, len(steps)), 3)), len(steps)]
    return [(rng.choice((1, 5, NEVER)) if start else 1, steps[start:end]) for start, end in pairwise(ends)]


def night_amounts(directory):
    """The running totals depend on the order of arrival, so only the amounts derived from them can be compared."""
    report = read_night(directory)
    return report.money, report.drawers, report.losses, [device.money for device in report.devices]


async def play(directory, lives):
    """Return what the device knows before its last stop, after a restart, and after a restart without a checkpoint."""
    reasons = set()
    for interval, steps in lives:
        progress = lambda done, total, reason: reasons.add(reason)  # noqa: E731
        async with open_device(directory, surroundings=runtime(interval), progress=progress) as device:
            for log, batch, pause_s in steps:
                deliver(device, log, batch)
                await trio.sleep(pause_s)
            await trio.sleep(SAVE_S)
            running = observe(device)
    async with open_device(directory, surroundings=runtime(NEVER), progress=progress) as device:
        resumed = observe(device)
    assert reasons <= {"it is out of date"}, "a checkpoint was discarded"
    resumed_status, resumed_amounts = status_on_disk(directory, 0), night_amounts(directory)
    (directory / CHECKPOINT_FILE).unlink()
    assert status_on_disk(directory, 0) == resumed_status
    assert night_amounts(directory) == resumed_amounts
    async with open_device(directory, surroundings=runtime(NEVER)) as device:
        return running, resumed, observe(device)


@given(lifetimes())
@settings(deadline=None, max_examples=costly_examples(25))  # An example starts seven devices.
def test_checkpoint_plus_tail_equals_a_full_fold(lives):
    with tempfile.TemporaryDirectory() as scratch:
        running, resumed, folded = run_virtually(play, OBSERVER.write_directory(Path(scratch) / "bar"), lives)
    assert resumed == folded
    assert running == folded
