"""Sign CONFIRMATION entries, which say that a device and its peers have the updates (docs/spec/updates.md)."""

from collections.abc import Sequence
from itertools import islice
from typing import Final, NoReturn

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.limits import CONFIRMATION_DEVICES_MAX, CONFIRMATION_UPDATES_MAX
from mesh.payments.device.heartbeat_schedule import QUOTA_SHARE_MAX
from mesh.payments.entries.confirmation import access_point_id, encode_confirmation, standing_id
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES, key_id
from mesh.payments.running.device import Device
from mesh.payments.running.notices import TicketLoadedTwice
from mesh.payments.service.heartbeats import append_telemetry
from mesh.payments.service.tickets import acknowledge_ticket_lists
from mesh.payments.views.monitoring.urgent_updates import UrgentUpdate

INTERVAL_S_MIN: Final = 1.0
INTERVAL_S_PER_DEVICE: Final = 0.05
"""A large venue collects more updates in each entry."""
_LOST_PER_STEP: Final = 16


def confirmation_interval_s(device: Device) -> float:
    return max(INTERVAL_S_MIN, INTERVAL_S_PER_DEVICE * len(device.devices.all()))


async def run_confirmations(device: Device) -> NoReturn:
    """Confirm updates and ticket lists, and announce each ticket that was loaded twice."""
    announced = set[int]()
    while True:
        await trio.sleep(confirmation_interval_s(device))
        updates = await read_updates(device)
        for update in updates:
            if update.ticket is not None and update.id not in announced:
                announced.add(update.id)
                device.notify(TicketLoadedTwice(update.ticket))
        await confirm_updates(device, updates)
        await acknowledge_ticket_lists(device)


async def read_updates(device: Device) -> list[UrgentUpdate]:
    """Return the device's urgent updates, without delaying a tap."""
    views = device.views
    await device.precedence.yield_to_tap()
    with views.changing:
        stale = views.urgent_updates.stale_wristbands()
    for card in stale:
        with views.changing:
            views.urgent_updates.evaluate(card)
        await trio.lowlevel.checkpoint()
        await device.precedence.yield_to_tap()
    while True:
        with views.changing:
            if not views.urgent_updates.evaluate_lost(_LOST_PER_STEP):
                return views.urgent_updates.all()
        await device.precedence.end_step()


def bars_in_sync(device: Device) -> list[DeviceCertificate]:
    """Return the readers and tills that store all of this device's entries: itself, and peers whose digest matches."""
    return [bar for bar in (device.certificate, *device.node.peers_in_step()) if bar.roles & SELLING]


def _access_point_ids(device: Device) -> set[int]:
    """Return the ids that are still to be confirmed to announce an access point. They follow the first heartbeat."""
    if not device.serves_phones:
        return set()
    views = device.views
    ids = {access_point_id(log_id) for log_id in device.own_logs if views.heartbeats.of(log_id) is not None}
    return {own_id for own_id in ids if not views.confirmations.has_confirmed(device.certificate, own_id)}


def _standing_ids(device: Device, updates: Sequence[UrgentUpdate]) -> set[int]:
    """Return the ids of the standings by which the device declines wristbands whose taps it lacks."""
    known = {update.card for update in updates if update.standing_id is not None}
    return {standing_id(row) for row in device.views.standings.blocking_rows() if row[:WRISTBAND_ID_BYTES] not in known}


async def confirm_updates(device: Device, updates: Sequence[UrgentUpdate]) -> None:
    """Append a CONFIRMATION entry if it says something new. It includes the peers that are in sync.

    It covers the urgent `updates` and the lists. A device confirms wristband keys and standings only for itself: a peer
    that stores their entries may be unable to read them.
    """
    with device.views.changing:
        understood = device.chip_keyring.confirmation_ids() | _standing_ids(device, updates)
        announcements = _access_point_ids(device)
        updates = [*updates, *device.views.list_updates.current()]
    is_revoked = device.certificate.serial in device.trust.revocations
    has_ids = updates or understood or announcements
    if not has_ids or is_revoked or device.usage(Lane.TELEMETRY).share >= QUOTA_SHARE_MAX:
        return
    own, update_ids = key_id(device.certificate.log_key), {update.id for update in updates}
    peers = [bar for bar in (key_id(bar.log_key) for bar in bars_in_sync(device)) if bar != own]
    with device.views.changing:
        unconfirmed = device.views.confirmations.unconfirmed
        own_ids = update_ids | understood if device.certificate.roles & SELLING else set()
        new = unconfirmed(own_ids | announcements, [own])
        new |= unconfirmed(update_ids, peers)
    if new:
        confirmation = {
            bar: sorted(ids)[:CONFIRMATION_UPDATES_MAX] for bar, ids in islice(new.items(), CONFIRMATION_DEVICES_MAX)
        }
        await device.replica.durable()  # The confirmation must not outlive the entries in a power cut.
        await append_telemetry(device, (Kind.CONFIRMATION, encode_confirmation(confirmation)))
