"""The lists and settings as updates, which bars confirm like urgent ones (docs/spec/updates.md)."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind, Role
from mesh.payments.views.lists.sold_out import SoldOutView
from mesh.payments.views.monitoring.urgent_updates import UpdateType, UrgentUpdate, update_key
from mesh.replication.trust import TrustView

_TYPES: Final[dict[int, UpdateType]] = {
    Kind.CATALOGUE: UpdateType.PRICES,
    Kind.STAFF: UpdateType.STAFF,
    Kind.STOCK: UpdateType.STOCK,
    Kind.STOCK_COUNT: UpdateType.STOCK,
    Kind.VENUE_CHANGE: UpdateType.SETTINGS,
}


class ListUpdatesView:
    """One update for each list. It covers all the list's entries, because together they decide what is in effect.

    The settings include the Sold out switches that are in force.
    """

    def __init__(self, trust: TrustView, sold_out: SoldOutView) -> None:
        self._trust, self._sold_out = trust, sold_out
        self._entries: defaultdict[UpdateType, dict[tuple[bytes, int, bytes], int]] = defaultdict(dict)
        """The timestamp of each entry, by its log id, seq and id."""
        self._enrolled_ms: dict[bytes, int] = {}
        """By encoded certificate."""
        self._managers: set[int] = set()

    def fold(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of a control log."""
        if Role.MANAGER not in genesis.certificate.roles:
            return
        for (_, _, seq, _, time_ms, kind, body), entry_id in zip(batch.fields, batch.ids, strict=True):
            if kind in _TYPES:
                self._entries[_TYPES[kind]][batch.log_id, seq, entry_id] = time_ms
                self._managers.add(genesis.certificate.serial)
            elif kind == Kind.DEVICE:
                self._enrolled_ms[body] = min(time_ms, self._enrolled_ms.get(body, time_ms))

    def current(self) -> Iterator[UrgentUpdate]:
        # Revoking a manager can bring back an earlier version, for which the earlier confirmations must not count.
        managers = self._managers | self._sold_out.authors()
        revocations = sorted(one.body for serial in managers for one in self._trust.revocations.holding(serial))
        for type_ in dict.fromkeys(_TYPES.values()):
            if entries := sorted(one for one in self._entries_of(type_) if not self._trust.is_cut_off(*one)):
                key = update_key(type_, b"".join([*(entry_id for _, _, entry_id in entries), *revocations]))
                yield UrgentUpdate(int.from_bytes(key), type_, tuple(entry[:2] for entry in entries))

    def has_changed_since_enrolment(self, type_: UpdateType, device: DeviceCertificate) -> bool:
        """Return False if the device should have got the current list in its bootstrap bundle."""
        return max(self._entries_of(type_).values()) >= self.enrolled_ms(device)

    def _entries_of(self, type_: UpdateType) -> dict[tuple[bytes, int, bytes], int]:
        switches = self._sold_out.in_force() if type_ is UpdateType.SETTINGS else ()
        return self._entries[type_] | {(one.log_id, one.seq, one.entry_id): one.time_ms for one in switches}

    def enrolled_ms(self, device: DeviceCertificate) -> int:
        """Return when a manager first published the device's certificate, by that manager's clock, or 0."""
        return self._enrolled_ms.get(device.der, 0)
