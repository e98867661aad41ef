"""Measures a spare reader that catches up with one peer, while clones are presented to it."""

import time
from dataclasses import asdict

import trio

from mesh.bench.disk import BenchDisk
from mesh.bench.festival.layout import SAMPLE_COUNTS, DeviceName, FestivalDirectory, Sample
from mesh.bench.festival.programs import Program, Reader, open_programs, peer_option
from mesh.bench.festival.stores import append_tail
from mesh.bench.festival.table import Figures
from mesh.demo.processes import event
from reader.wristbands.authorisation import DeclineReason


async def measure_spare(directory: FestivalDirectory) -> Figures:
    append_tail(directory.tail, directory.device(DeviceName.BAR))
    async with open_programs(directory) as programs:
        peer = await programs.reader(DeviceName.BAR)
        entries = (await peer.first("ready"))["entries"]
        peer_before = peer.usage()
        spare = await programs.reader(DeviceName.SPARE, await peer_option(peer), timed_on=BenchDisk.HERE)
        ready_s = time.monotonic()
        figures: Figures = {}

        async def present_clones() -> None:
            figures.update(await _present_double_spends(spare, directory))
            figures.update(await _present_stale_copies(spare, directory, entries))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(present_clones)
            await spare.first("in_step")
            figures.update(asdict(spare.usage()), peer_cpu_s=round(peer.usage().cpu_s - peer_before.cpu_s, 2))
        figures["says_behind"] = any(map(event("catch_up", behind=True), spare.child.output))
        figures["verified_cpu_s"] = (await spare.until_verified()).cpu_s
        await spare.require_decline(directory.wristband(Sample.STALE, 0), DeclineReason.OLDER_STATE.value)
        await spare.require_sale(directory.wristband(Sample.VALID, 0))
        ended_s = time.monotonic()
        await spare.quit()
        return figures | {"longest_step_ms": await spare.largest_stall("step_ms", ready_s, ended_s)}


async def _present_double_spends(spare: Reader, directory: FestivalDirectory) -> Figures:
    """Present one known double spend after another, until the first is declined."""
    count = SAMPLE_COUNTS[Sample.DOUBLE_SPENT]
    for number in range(count):
        if await spare.tap(directory.wristband(Sample.DOUBLE_SPENT, number)) == DeclineReason.HELD.value:
            return {"double_spends_accepted": number, "double_spend_declined_cpu_s": spare.usage().cpu_s}
    return {"double_spends_accepted": count, "double_spend_declined_cpu_s": None}


async def _present_stale_copies(spare: Reader, directory: FestivalDirectory, entries: int) -> Figures:
    """Present stale copies at even steps of the download. Copy 0 is kept for the final check."""
    count, presented, accepted = SAMPLE_COUNTS[Sample.STALE], 0, 0
    for number in range(1, count):
        stored = await _until_stored(spare, entries * number // count)
        if stored >= entries:
            break
        if stored < entries * (number + 1) // count:  # Skip the steps that passed during the previous tap.
            presented += 1
            accepted += await spare.tap(directory.wristband(Sample.STALE, number)) is None
    return {"stale_presented": presented, "stale_accepted": accepted}


async def _until_stored(program: Program, entries: int) -> int:
    """Wait until the program stores at least this many entries, and return how many it stores now."""
    await program.until(lambda line: line.event == "held" and line.fields["entries"] >= entries, "its progress")
    latest = program.latest("held")
    assert latest is not None
    return int(latest["entries"])
