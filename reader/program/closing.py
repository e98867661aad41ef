"""Announce that a reader has started, stopped or moved. None opens or closes a night (:mod:`reader.program.night`)."""

from collections.abc import Sequence

from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.limits import REOPENING_LOGS_MAX
from mesh.payments.entries.end import EndBody, UnfinishedTap, deposit_bodies, end_bodies
from mesh.payments.entries.transaction import CREDITS
from mesh.payments.running.device import Device
from mesh.payments.views.config.bars import bar_tag
from mesh.payments.views.monitoring.shutdowns import StoppedReader
from mesh.payments.views.night.record import DeviceRecord
from mesh.payments.views.workplaces import bars_in_night
from mesh.shell.storage.own_logs import LogWriter
from reader.orders.intent import OpenIntent


def unfinished_taps(open_intents: Sequence[OpenIntent]) -> list[UnfinishedTap]:
    """Return the taps for which it is unknown whether the wristband was written."""
    return [pending.intent.as_unfinished() for pending in open_intents if not pending.committed]


async def announce_opening(device: Device) -> None:
    """Open a control log if the reader is new or had shut down, so that the venue counts it as running.

    A restart after a crash writes nothing: the reader still counts as running.
    """
    counts_as_open = bool(device.own_logs) and _last_shutdown(device) is None
    if not counts_as_open and len(device.usage(Lane.CONTROL).logs) < REOPENING_LOGS_MAX:
        await device.open_lane(Lane.CONTROL)
    await device.with_pen(lambda writer: writer.prepare(Lane.MONEY))


async def announce_lost_entries(device: Device) -> None:
    """Log where the money logs ended whose last entries own.db has lost. Nobody else may know that they existed."""
    known = DeviceRecord(device.views, device.certificate, ()).known
    if ends := [EndBody(head, ()) for head in device.history.mark.lost if head.seq > known.get(head.log_id, 0)]:

        def write(writer: LogWriter) -> None:
            writer.append_all([EntryDraft(Lane.CONTROL, Kind.END, body.encode()) for body in ends])
            writer.finish(Lane.CONTROL)  # The next log shows that the reader is running.

        await device.with_pen(write)


def _last_shutdown(device: Device) -> StoppedReader | None:
    stopped = device.views.ends.ended(device.trust.counts)
    return next((reader for reader in stopped if reader.device.serial == device.certificate.serial), None)


async def announce_closing(device: Device, open_intents: Sequence[OpenIntent]) -> None:
    """Durably log and publish the shutdown, with the head of the money log and the unfinished taps."""
    unfinished, shutdown = unfinished_taps(open_intents), _last_shutdown(device)
    is_announced = shutdown is not None and set(shutdown.unfinished) == set(unfinished)
    if not is_announced or await device.with_pen(lambda writer: writer.head(Lane.MONEY) is not None):

        def write(writer: LogWriter) -> None:
            entries = [(Kind.UNFINISHED_DEPOSITS, body.encode()) for body in deposit_bodies(unfinished)]
            entries += [(Kind.END, body.encode()) for body in end_bodies(writer.head(Lane.MONEY), unfinished)]
            writer.append_all([EntryDraft(Lane.CONTROL, kind, body) for kind, body in entries])
            writer.finish(Lane.MONEY)

        await device.with_pen(write)


async def enter_bar(device: Device, open_intents: Sequence[OpenIntent] = ()) -> None:
    """Work for the bar at which the office has placed this register. Call this between orders."""
    bar, was_stopped = device.venue.bars().group_of(device.certificate.name), _last_shutdown(device) is not None
    is_move = bar != bars_in_night(device.views, device.certificate)[-1]
    if is_move and any(tap.operation in CREDITS for tap in unfinished_taps(open_intents)):
        await device.open_lane(Lane.MONEY)
        await announce_closing(device, open_intents)  # Their guests have paid at the bar of that log.
    device.bar = bar
    await device.with_pen(lambda writer: device.nonces.enter_bar(bar_tag(bar)))
    if is_move:  # The office learns of it now, because the first sale may never arrive.
        await device.open_lane(Lane.MONEY)
        if was_stopped:
            await announce_closing(device, open_intents)
