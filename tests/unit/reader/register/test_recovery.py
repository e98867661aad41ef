"""A real device to which peers return its lost entries, in parts and in any order."""

import copy
import shutil
from contextlib import asynccontextmanager
from copy import replace

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.receipt_print import PrintBody
from mesh.payments.entries.sale import Order, SaleBody
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import open_device
from mesh.payments.storage.high_water import HIGH_WATER_FILE
from mesh.replication.events import BatchImported
from mesh.shell.identity.keys import ROOT_FILE
from mesh.shell.storage.damage import StoreMissing
from mesh.shell.storage.ownership import ForeignStore
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from reader.program.journal import open_journal
from reader.register.commands import Register
from reader.register.drawer import RegisterError, load_drawer
from reader.register.receipt_issuer import ReceiptIssuer
from reader.register.recovery import open_recovery
from tests.support.devices.stored_logs import inspect_directory
from tests.support.factory import NOON_MS, LogWriter, Venue
from tests.support.register.money_log import cash, line

EUR = Currency("EUR", 2)


def sale(number, amount=650):
    order = Order(b"", 0, 0, 0, (line(amount, 2000),))
    return SaleBody(number, number.to_bytes(16), order, (cash(amount),)).encode()


class Bar:
    def __init__(self, directory, venue=None):
        self.enrolled = (venue or Venue()).device("Bar A", Role.READER)
        self.directory = self.enrolled.write_directory(directory)
        self.runtime, self.receipt = SYSTEM_RUNTIME, 0

    @asynccontextmanager
    async def running(self):
        async with open_device(self.directory, surroundings=self.runtime) as self.device:
            self.recovery = await open_recovery(self.device, (await open_journal(self.device)).receipt)
            self.register = Register(self.device, await load_drawer(self.device), lambda: EUR, None)
            yield

    def lost_log(self, *sales, **options):
        log = LogWriter(self.enrolled, **options)
        for body in sales:
            log.append(Kind.SALE, body)
        return log

    def receive(self, log, first_seq=0, last_seq=99):
        batch = validate_batch(log.log_id, log.entries[first_seq : last_seq + 1])
        self.device.post(BatchImported(parse_genesis(log.entries[0], self.device.root), batch))

    def copy_to(self, directory):
        other = copy.copy(self)
        other.directory = shutil.copytree(self.directory, directory)
        return other

    async def sell(self):
        """Write telemetry, as a heartbeat does, and the next sale. Return both batches with their geneses."""
        self.receipt = max(self.receipt, self.recovery.receipt_floor()) + 1
        written = [
            await self.device.append(Lane.TELEMETRY, Kind.LATENCY, b""),
            await self.device.append(Lane.MONEY, Kind.SALE, sale(self.receipt)),
        ]
        return [BatchImported(self.device.node.frontier.logs[one.log_id].genesis, one.run) for one in written]

    def deliver(self, batches):
        for batch in batches:
            self.device.post(batch)

    def warnings(self):
        return [alert.code for alert in self.device.alerts.current()]

    async def refusal(self, command):
        with pytest.raises(RegisterError) as refused:
            await self.register.execute(command)
        return str(refused.value)


class Clock:
    """A wall clock and an uptime that advance by a second at each reading of the former."""

    def __init__(self):
        self.boot_ms, self._uptime_ms = NOON_MS, 0
        self.runtime = replace(SYSTEM_RUNTIME, unix_ms=self._read, since_start=lambda: ("boot", self._uptime_ms))

    def _read(self):
        self._uptime_ms += 1000
        return self.boot_ms + self._uptime_ms


@pytest.fixture
def clock(bar):
    clock = Clock()
    bar.runtime = clock.runtime
    return clock


@pytest.fixture
def bar(tmp_path):
    return Bar(tmp_path / "bar")


