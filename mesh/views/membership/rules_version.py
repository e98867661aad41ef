"""Which rules of money an event goes by, and which of its devices know them. Pure.

A device counts by the rules that it knows, and an older one cannot be warned. So a new rule holds for an event as a
whole, for all of its entries, as soon as the venue document says so; between logs there is no "from then on".

| Rules | What is new |
|---|---|
| 1 | |
| 2 | inside its cut, a revoked device's word counts, except against somebody else's
(mesh.views.wristbands.uncorroborated) |

A selling device says which rules it knows by an entry in its control log, and a gateway which the settlement service
that it forwards to knows::

    RULES body = [newest]
"""

from __future__ import annotations

from collections.abc import Iterable

from mesh.core.certificate import DeviceCertificate
from mesh.entries.rules import RULES_INITIAL, RULES_WRITERS, decode_rules
from mesh.errors import PeerError


class RulesView:
    """The fold of RULES entries."""

    def __init__(self) -> None:
        self._known: dict[int, int] = {}

    def fold(self, author: DeviceCertificate, body: bytes) -> None:
        """Take up one entry; one that breaks a rule counts for nothing."""
        try:
            newest = decode_rules(body)
        except PeerError:
            return
        self._known[author.serial] = max(newest, self.known(author.serial))

    def known(self, serial: int) -> int:
        """The newest rules that a device is known to know."""
        return self._known.get(serial, RULES_INITIAL)

    def behind(self, devices: Iterable[DeviceCertificate], rules: int) -> list[DeviceCertificate]:
        """Those who count money, or forward it, among these and are not known to know these rules, by name."""
        found = [device for device in devices if device.roles & RULES_WRITERS and self.known(device.serial) < rules]
        return sorted(found, key=lambda device: (device.name, device.serial))
