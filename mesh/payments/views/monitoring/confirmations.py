"""The updates that each device is known to have, from CONFIRMATION entries (docs/spec/updates.md)."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from collections.abc import Set as AbstractSet
from functools import cache
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind
from mesh.core.revocation import encode_serial
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.confirmation import UPDATE_ID_BYTES, decode_confirmation, pack_ids, unpack_ids
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.wristband_record import key_id
from mesh.replication.trust import TrustView

DEVICES_PER_AUTHOR_MAX: Final = 256
"""Of the devices that one author reports on, those with the smallest key ids are kept."""
_SEARCHED_IDS_MAX: Final = 8
"""Searching a row for this many ids is faster than unpacking it."""


class ConfirmationsView:
    def __init__(self, trust: TrustView, tables: Tables) -> None:
        self._trust = trust
        self._by_author: Table[dict[bytes, bytes]] = tables.open("confirmations", cached=True)
        """Packed update ids, by the author's serial and then by the key id of the device that has them."""
        self._checked: dict[bytes, tuple[frozenset[int], set[int]]] = {}
        """The ids last asked for, and those missing, by key id. Queries run beside taps, so they skip the others."""
        self._trust_version = -1

    def fold(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of the telemetry lane. Malformed entries are ignored."""
        for body in (fields[BODY] for fields in batch.fields if fields[KIND] == Kind.CONFIRMATION):
            try:
                confirmation = decode_confirmation(body)
            except PeerError:
                continue
            known = self._by_author.edit(encode_serial(genesis.certificate.serial), dict)
            for device, ids in confirmation.items():
                known[device] = pack_ids({*unpack_ids(known.get(device, b"")), *ids})
                if len(known) > DEVICES_PER_AUTHOR_MAX:
                    del known[max(known)]

    def unconfirmed(self, update_ids: AbstractSet[int], devices: Collection[bytes]) -> dict[bytes, set[int]]:
        """Return the updates that each of these key ids is not known to have. A revoked author confirms nothing."""
        if self._trust_version != self._trust.version:
            self._trust_version, self._checked = self._trust.version, {}
        asked, rows = frozenset(update_ids), self._rows_by_device()
        if len(asked) <= _SEARCHED_IDS_MAX:  # A query for the lists must not evict the result for many urgent updates.
            return {device: missing for device in devices if (missing := _without(set(asked), rows[device]))}
        new_since = cache(asked.difference)
        for device in devices:
            earlier, missing = self._checked.get(device, (frozenset(), set()))
            self._checked[device] = asked, _without((missing & asked) | new_since(earlier), rows[device])
        return {device: missing for device in devices if (missing := self._checked[device][1])}

    def has_confirmed(self, device: DeviceCertificate, update_id: int) -> bool:
        """Return True if a device has confirmed this id for itself."""
        known = self._by_author.get(encode_serial(device.serial)) or {}
        return not _without({update_id}, [known.get(key_id(device.log_key), b"")])

    def _rows_by_device(self) -> defaultdict[bytes, list[bytes]]:
        rows = defaultdict(list)
        for author, known in self._by_author.items():
            if int.from_bytes(author) not in self._trust.revocations:
                for device, packed in known.items():
                    rows[device].append(packed)
        return rows


def _without(ids: set[int], rows: Iterable[bytes]) -> set[int]:
    for packed in rows:
        if len(ids) > _SEARCHED_IDS_MAX:
            ids = ids.difference(unpack_ids(packed))
        else:  # Ids are hashes, so a match across two of them is as unlikely as a collision.
            ids = {update_id for update_id in ids if update_id.to_bytes(UPDATE_ID_BYTES) not in packed}
    return ids
