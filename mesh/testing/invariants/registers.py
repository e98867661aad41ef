"""The registers-agree invariant: each register's log matches its drawer, bank card terminal and served orders."""

from __future__ import annotations

from collections.abc import Iterator

from mesh.testing.venue_sim.cash_drawer import reconcile_register
from mesh.testing.venue_sim.world import World
from reader.register.own_sales import newest_first


def check_registers(world: World) -> Iterator[str]:
    """Reconcile every running honest register, except those whose disk was restored or cloned."""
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
