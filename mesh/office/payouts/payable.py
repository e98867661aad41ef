"""Load the entries that :mod:`mesh.views.payable` needs from a device's store."""

from __future__ import annotations

from collections.abc import Iterable

from mesh.shell.devices.device import Device
from mesh.views.payable import ReadEntry, taps_to_read


async def entry_reader(device: Device, cards: Iterable[bytes]) -> ReadEntry:
    """Return the `read_entry` argument for these wristbands. It finds no entry that arrives later."""
    positions = {(tap.log_id, tap.seq) for card in cards for tap in taps_to_read(device.cards, card)}
    entries = {position: await device.read_entry(*position) for position in sorted(positions)}
    return lambda log_id, seq: entries.get((log_id, seq), ())
