"""The settled-whole invariant: the ledger and its acknowledgements match the devices' logs."""

import hashlib
from collections.abc import Iterator

from mesh.core.entry import Position, decode_entry
from mesh.core.kinds import Kind, Operation, Role
from mesh.core.log_flags import ACKNOWLEDGEMENT_KINDS
from mesh.payments.entries.tap_body import decode_tap
from mesh.replication.frontier import Segment
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.world import World


def check_settlement(world: World) -> Iterator[str]:
    """Check that the ledger is complete, its totals are right, and gateways published only genuine acknowledgements."""
    gateways = [world.devices[name] for name in world.gateways if world.devices[name].is_honest]
    yield from _check_branches(world, [gateway for gateway in gateways if gateway.is_up])
    yield from _check_totals(world)
    yield from _check_no_false_acknowledgements(world)
    for gateway in gateways:
        for ack in _published_acknowledgements(gateway):
            if hashlib.sha256(ack).digest() not in world.settlement.signed:
                yield f"{gateway.name} published an acknowledgement that the service never signed"


def _check_no_false_acknowledgements(world: World) -> Iterator[str]:
    """Check that no device treats an entry as settled that the live ledger lacks, even after a ledger restore."""
    ledger = world.settlement.ledger
    if ledger is None:
        return
    heights = {log.log_id: max(log.heads).seq for log in ledger.heads() if log.heads}
    authors = {log_id: owner.name for owner in world.devices.values() for log_id in owner.storage.own.log_ids()}
    for device in world.honest:
        if device.process is None:
            continue
        for log_id, author in authors.items():
            seq = heights.get(log_id, -1) + 1
            if device.process.is_settled(log_id, seq):
                yield f"{device.name} counts entry {seq} of a log of {author} as settled, but the ledger lacks it"


def _check_branches(world: World, gateways: list[SimDevice]) -> Iterator[str]:
    ledger = world.settlement.ledger
    if ledger is None or world.converged_at is None:
        return
    settled = {log.log_id: set(log.heads) for log in ledger.heads()}
    overflowing = world.overflowing_logs()
    for gateway in gateways:
        assert gateway.process is not None
        for log_id, log in gateway.process.node.frontier.logs.items():
            if log_id in overflowing:
                continue
            missing = set(log.heads()) - settled.get(log_id, set())
            if missing and not _is_newer(missing, settled.get(log_id, set())):
                yield f"the service lacks {len(missing)} branches of a log that {gateway.name} stores"


def _is_newer(missing: set[Position], settled: set[Position]) -> bool:
    """Return True if an unforked log has merely grown beyond its settled head."""
    return len(missing) == 1 and len(settled) == 1 and min(missing).seq > min(settled).seq


def _check_totals(world: World) -> Iterator[str]:
    ledger = world.settlement.ledger
    if ledger is None:
        return
    for device in world.honest:
        for log_id in device.storage.own.log_ids():
            for state in ledger.head_states([log_id]):
                entries = _own_chain(device, log_id, state.head.seq)
                sales = sum(_sale_minor(data) for data in entries)
                if (state.count, state.sum_minor) != (len(entries), sales):
                    yield (
                        f"the service acknowledges {state.count} entries and {state.sum_minor} in sales of a log of "
                        f"{device.name} with {len(entries)} and {sales}"
                    )


def _own_chain(device: SimDevice, log_id: bytes, last_seq: int) -> list[bytes]:
    """Read an honest device's own log, including entries recovered from peers, which are stored as later branches."""
    own = device.storage.own
    stored = next(log for log in own.logs() if log.log_id == log_id)
    branches = sorted(stored.branches, key=lambda branch: branch.from_seq)
    segments = [Segment(branch.number, branch.from_seq, min(branch.head.seq, last_seq)) for branch in branches]
    return [data for segment in segments for data in own.read_entries(log_id, segment)]


def _sale_minor(data: bytes) -> int:
    entry = decode_entry(data)
    if entry.kind != Kind.TAP:
        return 0
    tap = decode_tap(entry.body)
    return {Operation.SALE: tap.amount_minor, Operation.VOID: -tap.amount_minor}.get(tap.operation, 0)


def _published_acknowledgements(gateway: SimDevice) -> Iterator[bytes]:
    if Role.GATEWAY not in gateway.certificate.roles:
        return
    own = gateway.storage.own
    for log in own.logs():
        for data in own.read_entries(log.log_id, Segment(0, 0, log.branches[0].head.seq)):
            entry = decode_entry(data)
            if entry.kind in ACKNOWLEDGEMENT_KINDS:
                yield entry.body
