"""Measures the guest page under load, and the uploads to the ledger that it reads."""

import re
import time
from collections import defaultdict
from random import Random
from typing import Final
from urllib.parse import urlencode

import trio

from gateway.guest_page.opening import open_source
from gateway.guest_page.settings import Organiser, PageSettings, make_settings
from gateway.settlement_api import BatchStatus, OfferedBatch
from gateway.upstreams.settlement import SettlementClient, parse_upstream
from mesh.bench.festival.journal import Journal
from mesh.bench.festival.layout import DeviceName, FestivalDirectory, FestivalSize
from mesh.bench.festival.live_traffic import PEAK_SALES_PER_S
from mesh.bench.festival.programs import InvalidMeasurement, Program, open_programs
from mesh.bench.festival.table import Figures, delay_figures
from mesh.bench.festival.trading import Trading
from mesh.bench.festival.venue import Venue, enrol_new_registers
from mesh.core.chain import encode_batch
from mesh.demo.event import ANY_PORT, LOOPBACK
from mesh.office.manager import open_manager
from mesh.office.state import OfficeState
from mesh.payments.formats.access_code import access_code
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.identity.keys import load_identity
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.files import write_new_file

REQUESTS_PER_S: Final = 100
_CLAIM_EVERY: Final = 10
_UPLOADS_PER_S: Final = 5
_SALES_PER_SECOND_MEASURED: Final = 20_000
"""Each phase lasts 20 s at the reference size."""
_REGISTERS: Final = 8
_CLAIM: Final = {"step": "confirm", "name": "A. Guest", "account": "DE89 3704 0044 0532 0130 00"}
_SUCCESS: Final = re.compile(rb'HTTP/1.1 200 .*id="history"', re.DOTALL)

_Upload = list[OfferedBatch]


async def measure_guest_page(directory: FestivalDirectory, size: FestivalSize) -> Figures:
    """Upload sales at the festival's peak rate: first alone, then while guests sign in and every tenth one claims."""
    seconds, rng = max(1, size.sales // _SALES_PER_SECOND_MEASURED), Random(3)
    async with open_manager(directory.office) as manager:
        settings = make_settings(OfficeState.of(directory.office, manager), Organiser())
        venue = enrol_new_registers(directory, manager, _REGISTERS, rng)
    first, *uploads = _sign_uploads(venue, rng, 1 + 2 * seconds * _UPLOADS_PER_S)
    forms = _fill_forms(directory, settings, rng, seconds * REQUESTS_PER_S)
    write_new_file(settings_file := directory.path / "guest-page.json", settings.encode(), private=True)
    async with open_programs(directory) as programs:
        upstream = parse_upstream((await (await programs.settlement()).first("ready"))["address"])
        client = SettlementClient(load_identity(directory.device(DeviceName.GATEWAY)), upstream)
        try:
            await _upload(client, [first], [])
            await _upload(client, uploads[: len(uploads) // 2], without := list[float]())
            paths = (f"--settings={settings_file}", f"--ledger={directory.device(DeviceName.SETTLEMENT)}")
            options = (*paths, f"--dir={directory.path / 'guest-page'}", f"--listen={ANY_PORT}", "--json")
            page = Program(await programs.group.start("guest page", "guest-page", "run", *options), trio.current_time())
            port, requests, during = (await page.first("ready"))["port"], list[float](), list[float]()
            before, began = page.usage(), trio.current_time()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_upload, client, uploads[len(uploads) // 2 :], during)
                await _visit_all(port, forms, requests)
                after, elapsed_s = page.usage(), trio.current_time() - began
        finally:
            await client.close()
    return {
        "requests_per_s": round(len(forms) / elapsed_s, 1),
        "cpu_ms_per_request": round(1000 * (after.cpu_s - before.cpu_s) / len(forms), 2),
        "peak_mb": after.peak_mb,
        **delay_figures("request", requests),
        **delay_figures("without", without),
        **delay_figures("with", during),
    }


def _sign_uploads(venue: Venue, rng: Random, count: int) -> list[_Upload]:
    pending: defaultdict[bytes, list[bytes]] = defaultdict(list)
    journal = Journal(rng, lambda author, log, commit: pending[commit.log_id].extend(commit.entries))
    journal.time_ms = unix_ms()
    trading, uploads = Trading(venue, journal), []
    for register in (*venue.bars, *venue.tills):
        trading.drawers.open(register)
    for _ in range(count):
        for _ in range(PEAK_SALES_PER_S // _UPLOADS_PER_S):
            trading.sell(rng.choice(venue.bars), trading.fund(trading.blank_wristband()))
        uploads.append([OfferedBatch(log, len(entries), encode_batch(entries)) for log, entries in pending.items()])
        pending.clear()
    return uploads


def _fill_forms(directory: FestivalDirectory, settings: PageSettings, rng: Random, count: int) -> list[bytes]:
    """Return the bodies of requests for random wristbands, by number and code."""
    with open_source(str(directory.device(DeviceName.SETTLEMENT)), settings.root.venue_id).snapshot() as snapshot:
        wristbands = rng.choices(snapshot.wristbands_between(b"", b"\xff" * 8), k=count)
    forms = [{"number": wristband_number(one), "code": access_code(settings.access_key, one)} for one in wristbands]
    return [urlencode(form if index % _CLAIM_EVERY else form | _CLAIM).encode() for index, form in enumerate(forms)]


async def _upload(client: SettlementClient, uploads: list[_Upload], times_s: list[float]) -> None:
    began = trio.current_time()
    for index, batches in enumerate(uploads):
        await trio.sleep_until(began + index / _UPLOADS_PER_S)
        sent = time.perf_counter()
        response = await client.post_runs(batches)
        times_s.append(time.perf_counter() - sent)
        if any(result.code is not BatchStatus.ACCEPTED for result in response.outcomes):
            raise InvalidMeasurement(f"the ledger refused an upload: {response.outcomes}")


async def _visit_all(port: int, forms: list[bytes], times_s: list[float]) -> None:
    """Send the requests on schedule, whether or not the earlier ones were answered, and time them from then."""
    began, connections = trio.current_time(), trio.Semaphore(REQUESTS_PER_S)

    async def visit(form: bytes, due: float) -> None:
        head = f"POST / HTTP/1.0\r\nhost: page\r\ncontent-length: {len(form)}\r\n\r\n"  # As nginx sends it.
        async with connections, await trio.open_tcp_stream(LOOPBACK, port) as stream:
            await stream.send_all(head.encode() + form)
            response = b"".join([part async for part in stream])
        times_s.append(trio.current_time() - due)
        if not _SUCCESS.match(response):
            raise InvalidMeasurement(f"the guest page answered {response[:40]!r}")

    async with trio.open_nursery() as nursery:
        for index, form in enumerate(forms):
            await trio.sleep_until(due := began + index / REQUESTS_PER_S)
            nursery.start_soon(visit, form, due)
