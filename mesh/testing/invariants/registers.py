"""What each register's log says, compared with its drawer, its card terminal and what was served."""

from __future__ import annotations

from collections.abc import Iterator

from mesh.testing.venue_sim.cash_drawer import reconcile_register
from mesh.testing.venue_sim.world import World
from reader.register.own_sales import newest_first


def check_registers(world: World) -> Iterator[str]:
    """Every register that is honest and there: not one that a backup or a copy of its disk took back in time."""
    crooked = {enrolled.certificate.name for _, enrolled in world.adversaries}
    for device in world.honest:
        if device.process is None or device.checkout is None or device.certificate.name in crooked:
            continue
        logs = [device.process.node.frontier.logs[log_id] for log_id in device.process.own_logs]
        entries = list(newest_first(logs, device.storage.own.read_entries))[::-1]
        half = device.checkout.machine.partial
        unheard = sum(request.amount_minor for request in device.card_terminal.unreported)
        if unheard and device.stats.boots == 1:
            yield f"{device.name} never lost its power, and told nobody that a card was charged {unheard} after all"
        for wrong in reconcile_register(
            world.truth.drawers[device.name], device.card_terminal.charged_minor - unheard, entries, half
        ):
            yield f"{device.name} {wrong}"
