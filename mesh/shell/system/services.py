"""Optional services of the long-running programs, which are loaded only when they are used."""

from collections.abc import Awaitable, Callable
from importlib.metadata import entry_points


def load_service(name: str) -> Callable[..., Awaitable[None]]:
    """Load a background service by entry point, since this layer must not import its package."""
    (found,) = entry_points(group="tapmesh.services", name=name)
    loaded: Callable[..., Awaitable[None]] = found.load()
    return loaded
