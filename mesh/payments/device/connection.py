"""A running device's connection to the ledger, as its top line, its `status` and its top-ups see it."""

from enum import Enum
from typing import Final

TAKEOVER_S: Final = 20.0
"""The time in which another device replaces a site's carrier (docs/spec/uplink.md, "Connection")."""


class Connection(Enum):
    """The values appear in JSON output."""

    ONLINE = "online"
    """The ledger is reached: by this device, by a carrier of its site, or through a phone."""
    CONNECTING = "connecting"
    """Only other devices are reached, but one of them may be about to take over."""
    NO_LEDGER = "no_ledger"
    """Only other devices are reached, and a takeover would be over by now."""
    COURIER = "courier"
    """Only other devices are reached, as is expected in a zone that couriers serve."""
    NO_NETWORK = "no_network"
    """Neither the ledger nor any device is reached."""


def classify_connection(without_ledger_s: float | None, *, has_peers: bool, has_couriers: bool) -> Connection:
    """Name the state of a device that has not reached the ledger for this long. None means that it does.

    >>> [classify_connection(seconds, has_peers=True, has_couriers=False).value for seconds in (None, 5, 60)]
    ['online', 'connecting', 'no_ledger']
    """
    if without_ledger_s is None:
        return Connection.ONLINE
    if not has_peers:
        return Connection.NO_NETWORK
    if has_couriers:
        return Connection.COURIER
    if without_ledger_s < TAKEOVER_S:
        return Connection.CONNECTING
    return Connection.NO_LEDGER
