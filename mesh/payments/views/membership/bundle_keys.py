"""The distribution and rotation of shared keys: the bundle key for courier phones, and the wristbands' keys.

A manager publishes a key as one sealed *box* per device. Entries that a revocation cuts off are ignored.

* A key is *exposed* once any recipient is revoked. It still decrypts old data, but protects nothing new.
* The current key is the unexposed one with the highest generation, with ties broken by the smallest key id.

So if two managers rotate concurrently and only one knows of a revocation, all devices use that manager's key.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable

from msgspec import Struct

from mesh.core.bundle_key import KeyName, decode_sealed_keys, may_hold_bundle_key
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.replication.trust import TrustView


class _EntryRef(Struct, frozen=True):
    log_id: bytes
    seq: int
    entry_id: bytes


def _newest_first(name: KeyName) -> tuple[int, bytes]:
    return -name.generation, name.key_id


class BundleKeysView:
    """The generations and recipients of one kind of shared key. `may_hold` selects the roles entitled to it."""

    def __init__(self, trust: TrustView, may_hold: Callable[[frozenset[Role]], bool] = may_hold_bundle_key) -> None:
        self._trust = trust
        self._may_hold = may_hold
        self._entries: dict[_EntryRef, tuple[KeyName, dict[int, bytes]]] = {}

    def fold(self, log_id: bytes, seq: int, entry_id: bytes, roles: Collection[Role], body: bytes) -> None:
        """Add an entry. It is ignored if it is malformed or not from a manager."""
        if Role.MANAGER not in roles:
            return
        try:
            sealed = decode_sealed_keys(body)
        except PeerError:
            return
        self._entries[_EntryRef(log_id, seq, entry_id)] = (sealed.name, dict(sealed.boxes))

    @property
    def entry_count(self) -> int:
        """The number of entries so far. It changes whenever a box may have arrived."""
        return len(self._entries)

    def current(self) -> KeyName | None:
        """Return the key for new data, or None if there is no unexposed key."""
        revocations = self._trust.revocations
        unexposed = [
            name for name, serials in self._holders().items() if not any(serial in revocations for serial in serials)
        ]
        return min(unexposed, key=_newest_first, default=None)

    def names(self) -> list[KeyName]:
        """Return all keys, including exposed ones, newest first."""
        return sorted(self._holders(), key=_newest_first)

    def generation(self) -> int:
        """Return the highest generation, including exposed keys, or 0 before the first key."""
        return max((name.generation for name in self._holders()), default=0)

    def boxes_for(self, serial: int) -> list[tuple[KeyName, bytes]]:
        """Return a device's boxes of all generations, so that it can also decrypt old data."""
        own_boxes = {(name, boxes[serial]) for name, boxes in self._entries.values() if serial in boxes}
        return sorted(own_boxes)

    def without_box(self, name: KeyName, certificates: Iterable[DeviceCertificate]) -> list[DeviceCertificate]:
        """Return the entitled devices that have no box of this key, ordered by serial number."""
        holders = self._holders().get(name, set())
        lacking = [device for device in self.entitled(certificates) if device.serial not in holders]
        return sorted(lacking, key=lambda certificate: certificate.serial)

    def entitled(self, certificates: Iterable[DeviceCertificate]) -> list[DeviceCertificate]:
        """Return the devices that should receive a new key: those with a suitable role that are not revoked."""
        revocations = self._trust.revocations
        return [device for device in certificates if device.serial not in revocations and self._may_hold(device.roles)]

    def _holders(self) -> dict[KeyName, set[int]]:
        holders: defaultdict[KeyName, set[int]] = defaultdict(set)
        for entry, (name, boxes) in self._entries.items():
            if not self._trust.is_cut_off(entry.log_id, entry.seq, entry.entry_id):
                holders[name] |= boxes.keys()
        return dict(holders)
