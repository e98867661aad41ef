"""The updates-agree invariant: standing updates decline what all the logs decline, and nothing else."""

from collections.abc import Iterator
from typing import Final

from mesh.payments.entries.standings import Standing
from mesh.payments.views.device_views import DeviceViews
from mesh.testing.venue_sim.merged_logs import view_of_stored_entries
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.standings_oracle import ChipRecord, is_outdated
from mesh.testing.venue_sim.world import World
from mesh.testing.venue_sim.wristband import wristband_id_of
from reader.card import ValidWristband, read_card

SAMPLE_SIZE: Final = 5_000
"""The largest number of wristbands that are compared at the end. Each update has been checked in full."""


def check_standings(world: World) -> Iterator[str]:
    oracle, ledger = world.standings_oracle, world.settlement.ledger
    yield from oracle.violations
    processes = [device.process for device in world.honest if device.process is not None]
    if ledger is None or world.converged_at is None or not world.running_gateways():
        return
    updates = oracle.bar_with_updates_only(ledger, world.make_rng("order of updates"))
    band_ids = oracle.wristbands()
    band_ids = band_ids[:: 1 + len(band_ids) // SAMPLE_SIZE]
    logs = processes[0].cards
    if overflowing := world.overflowing_logs():
        # Excess branches are not replicated, so the ledger and this device may each have taps that the other lacks.
        stored = view_of_stored_entries(ledger, world.authority.root)
        for band_id in band_ids:
            is_affected = overflowing & (logs.writers(band_id) | stored.writers(band_id))
            yield from oracle.compare(updates, logs, [band_id], stored if is_affected else None)
    else:
        yield from oracle.compare(updates, logs, band_ids)
    yield from _check_honest_guests(world, updates, processes[0])
    expected = {band_id: _restrictions(updates, band_id) for band_id in band_ids}
    for process in processes:
        if differing := sum(_restrictions(process.views, band_id) != expected[band_id] for band_id in band_ids):
            yield f"{process.name} has another standing than the ledger's latest for {differing} wristbands"


def _restrictions(views: DeviceViews, band_id: bytes) -> set[Standing]:
    return set(views.standings.of(band_id)) - {Standing()}


def _check_honest_guests(world: World, updates: DeviceViews, process: SimProcess) -> Iterator[str]:
    """Check the chips of the guests whom nobody has copied or framed. This needs no rule about wristbands."""
    dishonest = {device.certificate.serial for device in world.devices.values() if not device.is_honest}
    framers = dishonest - world.truth.revoked.keys()
    for band in world.truth.bands:
        band_id = wristband_id_of(band)
        authors = {process.views.trust.author(log_id) for log_id in process.cards.writers(band_id)}
        if band_id in world.truth.cloned_wristbands or authors & framers:
            continue
        shown = read_card(band.content, process.views.devices.sealing_keys)
        if isinstance(shown, ValidWristband) and is_outdated(updates, ChipRecord(band_id, shown.record)):
            yield f"the updates call the current record of {band.name} outdated, although it was never copied"
