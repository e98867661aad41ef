"""Which revoked devices are still missing, so that a thief may be writing wristbands with their keys."""

from collections.abc import Collection
from contextlib import suppress

from mesh.core.bundle_key import may_hold_card_key
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.payments.entries.device_return import DeviceReturn, decode_device_return
from mesh.payments.entries.fields import UINT32_MAX
from mesh.payments.views.config.document import VenueConfig
from mesh.replication.trust import TrustView


class DeviceReturnsView:
    """The highest number wins, and then a withdrawal. A revoked manager vouches for no device, whatever its cutoff."""

    def __init__(self, trust: TrustView) -> None:
        self._trust = trust
        self._statements: dict[int, dict[tuple[bytes, int, bytes], DeviceReturn]] = {}
        """By the device's serial, then by the entry's log id, seq and id."""

    def fold(self, log_id: bytes, seq: int, entry_id: bytes, roles: Collection[Role], body: bytes) -> None:
        """Add an entry. It is ignored if it is malformed or not from a manager."""
        if Role.MANAGER in roles:
            with suppress(PeerError):
                statement = decode_device_return(body)
                self._statements.setdefault(statement.serial, {})[log_id, seq, entry_id] = statement

    def is_missing(self, serial: int) -> bool:
        return serial in self._trust.revocations and not self.is_back(serial)

    def is_back(self, serial: int) -> bool:
        return self._latest(serial).is_back

    def draft(self, serial: int, *, is_back: bool) -> DeviceReturn:
        return DeviceReturn(serial, min(self._latest(serial).number + 1, UINT32_MAX), is_back)

    def _latest(self, serial: int) -> DeviceReturn:
        trust = self._trust
        valid = (
            one
            for (log_id, seq, entry_id), one in self._statements.get(serial, {}).items()
            if trust.counts(log_id, seq, entry_id) and not (one.is_back and trust.author(log_id) in trust.revocations)
        )
        return max(valid, key=lambda one: (one.number, not one.is_back), default=DeviceReturn(serial, 0, False))


def may_have_mac_key(device: DeviceCertificate | None, config: VenueConfig | None) -> bool:
    """Return True unless the device is known to lack the key for small chips. Early configurations contain that key."""
    return device is None or may_hold_card_key(device.roles) or (config is not None and config.card_mac_key is not None)
