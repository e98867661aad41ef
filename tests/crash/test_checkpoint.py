"""A power cut or disk error during a checkpoint never gives wrong views, or a checkpoint that is ahead of the logs."""

import tempfile
from functools import partial
from pathlib import Path

import pytest
import trio

from mesh.errors import StorageError
from mesh.payments.running.device import open_device
from mesh.shell.devices.checkpoints import SETTLE_S
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from mesh.shell.storage.damage import MARKER_SUFFIX
from mesh.shell.storage.store import OWN_FILE
from mesh.testing.disk import Disk, Error, Fate
from tests.crash.seeding import seeded_runtime
from tests.crash.sweep import assert_no_violations, failures, power_cuts, require
from tests.support.devices.checkpoints import (
    OBSERVER,
    SAVE_S,
    deliver,
    observe,
    office_log,
    run_virtually,
    voucher_logs,
)
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.wristbands import BARS, TILL, VENUE
from tests.support.replication.network import runs_of

NEVER = 10**9


def rounds():
    """Return three rounds of (log, batch): issues, sales with a clone, and a revocation with newer rules."""
    till, first, second = LogWriter(TILL), LogWriter(BARS[0]), LogWriter(BARS[1])
    bands = [Wristband(VENUE, number) for number in range(12)]
    for band in bands:
        band.issue(till, 2000)
    bands[0].clone().sell(second, 300)
    for band in bands:
        band.sell(first, 650)
    office = office_log([VENUE.revocation(BARS[0], (first, 6))])
    arrivals = [till], [second, first], [voucher_logs()[0], office]
    return [[(log, batch) for log in logs for batch in runs_of(log, length=2)] for logs in arrivals]


ROUNDS = rounds()


async def arrive(device, arrivals):
    """Deliver batches so that a checkpoint begins while the last one is not yet stored."""
    for log, batch in arrivals[:-1]:
        deliver(device, log, batch)
    await trio.sleep(SETTLE_S - 0.01)
    deliver(device, *arrivals[-1])


class DeviceLives:
    """A real device across process lifetimes. Each life compares its start with one that has no checkpoint."""

    def __init__(self, vfs, parent):
        self.vfs, self.opening_operations = vfs, 0
        self._starts = 0
        self.directory = OBSERVER.write_directory(Path(tempfile.mkdtemp(dir=parent)) / "bar")

    def live(self, disk, *, works=True):
        files = {name: bytes(inode.visible) for name, inode in disk.medium.names.items() if CHECKPOINT_FILE not in name}
        expected = self._start(Disk(files), NEVER, [])
        try:
            observed = self._start(disk, 3, ROUNDS if works else [])
        except* StorageError:
            require(disk.is_off or bool(disk.failed), "the device failed, and it is not the disk's fault")
            observed = None
        require(observed in (None, expected), "the checkpoint gave other views than the logs")
        return observed is not None

    def _start(self, disk, interval, work):
        self.vfs.insert(disk)
        self._starts += 1
        (self.directory / (OWN_FILE + MARKER_SUFFIX)).unlink(missing_ok=True)  # The real own.db holds only locks.
        return run_virtually(self._run, interval, work)

    async def _run(self, interval, work):
        reasons = set()
        options = {
            "surroundings": seeded_runtime(self._starts, checkpoint_entries=interval, vfs=self.vfs.name),
            "progress": lambda *_, reason: reasons.add(reason),
        }
        async with open_device(self.directory, **options) as device:
            self.opening_operations, at_start = self.vfs.disk.operations, observe(device)
            for arrivals in work:
                await arrive(device, arrivals)
                await trio.sleep(SAVE_S)
        require(not any("no longer" in reason for reason in reasons), "the checkpoint was ahead of the logs")
        return at_start


@pytest.fixture
def lives(vfs, tmp_path):
    return partial(DeviceLives, vfs, tmp_path)


@pytest.mark.parametrize(
    "every", [47, pytest.param(7, marks=pytest.mark.full), pytest.param(1, marks=pytest.mark.soak)]
)
def test_power_cuts(lives, every):
    assert assert_no_violations(power_cuts(lives, list(Fate), rotate=every > 1, every=every))


@pytest.mark.parametrize("every", [pytest.param(31, marks=pytest.mark.full), pytest.param(1, marks=pytest.mark.soak)])
@pytest.mark.parametrize("error", list(Error))
def test_disk_errors(lives, error, every):
    assert assert_no_violations(failures(lives, error, lasts=False, every=every))


def test_a_checkpoint_is_committed_only_when_its_entries_are_durable(lives, vfs):
    """The worst power cut keeps all writes of the checkpoint, and no unsynced write of the stores."""
    life = lives()

    async def cut_after_commit():
        async with open_device(
            life.directory, surroundings=seeded_runtime(0, checkpoint_entries=3, vfs=vfs.name)
        ) as device:
            await arrive(device, ROUNDS[0])
            while not device.checkpoints.written:  # noqa: ASYNC110 - the clock is virtual
                await trio.sleep(0.001)
            names = vfs.disk.medium.names
            kept = {name: bytes(names[name].visible) for name in names if CHECKPOINT_FILE in name}
            return {**vfs.disk.after_power_cut(Fate.DROPPED), **kept}

    assert life.live(Disk(run_virtually(cut_after_commit)), works=False)
