"""A manager's actions on a backend: retry its deliveries now, or remove it from the overview."""

import secrets
from collections.abc import Callable, Sequence
from pathlib import Path

from mesh.core.kinds import Kind, Lane
from mesh.errors import LocalError
from mesh.office.manager import as_manager, manager_holdings
from mesh.payments.entries.backend import BackendAction, BackendRequest
from mesh.payments.views.night.backends import Deliverer, find_deliverers
from mesh.payments.views.night.presence import presence_section
from mesh.shell.system.clock import unix_ms


def retry_backend(venue: Path, query: str) -> str:
    """Ask the devices that deliver to the backend with this name or id to end their pauses. Return a message."""
    progress = _find_backend(venue, query)[0].progress
    _sign(venue, progress.backend, BackendAction.RETRY)
    return f"Each device that delivers to {progress.name} retries as soon as this request reaches it."


def remove_backend(venue: Path, query: str, review: Callable[[str], None] = lambda effect: None) -> str:
    """Forget a backend to which no device delivers. Return a message."""
    deliverers = _find_backend(venue, query)
    progress = deliverers[0].progress
    running = ", ".join(device.name for device in deliverers if device.is_running)
    if running:
        raise LocalError(
            f"{progress.name} still gets deliveries from {running}, so nothing was changed. First remove its address "
            "from the setting 'upstream' there, and restart the program"
        )
    effect = f"The overview no longer lists the backend {progress.name}, or warns of what it lacks."
    review(effect)
    _sign(venue, progress.backend, BackendAction.REMOVE, [device.report_tag for device in deliverers])
    return effect


def _find_backend(venue: Path, query: str) -> list[Deliverer]:
    with manager_holdings(venue) as holdings:
        backends = find_deliverers(holdings, presence_section(holdings, unix_ms(), None))
    names = {backend: deliverers[0].progress.name for backend, deliverers in backends.items()}
    matches = [backend for backend, name in names.items() if query in {backend.hex(), name}]
    if len(matches) != 1:
        problem = f"several backends are named {query!r}: give the id" if matches else f"there is no backend {query!r}"
        known = ", ".join(f"{name} ({backend.hex()})" for backend, name in names.items())
        raise LocalError(f"{problem}. Nothing was changed. Known backends: {known or 'none'}")
    return backends[matches[0]]


def _sign(venue: Path, backend: bytes, action: BackendAction, reports: Sequence[bytes] = ()) -> None:
    body = BackendRequest(backend, action, secrets.randbits(32), tuple(reports)).encode()
    as_manager(venue, lambda manager: manager.append(Lane.CONTROL, Kind.BACKEND_REQUEST, body))
