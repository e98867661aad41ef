"""The accounting rules version that each device supports (see :mod:`mesh.payments.formats.rules_history`).

An older device silently applies older rules, so a manager consults this view before raising the version in the venue
configuration. The new version then applies to all entries of the event, because logs share no global order in which it
could start.
"""

from collections.abc import Iterable
from contextlib import suppress

from mesh.core.certificate import DeviceCertificate
from mesh.errors import PeerError
from mesh.payments.entries.rules import RULES_INITIAL, RULES_WRITERS, decode_rules
from mesh.payments.formats.rules_history import rules_of


class RulesView:
    """The highest version in each device's RULES entries."""

    def __init__(self) -> None:
        self._known: dict[int, int] = {}

    def fold(self, author: DeviceCertificate, body: bytes) -> None:
        """Add an entry. A malformed one is ignored."""
        with suppress(PeerError):
            self._known[author.serial] = max(decode_rules(body), self.known(author.serial))

    def known(self, serial: int) -> int:
        """Return the newest version that the device has reported, or `RULES_INITIAL`."""
        return self._known.get(serial, RULES_INITIAL)

    def behind(self, devices: Iterable[DeviceCertificate], rules: int) -> list[DeviceCertificate]:
        """Return the selling devices and gateways that have not reported support for `rules`, ordered by name."""
        writers = (device for device in devices if device.roles & RULES_WRITERS)
        outdated = [device for device in writers if not rules_of(self.known(device.serial)).includes(rules)]
        return sorted(outdated, key=lambda device: (device.name, device.serial))
