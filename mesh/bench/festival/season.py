"""Measures the office's actions at the start of a season, and again after all of its blocks and Sold out switches.

The season is written by the manager's own code for logs, but without loading the device each time. Every fifth action
is a command, after which the running office has to open a new log too.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import batched, cycle, islice
from pathlib import Path
from statistics import median
from typing import Final

import trio

from mesh.bench.festival.clones.link import Link, Speed
from mesh.bench.festival.layout import DeviceName, FestivalDirectory, FestivalSize
from mesh.bench.festival.programs import InvalidMeasurement, Program, open_programs, run_command
from mesh.bench.festival.running_office import RunningOffice
from mesh.bench.festival.table import Figures
from mesh.bench.festival.venue import PRODUCTS
from mesh.core.chain import KnownHead, parse_genesis
from mesh.core.kinds import Kind, Lane
from mesh.core.lineage import Lineage, Listing
from mesh.demo.event import LOOPBACK
from mesh.demo.processes import event
from mesh.office.manager import open_manager
from mesh.payments.entries.sold_out import SoldOutSwitch
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.identity.keys import load_identity, read_device_certificates
from mesh.shell.storage.own_logs import OwnLogs
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from mesh.shell.system.clock import unix_ms

_ACTIONS: Final = 10_000
_SALES_PER_ACTION_MIN: Final = 4
"""A small festival gets a shorter season, because it has too few wristbands to block."""
ACTIONS_PER_COMMAND: Final = 5
_PAIRS: Final = 3
"""Each measurement has this many blocks and as many switches. It is odd, so that the product ends up on sale."""
_LAN: Final = Speed(kbit_per_s=100_000, round_trip_s=0)
_SETTLE_S: Final = 6.0
"""Long enough for the bar's confirmation, or for the round that follows without one. It has four keepalives."""
_SWITCHED: Final = PRODUCTS[0].number
"""The measurements switch this product, and the season switches the others."""


