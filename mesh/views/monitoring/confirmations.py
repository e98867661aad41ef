"""The urgent updates that each device is known to have, from CONFIRMATION entries (docs/spec/updates.md)."""

from __future__ import annotations

from collections.abc import Collection
from collections.abc import Set as AbstractSet
from typing import Final

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind
from mesh.core.revocation import encode_serial
from mesh.entries.confirmation import decode_confirmation, pack_ids, unpack_ids
from mesh.entries.fields import BODY, KIND
from mesh.errors import PeerError
from mesh.views.membership.trust import TrustView
from mesh.views.tables import Table, Tables

DEVICES_PER_AUTHOR_MAX: Final = 256
"""Of the devices that one author reports on, those with the smallest key ids are kept."""


class ConfirmationsView:
    def __init__(self, trust: TrustView, tables: Tables) -> None:
        self._trust = trust
        self._by_author: Table[dict[bytes, bytes]] = tables.open("confirmations", cached=True)
        """Packed update ids, by the author's serial and then by the key id of the device that has them."""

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
        missing = {device: set(update_ids) for device in devices}
        for author, known in self._by_author.items():
            if int.from_bytes(author) not in self._trust.revocations:
                for device in known.keys() & missing.keys():
                    missing[device].difference_update(unpack_ids(known[device]))
        return {device: ids for device, ids in missing.items() if ids}
