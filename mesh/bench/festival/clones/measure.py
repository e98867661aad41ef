"""Runs the clone rows: a real Server, the crowd's live sales, and real bars at the end of each row's path."""

import socket
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from gateway.upstreams.settlement import SettlementClient, parse_upstream
from mesh.bench.festival.clones.browser import open_browser
from mesh.bench.festival.clones.crowd import Crowd, LiveSales
from mesh.bench.festival.clones.history import BARS, CARRIER, SERVER, History, generate_history
from mesh.bench.festival.clones.link import Link
from mesh.bench.festival.clones.no_ledger import measure_walk_without_ledger
from mesh.bench.festival.clones.phases import MOBILE, WAIT_S_MAX, WIFI, Phases
from mesh.bench.festival.clones.reverse_proxy import ReverseProxy, find_nginx
from mesh.bench.festival.clones.zone import Zone, open_zone
from mesh.bench.festival.layout import REFERENCE_SALES, FestivalDirectory, FestivalSize
from mesh.bench.festival.live_traffic import AVERAGE_SALES_PER_S
from mesh.bench.festival.programs import Program, Programs, open_programs
from mesh.bench.festival.table import Figures, Row
from mesh.demo.event import ANY_PORT, LOOPBACK
from mesh.demo.phone import find_browser
from mesh.demo.processes import DemoFailed
from mesh.shell.identity.keys import load_identity


def measure_clones(
    parent: Path, size: FestivalSize, rows: Collection[Row], report: Callable[[str], None]
) -> dict[str, Figures]:
    """Return the figures of these rows. Each starts from a copy of the same history, in a scratch directory."""
    results: dict[str, Figures] = {}
    for row in rows:
        if missing := _missing_program(row):
            report(f"skipping {row}: install {missing}")
            results[row.value] = {"skipped": f"needs {missing}"}
    remaining = [row for row in Row if row in rows and row not in results]
    if not remaining:
        return results
    with TemporaryDirectory(prefix="clones-", dir=parent) as scratch, socket.socket() as reservation:
        # The venue configuration names this port. While it is bound but not listening, only nginx can take it.
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind((LOOPBACK, 0))
        https_port = reservation.getsockname()[1]
        report("generating the sales that the far zones have missed")
        history = generate_history(FestivalDirectory(Path(scratch, "history").absolute()), size, https_port)
        for row in remaining:
            report(f"measuring {row}")
            with TemporaryDirectory(dir=scratch) as copy:
                directory = history.copy_to(Path(copy).absolute())
                results[row.value] = trio.run(_measure_row, row, history, directory, size, https_port)
    return results


def _missing_program(row: Row) -> str | None:
    if row is Row.CLONE_UPLINK:
        return None
    try:
        find_browser()
    except DemoFailed:
        return "Chromium"
    return "nginx" if row not in (Row.CLONE_WALK, Row.CLONE_NO_LEDGER) and find_nginx() is None else None


async def _measure_row(
    row: Row, history: History, directory: FestivalDirectory, size: FestivalSize, https_port: int
) -> Figures:
    if row is Row.CLONE_NO_LEDGER:
        return await measure_walk_without_ledger(history, directory)
    async with _open_festival(history, directory, size) as festival:
        match row:
            case Row.CLONE_UPLINK:
                return await festival.measure_uplink()
            case Row.CLONE_PHONE:
                return await festival.measure_phones(BARS[:1], https_port, is_metered=True)
            case Row.CLONE_TEN_PHONES:
                return await festival.measure_phones(BARS, https_port, is_metered=True)
            case Row.CLONE_UNMETERED:
                return await festival.measure_phones(BARS[:1], https_port, is_metered=False)
            case Row.CLONE_WALK:
                return await festival.measure_walk()
            case _:
                raise AssertionError(f"{row} is not a clone row")


@asynccontextmanager
async def _open_festival(
    history: History, directory: FestivalDirectory, size: FestivalSize
) -> AsyncIterator[_Festival]:
    crowd = history.crowd.fork()
    async with open_programs(directory) as programs, trio.open_nursery() as nursery:
        server = await programs.server(SERVER, "--phone-uplink-listen", ANY_PORT, "--phones", ANY_PORT)
        await server.first("ready")
        await server.until_idle()
        address = parse_upstream((await server.first("ledger"))["address"])
        sales = LiveSales(crowd, SettlementClient(load_identity(directory.device(CARRIER)), address))
        nursery.start_soon(sales.run)
        yield _Festival(history, programs, nursery, server, crowd, sales, min(1, size.sales / REFERENCE_SALES))
        nursery.cancel_scope.cancel()


