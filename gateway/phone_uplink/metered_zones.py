"""A gateway's side of metered zones: which entries they are due, and when a relaying phone should ask again."""

import hashlib
import re
from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from gateway.phone_uplink.acknowledgement_index import AcknowledgementIndex
from mesh.core.log_flags import is_acknowledgement_log
from mesh.courier.snapshot import Snapshot
from mesh.payments.courier.metered import MeteredNeeds, is_essential, mark_urgent
from mesh.payments.courier.relay import ChangeTracker
from mesh.payments.device.clock_readings import put_newest
from mesh.payments.running.device import Device
from mesh.replication.frontier import LogState

_PHONES_MAX: Final = 1024
_STATE: Final = re.compile(r"([0-9a-f]{16})\.[0-9a-f]{16}")
"""The phone's id, and a digest."""


class MeteredZones:
    """Remembers the needs that each relaying phone last presented, because its long poll has only a state."""

    def __init__(self, device: Device) -> None:
        self._acknowledgements = AcknowledgementIndex(device)
        self._changes = ChangeTracker(device.node.frontier, is_essential)
        self._needs: dict[bytes, MeteredNeeds] = {}
        """By phone, oldest first."""

    def watch(self, phone: bytes, needs: MeteredNeeds) -> str:
        """Note what a phone's zone needs, and return its state. That changes only with what the zone would get."""
        put_newest(self._needs, phone, needs, _PHONES_MAX)
        return self._state_of(phone)

    def current_state(self, known_state: str) -> str | None:
        """Return the present value of a state from :meth:`watch`, or None if it is not one of a known phone."""
        match = _STATE.fullmatch(known_state)
        phone = b"" if match is None else bytes.fromhex(match[1])
        return self._state_of(phone) if phone in self._needs else None

    def _state_of(self, phone: bytes) -> str:
        unsettled = self._needs[phone].unsettled
        # A change of the needs ends the phone's earlier poll, so that the next one watches the new sales.
        facts = self._changes.current(), unsettled, self._acknowledgements.settled_seqs(unsettled)
        return f"{phone.hex()}.{hashlib.sha256(repr(facts).encode()).hexdigest()[:16]}"

    async def mark_acknowledgements(self, logs: Snapshot, zones: Iterable[MeteredNeeds]) -> Snapshot:
        """Return the snapshot with the acknowledgements that the zones wait for marked as urgent.

        They are few, and a bar whose sales do not settle soon reports that it is not connected.
        """
        seqs: defaultdict[bytes, set[int]] = defaultdict(set)
        for needs in zones:
            for log_id, found in (await self._acknowledgements.locate(needs.unsettled)).items():
                seqs[log_id] |= found
        return mark_urgent(logs, seqs)


def may_be_relayed(needs: MeteredNeeds, log: LogState) -> bool:
    """Return False for the logs of which a relay sends a metered zone nothing, so that they cost no planning."""
    return needs.includes_whole(log.genesis) or is_acknowledgement_log(log.genesis)
