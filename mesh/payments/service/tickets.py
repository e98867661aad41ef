"""Sign TICKET_ACK entries, which tell the office that a till has a list and what it had loaded by then."""

import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import TICKET_LIST_ROWS_MAX
from mesh.payments.device.heartbeat_schedule import QUOTA_SHARE_MAX
from mesh.payments.entries.ticket import encode_ticket_ack
from mesh.payments.running.device import Device
from mesh.payments.service.heartbeats import append_telemetry
from mesh.shell.devices.tap_priority import YIELD_S_MAX


async def acknowledge_ticket_lists(device: Device) -> None:
    """Acknowledge the new lists, and those of whose tickets fewer are overdrawn than before."""
    views, serial = device.views, device.certificate.serial
    if Role.TILL not in device.certificate.roles or device.is_revoked or device.history.is_incomplete:
        return
    with views.changing:
        lists, earlier = views.tickets.lists(), dict(views.tickets.acknowledged(serial))
    ack, size = dict[bytes, frozenset[bytes]](), 0
    for list_id in sorted(lists):
        if earlier.get(list_id) == []:
            continue
        with views.changing:
            suspects = earlier.get(list_id) or views.tickets.withdrawn_by(list_id)
        overdrawn = frozenset([ticket for ticket in suspects if await _has_overdrawn(device, ticket)])
        if list_id not in earlier or len(overdrawn) < len(suspects):
            ack[list_id], size = overdrawn, size + 1 + len(overdrawn)
        if size >= TICKET_LIST_ROWS_MAX:
            break  # The rest follows in the next entry.
    if ack and device.usage(Lane.TELEMETRY).share < QUOTA_SHARE_MAX:
        await device.replica.durable()  # The acknowledgement must not outlive the lists in a power cut.
        await append_telemetry(device, (Kind.TICKET_ACK, encode_ticket_ack(ack)))


async def _has_overdrawn(device: Device, ticket: bytes) -> bool:
    """Look between taps: one that is under way may have been authorised before the withdrawal arrived."""
    while True:
        await trio.lowlevel.checkpoint()
        await device.precedence.yield_to_tap()
        with device.views.changing:
            if not device.precedence.in_tap:
                credit = device.views.tickets.credit(ticket)
                authors = (device.trust.author(load.log_id) for load in (*credit.loads, *credit.interrupted))
                return credit.is_overdrawn and device.certificate.serial in authors
        await trio.sleep(YIELD_S_MAX)