@pytest.mark.parametrize("missing", ["gap", "end of a log", "whole log"])
async def test_earlier_receipts_are_refunded_only_once_all_known_entries_are_back(bar, missing):
    first = bar.lost_log(sale(1))
    second = bar.lost_log(sale(2), sale(3), sale(4), number=1, known=[first])
    third = bar.lost_log(sale(5), number=2, known=[first, second])
    async with bar.running():
        bar.receive(first)
        if missing != "whole log":
            bar.receive(second, 0, 1)
        bar.receive(*((second, 3) if missing == "gap" else (third,)))
        assert "cannot tell whether receipt 1 was refunded" in await bar.refusal("back 1")
        assert "Until it has synced" in bar.recovery.alerts()[0].text
        floor = bar.recovery.receipt_floor()
        await bar.device.append(Lane.MONEY, Kind.SALE, sale(floor + 1))
        assert (await bar.register.execute(f"back {floor + 1}")).order.total_minor == -650
        bar.receive(second)
        bar.receive(third)
        assert (await bar.register.execute("back 1")).order.total_minor == -650
        assert (await bar.register.drawer.day()).receipts == 6
        assert bar.recovery.receipt_floor() == floor, "one skip covers all of it"
    async with bar.running():
        assert (bar.recovery.receipt_floor(), bar.recovery.alerts()) == (floor, [])


async def test_numbers_stay_above_an_earlier_skip_that_returns_late(bar):
    first = bar.lost_log(sale(1))
    async with bar.running():
        bar.receive(first)
        bar.receive(bar.lost_log(sale(5_000_001), number=1, known=[first]))
        assert bar.recovery.receipt_floor() >= 5_100_000


async def test_any_returned_log_shows_that_receipts_may_be_lost(bar):
    async with bar.running():
        bar.receive(LogWriter(bar.enrolled, Lane.TELEMETRY))
        assert bar.recovery.receipt_floor() >= 100_000


async def test_returned_prints_count_and_malformed_entries_do_not(bar):
    log = bar.lost_log(sale(1), b"not a sale")
    log.append(Kind.PRINT, PrintBody((1).to_bytes(16), 1, 1, 0).encode())
    async with bar.running():
        bar.receive(log)
    async with bar.running():
        assert (await ReceiptIssuer(bar.device, lambda: EUR, None).find_sale(1)).prints == 2


@pytest.mark.parametrize("mark", [None, b"", b"\x00\x05garbage"])
async def test_ordinary_restart_skips_nothing_whatever_happened_to_the_mark(bar, mark):
    async with bar.running():
        await bar.device.append(Lane.MONEY, Kind.SALE, sale(1))
    if mark is not None:
        (bar.directory / HIGH_WATER_FILE).write_bytes(mark)
    async with bar.running():
        assert (bar.recovery.receipt_floor(), bar.recovery.alerts()) == (0, [])


async def test_missing_store_is_noticed_without_a_mark(bar):
    async with bar.running():
        await bar.device.append(Lane.MONEY, Kind.SALE, sale(1))
    for name in ("own.db", HIGH_WATER_FILE):
        (bar.directory / name).unlink()
    with pytest.raises(StoreMissing):
        async with bar.running():
            pass
    (bar.directory / "own.db.made").unlink()
    async with bar.running():
        assert bar.recovery.receipt_floor() >= 100_000


async def test_store_from_another_venue_is_refused(bar, tmp_path):
    other = Bar(tmp_path / "other", Venue("Last year"))
    async with other.running():
        await other.device.append(Lane.MONEY, Kind.SALE, sale(1))
    (other.directory / "own.db").rename(bar.directory / "own.db")
    with pytest.raises(ForeignStore, match="a device of another mesh"):
        async with bar.running():
            pass


async def test_returned_end_of_a_log_is_no_fork(bar, tmp_path):
    async with bar.running():
        await bar.device.append(Lane.MONEY, Kind.SALE, sale(1))
        shutil.copytree(bar.directory, tmp_path / "backup")
        lost = await bar.device.append(Lane.MONEY, Kind.SALE, sale(2))
    bar.directory = tmp_path / "backup"
    async with bar.running():
        bar.device.post(BatchImported(bar.device.node.frontier.logs[lost.log_id].genesis, lost.run))
        assert (await bar.register.drawer.day()).receipts == 2
        following = await bar.device.append(Lane.MONEY, Kind.SALE, sale(bar.recovery.receipt_floor() + 1))
        genesis = bar.device.node.frontier.logs[following.log_id].genesis
        assert [(head.log_id, head.seq) for head in genesis.known_heads] == [(lost.log_id, 2)]
    result = CliRunner().invoke(main, ["log", "verify", str(bar.directory), "--root", str(bar.directory / ROOT_FILE)])
    assert result.exit_code == 0, result.output
    assert not any(stored.forks for stored in inspect_directory(bar.directory).logs())