async def measure_season(directory: FestivalDirectory, size: FestivalSize) -> Figures:
    """Needs a copy with the bar, and an office that has followed the festival."""
    actions = min(_ACTIONS, size.sales // _SALES_PER_ACTION_MIN)
    async with open_manager(directory.office) as manager:
        wristbands = sorted(manager.cards.known_cards() - {*manager.cards.case_candidates()})
        await manager.checkpoints.wait_until_saved()
    first, last, others = wristbands[: _PAIRS + 1], wristbands[-_PAIRS - 1 :], wristbands[_PAIRS + 1 : -_PAIRS - 1]
    start = await _measure_actions(directory, first)
    write_season(directory.office / MANAGER_DIRECTORY, others, actions)
    end = await _measure_actions(directory, last)
    if end["reader_entries"] - start["reader_entries"] < actions:
        raise InvalidMeasurement("the bar has not received the whole season")
    figures = {f"first_{key}": value for key, value in start.items()} | {f"last_{key}": end[key] for key in end}
    return figures | {"actions": actions, "commands": actions // ACTIONS_PER_COMMAND}


def write_season(manager: Path, wristbands: Sequence[bytes], actions: int) -> None:
    """Append that many actions to the logs of a manager that is not open."""
    root, _ = read_device_certificates(manager)
    lineage = Lineage(root, Listing.UNLISTED)
    with closing(BatchStore(manager / OWN_FILE, Durability.PROCESS)) as store:
        for log in store.logs():
            head = log.branches[0].head
            lineage.record(parse_genesis(log.genesis, root), KnownHead(log.log_id, head.seq, head.id))
        for command, *in_office in batched(islice(_actions(wristbands), actions), ACTIONS_PER_COMMAND):
            for entries in filter(None, ([command], in_office)):
                process = OwnLogs(load_identity(manager), store, ())
                process.open.lineage = lineage
                with process.writer() as writer:
                    for kind, body in entries:
                        writer.append(Lane.CONTROL, kind, body)


def _actions(wristbands: Sequence[bytes]) -> Iterator[tuple[Kind, bytes]]:
    """Yield blocks and switches in turn. A quarter of the blocked wristbands are found again."""
    products = [product.number for product in PRODUCTS if product.number != _SWITCHED]
    lost = cycle(wristbands)
    block = WristbandBlock(next(lost), unix_ms())
    for step, product in enumerate(cycle(products)):
        number = step // len(products) + 1
        is_found = step % 5 == 1
        yield Kind.WRISTBAND_BLOCK, WristbandBlock(block.wristband, block.blocked_ms, is_found).encode()
        yield Kind.SOLD_OUT, SoldOutSwitch(product, number, is_sold_out=number % 2 == 1).encode()
        if step % 5:
            block = WristbandBlock(next(lost), block.blocked_ms + 1)


async def _measure_actions(directory: FestivalDirectory, wristbands: Sequence[bytes]) -> Figures:
    """Block all but one of the wristbands in a running office, and then that one by command."""
    *in_browser, by_command = (wristband.hex() for wristband in wristbands)
    async with open_programs(directory) as programs, trio.open_nursery() as nursery:
        reader = await programs.reader(DeviceName.BAR)
        link = Link(await reader.port("ready"), _LAN)
        peer = f"--peer={LOOPBACK}:{await link.listen(nursery)}"
        link.bring_up()
        desk = _HelpDesk(await RunningOffice.start(programs, peer), reader)
        await desk.switch(is_sold_out=True)  # This waits until the bar has the season, and opens the office's log.
        await trio.sleep(_SETTLE_S)
        idle_bytes_per_s = median([await _measure_idle_rate(link) for _ in range(3)])
        began_s, began_bytes, costs_cpu_s = trio.current_time(), link.ip_bytes, list[float]()
        for count, number in enumerate(in_browser):
            costs_cpu_s += (await desk.block(number), await desk.switch(is_sold_out=count % 2 == 1))
        await trio.sleep(_SETTLE_S)
        action_bytes = link.ip_bytes - began_bytes - idle_bytes_per_s * (trio.current_time() - began_s)
        before = desk.office.program.usage()
        await desk.office.show("/lists")
        page_cpu_s = desk.office.program.usage().cpu_s - before.cpu_s
        await desk.office.stop()
        options = (f"--venue={directory.office}", "--no-mdns", f"--interface={LOOPBACK}", peer)
        usage, result = await trio.to_thread.run_sync(run_command, "cases", "block", by_command, *options)
        if result.returncode:
            raise InvalidMeasurement(f"'cases block' failed: {result.stderr}")
        status = await reader.until(event("status"), "its status", since=await reader.child.send_line("status"))
        reader_mb = reader.usage().peak_mb
        await reader.quit()
        restart_cpu_s = (await programs.reader(DeviceName.BAR)).usage().cpu_s
        nursery.cancel_scope.cancel()
    return {
        "cpu_s": round(median(costs_cpu_s), 3),
        "kb": round(action_bytes / len(costs_cpu_s) / 1000, 2),
        "idle_kb_per_s": round(idle_bytes_per_s / 1000, 2),
        "page_cpu_s": round(page_cpu_s, 2),
        "command_cpu_s": usage.cpu_s,
        "reader_mb": reader_mb,
        "restart_cpu_s": restart_cpu_s,
        "reader_entries": status["entries"],
    }


async def _measure_idle_rate(link: Link) -> float:
    """Return the bytes per second between the office and the bar, in both directions."""
    began_s, began_bytes = trio.current_time(), link.ip_bytes
    await trio.sleep(_SETTLE_S)
    return (link.ip_bytes - began_bytes) / (trio.current_time() - began_s)


@dataclass(frozen=True, slots=True)
class _HelpDesk:
    office: RunningOffice
    reader: Program

    async def block(self, number: str) -> float:
        return await self._act("/wristbands/block", f"number={number}", "is blocked")

    async def switch(self, *, is_sold_out: bool) -> float:
        field = "sell_out" if is_sold_out else "bring_back"
        return await self._act("/lists/sold-out", f"{field}={_SWITCHED}", "once it has synced")

    async def _act(self, route: str, fields: str, expected: str) -> float:
        """Return the office's CPU time until both programs are idle again. Medians leave out its periodic work."""
        before = self.office.program.usage()
        if expected not in await self.office.submit(route, fields):
            raise InvalidMeasurement(f"the office refused {route} with {fields}")
        await self.reader.until_idle()
        await self.office.program.until_idle()
        return self.office.program.usage().cpu_s - before.cpu_s
