"""A device's view of its upstreams: the ledger and the backends. `gateway.forwarding` supplies it."""

from dataclasses import dataclass
from typing import Protocol

from mesh.shell.system.output import Json


@dataclass(frozen=True, slots=True)
class UpstreamHealth:
    """An upstream's status. `remaining` counts entries for a settlement service and events for a backend."""

    upstream: str
    reached: bool
    remaining: int
    refused: tuple[str, ...]
    """A settlement service's refused logs with their reasons, or the ids of a backend's dead letters."""
    trouble: str
    """The last error message; empty while the upstream is reachable."""
    to_download: int | None = None
    """The entries that are still to come from a settlement service. None if unknown, or if it serves none."""
    omitted: int = 0
    """The entries of other sites that the `metered` setting leaves out."""
    standby: str | None = None
    """On standby, the name of the device that carries the site's traffic, or "" while that is being decided."""

    def to_json(self, *, refused_max: int | None = None) -> dict[str, Json]:
        """Return the public JSON status, with at most `refused_max` items of `refused`."""
        return {
            "upstream": self.upstream,
            "reached": self.reached,
            "remaining": self.remaining,
            "refused": list(self.refused[:refused_max]),
            "trouble": self.trouble,
            "to_download": self.to_download,
            "omitted": self.omitted,
            "standby": self.standby,
        }

    def __str__(self) -> str:
        refused = f", {len(self.refused)} rejected" if self.refused else ""
        if self.reached:
            state = "connected"
        elif self.standby is None:
            state = "not connected"
        else:
            state = "on standby"
        return f"{self.upstream} {state}, {self.remaining} pending{refused}"


class Uplink(Protocol):
    """A device's own connection to the ledger."""

    @property
    def reached(self) -> bool: ...

    def remaining(self) -> int:
        """Return how many local entries, other than telemetry, the service is not known to store."""
        ...