@dataclass(frozen=True, slots=True)
class _Festival:
    history: History
    programs: Programs
    nursery: trio.Nursery
    server: Program
    crowd: Crowd
    sales: LiveSales
    scale: float

    async def measure_uplink(self) -> Figures:
        link = Link(await self.server.port("ledger"), MOBILE)
        self._fill_store(BARS[0], is_metered=True, was_cut_off=True)
        port = await link.listen(self.nursery)
        zone = await open_zone(
            self.programs, self.nursery, BARS[0], link, "--metered", f"--upstream=https://{LOOPBACK}:{port}"
        )
        link.bring_up()
        return await self._measure_connected([zone], was_cut_off=True)

    async def measure_phones(self, bars: Collection[str], https_port: int, *, is_metered: bool) -> Figures:
        """An unmetered bar starts in sync: the sales of three hours would fill its link throughout the other phases."""
        proxy, nginx = ReverseProxy(self.programs.directory.path / "nginx", https_port), find_nginx()
        assert nginx is not None
        await proxy.start(self.nursery, nginx, await self.server.port("phone_uplink"))
        zones = []
        async with open_browser(find_browser(), self.programs.directory.path / "browser") as browser:
            for bar in bars:
                self._fill_store(bar, is_metered=is_metered, was_cut_off=is_metered)
                link = Link(https_port, MOBILE, is_socks=True)
                metered = "--metered" if is_metered else "--no-metered"
                zones.append(
                    zone := await open_zone(self.programs, self.nursery, bar, link, metered, "--phones", ANY_PORT)
                )
                phone = await browser.open_phone(await zone.bar.port("phones"), await link.listen(self.nursery))
                await phone.until_visit_ends(bar)
                await phone.allow_mobile_data()
            for zone in zones:
                zone.link.bring_up()
            figures = await self._measure_connected(zones, was_cut_off=is_metered)
        return figures | {"rate_limited": proxy.count_rate_limited()}

    async def measure_walk(self) -> Figures:
        """An empty phone stays at the server until its page lets it go, and then arrives at an unmetered bar."""
        wifi = Link(await self.server.port("phones"), WIFI)
        self._fill_store(BARS[0], is_metered=False, was_cut_off=True)
        zone = await open_zone(self.programs, self.nursery, BARS[0], wifi, "--phones", ANY_PORT)
        self.sales.per_s = AVERAGE_SALES_PER_S
        wifi.bring_up()
        async with open_browser(find_browser(), self.programs.directory.path / "browser") as browser:
            before = self.server.usage()
            phone = await browser.open_phone(await wifi.listen(self.nursery))
            with trio.move_on_after(2 * WAIT_S_MAX):
                await phone.until_visit_ends(SERVER)
            after = self.server.usage()
            figures = {
                "load_mb": round(wifi.ip_bytes / 1e6, 2),
                "load_s": round(after.wall_s - before.wall_s, 1),
                "load_server_cpu_s": round(after.cpu_s - before.cpu_s, 2),
            }
            wifi.switch_to(await zone.bar.port("phones"))
            return figures | await self._phases([zone]).catch_up(self.history.copies)

    async def _measure_connected(self, zones: list[Zone], *, was_cut_off: bool) -> Figures:
        phases = self._phases(zones)
        figures = await phases.catch_up(self.history.copies) if was_cut_off else {}
        if idle := await phases.drain():  # Otherwise the window would measure the backlog.
            figures |= idle | await phases.quiet()
        return figures | await phases.busy()

    def _phases(self, zones: list[Zone]) -> Phases:
        return Phases(self.server, zones, self.crowd, self.sales, self.scale)

    def _fill_store(self, bar: str, *, is_metered: bool, was_cut_off: bool) -> None:
        self.history.fill_store(self.programs.directory.device(bar), is_metered=is_metered, was_cut_off=was_cut_off)
