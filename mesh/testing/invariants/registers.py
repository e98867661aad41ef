"""The registers-agree invariant: each register's log matches its drawer, bank card terminal and served orders."""

from collections.abc import Iterator

from mesh.testing.venue_sim.cash_drawer import reconcile_register
from mesh.testing.venue_sim.world import World
from reader.register.own_sales import newest_first


def check_registers(world: World) -> Iterator[str]:
    """Reconcile every running honest register, except those whose disk was restored or cloned."""
    adversaries = {enrolled.certificate.name for _, enrolled in world.adversaries}
    for device in world.honest:
        if device.process is None or device.checkout is None or device.certificate.name in adversaries:
            continue
        logs = [device.process.node.frontier.logs[log_id] for log_id in device.process.own_logs]
        entries = list(newest_first(logs, device.storage.own.read_entries))[::-1]
        partial_order = device.checkout.machine.partial
        unreported = sum(request.amount_minor for request in device.card_terminal.unreported)
        if unreported and device.boots == 1:
            yield f"{device.name} did not report a late bank card charge of {unreported}, although it never restarted"
        for problem in reconcile_register(
            world.truth.drawers[device.name], device.card_terminal.charged_minor - unreported, entries, partial_order
        ):
            yield f"{device.name} {problem}"