async def sell_in_turn(one, other, rounds):
    """Return the receipt numbers. Each sale reaches the other machine before its next, as through a ledger."""
    receipts = []
    for seller, receiver in [(one, other), (other, one)] * rounds:
        receiver.deliver(await seller.sell())
        receipts.append(seller.receipt)
    return receipts


async def test_copy_at_another_site_is_reported_and_costs_no_further_logs_or_numbers(bar, clock, tmp_path):
    other = bar.copy_to(tmp_path / "copy")
    async with bar.running(), other.running():
        early = await sell_in_turn(bar, other, 2)
        logs = len(bar.device.history.money_logs())
        late = await sell_in_turn(bar, other, 5)
        assert len(bar.device.history.money_logs()) == logs
        assert late == [receipt + count for count in range(1, 6) for receipt in early[-2:]]
        assert len({*early, *late}) == 14
        assert bar.warnings() == other.warnings() == ["duplicate"]
        (reported,) = bar.device.views.open_bars.open_bars([bar.enrolled.certificate], ())
        assert reported.runs_twice, "the night report agrees"


async def test_register_says_that_it_was_copied(bar, clock, tmp_path, monkeypatch):
    monkeypatch.setattr("reader.register.recovery._SETTLE_S", 0)
    other, shown = bar.copy_to(tmp_path / "copy"), []
    async with bar.running(), other.running(), trio.open_nursery() as nursery:
        await sell_in_turn(bar, other, 2)

        def show(reply):
            shown.append(reply.panel)
            nursery.cancel_scope.cancel()

        await bar.recovery.run(bar.register.drawer, show)
    assert shown[0].title == "COPIED" and "SD card was probably copied" in shown[0].staff


async def test_stopped_copy_is_not_reported_again_after_a_restart_on_an_earlier_clock(bar, clock, tmp_path):
    other = bar.copy_to(tmp_path / "copy")
    async with bar.running(), other.running():
        await sell_in_turn(bar, other, 2)
    bar.runtime = replace(bar.runtime, unix_ms=lambda: clock.runtime.unix_ms() - 5 * 3_600_000)
    async with bar.running():
        await bar.sell()
        assert not bar.device.runs_twice()


async def test_restore_after_the_copy_has_stopped_is_a_restore(bar, clock, tmp_path):
    other = bar.copy_to(tmp_path / "copy")
    async with bar.running(), other.running():
        await sell_in_turn(bar, other, 2)
    restored = bar.copy_to(tmp_path / "backup")
    async with bar.running():
        assert bar.warnings() == []
        lost = await bar.sell()
    async with restored.running():
        await restored.sell()
        restored.deliver(lost)
        assert restored.warnings() == ["history"]
        assert restored.recovery.receipt_floor() > bar.receipt


async def test_restore_on_a_slow_clock_follows_the_lost_entries_although_their_times_overlap(bar, clock, tmp_path):
    restored, slow = bar.copy_to(tmp_path / "backup"), Clock()
    restored.runtime, bar.receipt = slow.runtime, 5_000_000
    async with bar.running():
        lost = [batch for _ in range(3) for batch in await bar.sell()]
    async with restored.running():
        for _ in range(3):
            await restored.sell()
        restored.deliver(lost)
        assert restored.device.runs_twice(), "the timestamps mislead"
        _, following = await restored.sell()
        assert restored.receipt > 5_100_000
        assert lost[-1].run.log_id in {head.log_id for head in following.genesis.known_heads}
        slow.boot_ms += 3_600_000
        assert restored.warnings() == ["history"]
