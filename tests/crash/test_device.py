"""Power cuts under a complete reader, with the real `open_device` and journal on a simulated disk."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import trio

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.errors import StorageError
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.running.device import Device, open_device
from mesh.replication.frontier import Segment
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime
from mesh.testing.disk import Disk, DiskVfs, Fate, simulated_disk
from reader.orders.intent import Intent, IntentDraft, OpenIntent
from reader.program.journal import DeviceJournal, open_journal
from reader.tap.checkout import abort_transaction, commit_transaction, drop_intent_transaction, intent_transaction
from tests.crash.seeding import seeded_runtime
from tests.support.devices.checkpoints import deliver, run_virtually
from tests.support.factory import NO_DOCUMENT, EnrolledDevice, LogWriter, Venue, Wristband
from tests.support.replication.network import runs_of
from tests.support.rules import config_log

CUTS_APART = 9
VENUE = Venue()
CONFIG = config_log(VENUE, rules=RULES_LATEST)


@pytest.fixture
def default_vfs() -> Iterator[DiskVfs]:
    with simulated_disk(is_default=True) as vfs:
        yield vfs


@dataclass
class Bar:
    """A reader, with the taps that it approved and the entries that peers have seen."""

    vfs: DiskVfs
    device: EnrolledDevice
    directory: Path
    band: Wristband
    has_threads: bool
    lives: int = 0
    greens: set[bytes] = field(default_factory=set)
    """Ids of approved taps, whose entries must never be lost."""
    shown: dict[tuple[bytes, int], bytes] = field(default_factory=dict)

    def live(self, disk: Disk, *, sells: bool = True) -> None:
        self.vfs.insert(disk)
        self.lives += 1
        # On the real disk, own.db is only an empty lock file, so the marker file would report it as lost.
        (self.directory / "own.db.made").unlink(missing_ok=True)
        try:
            if self.has_threads:
                trio.run(self._live, SYSTEM_RUNTIME, sells)
            else:
                run_virtually(self._live, seeded_runtime(self.lives), sells)
        except* StorageError:
            assert disk.is_off

    async def _live(self, runtime: Runtime, sells: bool) -> None:
        async with open_device(self.directory, surroundings=runtime) as device:
            deliver(device, CONFIG, *runs_of(CONFIG))
            await self._compare(device)
            journal = await open_journal(device)
            assert {open_tap.intent.tap_id for open_tap in journal.open_intents if open_tap.committed} <= self.taps()
            for number in range(3 if sells else 0):
                await self._sell(journal, device, self._intent(number))

    async def _sell(self, journal: DeviceJournal, device: Device, intent: Intent) -> None:
        opened = OpenIntent(intent, committed=False)
        journal.commit(intent_transaction(opened))
        if intent.amount_minor == 102:
            journal.commit(abort_transaction(intent))
        else:
            journal.commit(commit_transaction(opened, 1, device.certificate.roles))
            self.greens.add(intent.tap_id)
            journal.commit(drop_intent_transaction(intent.tap_id))
        await device.append(Lane.TELEMETRY, Kind.DEVICE, bytes(500))
        await self._show(device)

    async def _compare(self, device: Device) -> None:
        await self._show(device)
        assert self.greens <= self.taps(), "a green light whose sale is not on the disk"
        assert not device.node.untrusted_from, "an honest device accuses itself"

    async def _show(self, device: Device) -> None:
        """Read the device's own logs as a peer would, checking that no seq is reused."""
        for log_id in sorted(device.own_logs):
            (branch,) = device.node.frontier.logs[log_id].branches.values()
            entries = await device.read_entries(log_id, [Segment(0, 0, branch.head.seq)])
            for seq, entry in enumerate(entries):
                assert self.shown.setdefault((log_id, seq), entry) == entry, "one seq, two entries"

    def taps(self) -> set[bytes]:
        decoded = [decode_entry(entry) for entry in self.shown.values()]
        return {decode_tap(entry.body).tap_id for entry in decoded if entry.kind == Kind.TAP}

    def _intent(self, number: int) -> Intent:
        band = self.band.clone()
        amount = 100 + number
        tap_id = bytes([self.lives, number]) * 8
        band.tap(LogWriter(self.device, number=99), Operation.SALE, amount, tap_id=tap_id)
        record = decode_record(band.sealed[:RECORD_BYTES])
        draft = IntentDraft(tap_id, band.card, Operation.SALE, amount, self.band.sealed, record, 1, NO_DOCUMENT)
        return draft.to_intent(band.sealed)


@pytest.mark.parametrize(
    "has_threads", [pytest.param(False, marks=pytest.mark.full), pytest.param(True, marks=pytest.mark.soak)]
)
@pytest.mark.proves("S1.17")
@pytest.mark.proves("S3.5")
def test_reader_whose_power_is_cut_anywhere_serves_nothing_that_is_not_on_its_disk(
    default_vfs: DiskVfs, tmp_path: Path, has_threads: bool
) -> None:
    """Real threads interleave differently in each run, so only the soak uses them."""
    device = VENUE.device("bar A", Role.READER)
    band = Wristband(VENUE, 1)
    band.issue(LogWriter(VENUE.device("till", Role.TILL)), 5000)

    def bar(name: str) -> Bar:
        return Bar(default_vfs, device, device.write_directory(tmp_path / name), band, has_threads)

    whole = Disk()
    bar("whole").live(whole)
    for number, cut in enumerate(range(1, whole.operations + 1, CUTS_APART)):
        fate = list(Fate)[number % len(Fate)]
        reader = bar(f"{cut}")
        disk = Disk(seed=cut, cut_at=cut)
        for again in (1 + cut % 31, None):
            reader.live(disk)
            disk.cut_power()
            disk = Disk(disk.after_power_cut(fate), seed=cut, cut_at=again)
        reader.live(disk)
        assert not disk.is_off
        disk.cut_power()
        reader.live(Disk(disk.after_power_cut(fate)), sells=False)
        assert len(reader.greens) >= 2
