"""The optional metrics port of a long-running program."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Final

import trio

from mesh.errors import LocalError
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.monitoring.samples import Metric
from mesh.shell.net.listeners import open_listeners
from mesh.shell.net.network import Endpoint
from mesh.shell.system.output import Output
from mesh.shell.system.services import load_service
from mesh.version import VERSION

INFO: Final = Metric(
    "tapmesh_info",
    "The program, its version, the first 16 digits of the venue's id, and the device's name. Always 1.",
    ("program", "version", "venue_id", "device"),
)


class MetricsPortUnavailable(LocalError):
    """The address of the metrics port cannot be bound."""


@asynccontextmanager
async def open_monitor(
    address: Endpoint | None, program: str, directory: Path, output: Output
) -> AsyncIterator[Monitor]:
    """Serve `/healthz`, `/readyz` and `/metrics` at `address`, unless it is None, for the duration of the block.

    Enter the block before loading any store, and keep the event loop free while loading, so that the port responds.

    Args:
        program: The name of the command, such as ``gateway``.
        directory: The device directory, whose certificates identify the venue and the device.
    """
    monitor = Monitor(is_enabled=address is not None)
    if address is None:
        yield monitor
        return
    root, certificate = read_device_certificates(directory)
    info = INFO.sample(1, program, VERSION, root.venue_id.hex()[:16], certificate.name)
    serve = load_service("metrics")
    try:
        listeners, port = await open_listeners(address.host, address.port, partial(_note, output))
    except OSError as error:
        raise MetricsPortUnavailable(
            f"cannot serve metrics on {address} ({error.strerror or error}); nothing was started. Each program needs "
            "its own port: free this one, or choose another with --metrics"
        ) from error
    async with monitor.collecting(), trio.open_nursery() as nursery:
        nursery.start_soon(serve, listeners, monitor, info)
        url = f"http://{Endpoint(address.host, port)}"
        output.emit("metrics", f"METRICS {url}", address=url, port=port)
        yield monitor
        nursery.cancel_scope.cancel()


def _note(output: Output, text: str) -> None:
    output.emit("note", f"metrics: {text}", text=f"metrics: {text}")
