"""The latest standing of each wristband, as each settlement service has published it (docs/spec/standings.md).

* Only a service's own logs count, so whoever relays them can withhold an update, but not invent or change one.
* The update with the highest number wins, even if it lowers the wristband's seq or clears its standing.
* Nothing that a revoked service has published counts.
"""

from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.standings import Standing, StandingState, decode_standing, decode_standing_update
from mesh.payments.entries.wristband_record import KEY_ID_BYTES, WRISTBAND_ID_BYTES, key_id
from mesh.replication.trust import TrustView

_NUMBER_BYTES: Final = 8
_BLOCKING_STATES: Final = frozenset({StandingState.REPLACED, StandingState.HELD})


class StandingsView:
    """The STANDINGS entries, which may be folded in any order."""

    def __init__(self, trust: TrustView, tables: Tables | None = None) -> None:
        self._trust = trust
        tables = tables or Tables()
        self._latest: Table[bytes] = tables.open("standings")
        """The number and the encoded standing, by wristband id and the service's key id. The greatest is the latest."""
        self._numbers: Table[int] = tables.open("standing numbers", cached=True)
        """The highest number, by the service's key id."""
        self._blocking: Table[bool] = tables.open("blocking standings")
        """Each row that blocks a whole wristband, followed by the service's key id. Later rows remove none."""
        self._services: dict[int, bytes] = {}
        """Key ids by serial."""

    def add_author(self, author: DeviceCertificate) -> None:
        """Register the author of a log. Call this also for the logs that a checkpoint covers."""
        if Role.SETTLEMENT in author.roles:
            self._services[author.serial] = key_id(author.log_key)

    def fold(self, author: DeviceCertificate, body: bytes) -> None:
        """Add an entry of a registered author. It is ignored if it is malformed or not a settlement service's."""
        if (service := self._services.get(author.serial)) is None:
            return
        try:
            update = decode_standing_update(body)
        except PeerError:
            return
        is_newest = update.number > self.highest_number(author)
        if is_newest:
            self._numbers[service] = update.number
        number = update.number.to_bytes(_NUMBER_BYTES, "big")
        for row in update.rows:
            key, value = row[:WRISTBAND_ID_BYTES] + service, number + row[WRISTBAND_ID_BYTES:]
            # Most updates arrive in order. They read nothing from the checkpoint, and so do not delay a tap.
            if is_newest or value > (self._latest.get(key) or b""):
                self._latest[key] = value
            if row[WRISTBAND_ID_BYTES] in _BLOCKING_STATES:
                self._blocking[row + service] = True

    def highest_number(self, service: DeviceCertificate) -> int:
        """Return the number of a service's latest update, or 0."""
        return self._numbers.get(key_id(service.log_key)) or 0

    def published_by(self, serial: int, card: bytes) -> Standing:
        """Return a wristband's standing according to one registered service, revoked or not."""
        value = self._latest.get(card + self._services[serial])
        return Standing() if value is None else decode_standing(value[_NUMBER_BYTES:])

    def of(self, card: bytes) -> list[Standing]:
        """Return a wristband's standing according to each unrevoked service."""
        serials = (serial for serial in sorted(self._services) if serial not in self._trust.revocations)
        return [self.published_by(serial, card) for serial in serials]

    def blocking_rows(self) -> list[bytes]:
        """Return each row with which an unrevoked service has ever called a wristband replaced or blocked."""
        services = {service for serial, service in self._services.items() if serial not in self._trust.revocations}
        return [key[:-KEY_ID_BYTES] for key in self._blocking if key[-KEY_ID_BYTES:] in services]

    def wristbands(self) -> set[bytes]:
        """Return the ids of the wristbands that any update names."""
        return {key[:WRISTBAND_ID_BYTES] for key in self._latest}
