"""The task that publishes a running program's faults whenever they change (docs/spec/health.md)."""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import Final, NoReturn

import trio

from mesh.core.kinds import Kind, Lane
from mesh.payments.device.heartbeat_schedule import FIRST_DELAY_S
from mesh.payments.entries.fields import UINT32_MAX
from mesh.payments.entries.health import Fault, Health, disk_faults, to_health_text
from mesh.payments.running.device import Device
from mesh.payments.service.heartbeats import append_telemetry

POLL_S: Final = 0.5
DISK_POLL_S: Final = 2.0
BURST_MAX: Final = 20
REFILL_S: Final = 120.0
"""After the burst, a device may write one entry in this time."""
_AMOUNT_TOKENS_MIN: Final = 15
"""A change of amounts alone leaves the other tokens to faults that begin or end."""


async def watch_free_space(device: Device) -> NoReturn:
    """Keep the free space of the device's disk among its faults."""
    faults: list[Fault] = []
    device.faults.add_source(lambda: faults)
    free_bytes = partial(device.surroundings.free_bytes, device.identity.directory)
    while True:
        await device.precedence.yield_to_tap()
        with suppress(OSError):  # The directory was moved, for example. The open stores still work.
            faults[:] = disk_faults(await device.surroundings.in_thread(free_bytes))
        await trio.sleep(DISK_POLL_S)


async def publish_health(device: Device) -> NoReturn:
    """Append a HEALTH entry whenever the device's faults differ from its newest stored entry, within a rate limit.

    That entry may be from an earlier process, or one that a peer returned after a restore.
    """
    tokens, directory = float(BURST_MAX), to_health_text(str(device.identity.directory.absolute()))
    written: Health | None = None
    await trio.sleep(FIRST_DELAY_S)
    while True:
        await device.precedence.yield_to_tap()
        with device.views.changing:
            reported = device.views.health.of(device.certificate.serial)
        published, faults = reported or Health(0, "", ()), device.faults.current()
        needed = _AMOUNT_TOKENS_MIN if _without_amounts(faults) == _without_amounts(published.faults) else 1
        # Only a running copy of this device answers its report. Erasing each other's would use up all tokens.
        is_answer = written is not None and published.revision == written.revision + 1
        is_copys_report = is_answer and set(faults) < set(published.faults)
        is_due = faults != published.faults and not is_copys_report
        if is_due and tokens >= needed and not device.usage(Lane.TELEMETRY).is_exceeded:
            tokens -= 1
            written = Health(min(UINT32_MAX, published.revision + 1), directory, faults)
            await append_telemetry(device, (Kind.HEALTH, written.encode()))
        await trio.sleep(POLL_S)
        tokens = min(BURST_MAX, tokens + POLL_S / REFILL_S)


def _without_amounts(faults: Iterable[Fault]) -> set[tuple[str, str]]:
    return {(fault.code, fault.detail) for fault in faults}
