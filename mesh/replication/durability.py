"""Durability acknowledgements: track which peers have this device's entries safely on disk.

After fsync, a replica sends `DurableAck` to the log's author only. The author keeps acknowledgements in memory, so
after a restart it treats its entries as unreplicated until peers acknowledge them again.

* Forked and untrusted logs are not acknowledged, because a seq does not identify a branch.
* If both hellos carried the same digest, an empty acknowledgement stands for all the author's entries under it.
* The author ignores logs and seqs that it does not have. Honest replicas send those after the author has lost data,
  so such a seq counts once the lost entries have returned.
* Replicas on revoked devices are not counted, and neither is the untrusted part of a log.
"""

from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from itertools import batched

from mesh.core.certificate import DeviceCertificate
from mesh.core.revocation import Revocations
from mesh.limits import ACK_LOGS_PER_FRAME_MAX, TRACKED_REPLICAS_MAX
from mesh.replication.events import Send
from mesh.replication.frontier import Frontier
from mesh.replication.ingest import OWN_BRANCH
from mesh.replication.messages import DurableAck, encode_message
from mesh.replication.own_log_replicas import OwnLogReplicas

type Heights = tuple[tuple[bytes, int], ...]
"""Pairs of (log id, seq), each meaning the whole log from its genesis to that seq."""


@dataclass(slots=True)
class _LinkAcks:
    """A link's state: our digest and own heads at the hello, and whether the peer's hello shared that digest."""

    digest: bytes
    own_heads: dict[bytes, int]
    is_shared: bool = False
    serial: int = 0
    """The peer's certificate serial, set by its hello."""
    ahead: dict[bytes, int] = field(default_factory=dict)
    """Acknowledged seqs beyond the own head, by own log."""


class DurabilityTracker:
    """Sends and receives acknowledgements for one node. Keeps live references to its arguments."""

    def __init__(self, frontier: Frontier, own: AbstractSet[bytes], untrusted_from: Mapping[bytes, int]) -> None:
        self._frontier = frontier
        self._own = own
        self._untrusted_from = untrusted_from
        self._durable: dict[bytes, dict[bytes, int]] = {}
        """Author's key -> log id -> highest seq that is durable here."""
        self._acknowledged: dict[bytes, dict[int, int]] = {}
        """Own log id -> replica's serial -> highest acknowledged seq."""
        self._holders: dict[int, DeviceCertificate] = {}
        self._links: dict[int, _LinkAcks] = {}

    # -- As a replica ------------------------------------------------------------------------------------------------

    def on_stored(self, heights: Heights, links: Mapping[int, DeviceCertificate]) -> list[Send]:
        """Record a completed fsync, and return acknowledgements for the authors that are connected."""
        advanced: dict[bytes, dict[bytes, int]] = {}
        for log_id, seq in heights:
            author = self._frontier.logs[log_id].genesis.certificate.log_key
            logs = self._durable.setdefault(author, {})
            if seq > logs.get(log_id, -1):
                logs[log_id] = advanced.setdefault(author, {})[log_id] = seq
        return [ack for link, peer in links.items() for ack in self._build_acks(link, advanced.get(peer.log_key, {}))]

    def link_up(self, link: int, digest: bytes) -> None:
        """Remember which own entries the digest in our hello covers. It excludes quarantined logs."""
        own = self._own - self._frontier.quarantined
        self._links[link] = _LinkAcks(digest, {log_id: self._own_head(log_id) for log_id in own})

    def link_down(self, link: int) -> None:
        self._record_returned()
        self._links.pop(link, None)

    def on_hello(self, link: int, peer: DeviceCertificate, digest: bytes) -> list[Send]:
        """Acknowledge all of the peer's logs again, because it may have restarted.

        Its earlier acknowledgements are discarded, because it may also have lost its disk.
        """
        for holders in self._acknowledged.values():
            holders.pop(peer.serial, None)
        state = self._links[link]
        state.is_shared = state.digest == digest
        state.serial = peer.serial
        durable = self._durable.get(peer.log_key, {})
        if state.is_shared and durable and self._is_all_durable(durable, peer):
            return [Send(link, encode_message(DurableAck(())))]
        return self._build_acks(link, durable)

    def _is_all_durable(self, durable: Mapping[bytes, int], peer: DeviceCertificate) -> bool:
        """Return True if all of the peer's logs here are fully durable and unforked."""
        logs = [log for log in self._frontier.logs.values() if log.genesis.certificate.log_key == peer.log_key]
        return all(durable.get(log.log_id) == log.height and self._is_one_chain(log.log_id) for log in logs)

    def _build_acks(self, link: int, heights: Mapping[bytes, int]) -> list[Send]:
        logs = [(log_id, seq) for log_id, seq in heights.items() if self._is_one_chain(log_id)]
        parts = batched(logs, ACK_LOGS_PER_FRAME_MAX)
        return [Send(link, encode_message(DurableAck(part))) for part in parts]

    def _is_one_chain(self, log_id: bytes) -> bool:
        attached = sum(1 for _ in self._frontier.logs[log_id].attached())
        return attached == 1 and log_id not in self._untrusted_from

    # -- As an author ------------------------------------------------------------------------------------------------

    def on_ack(self, link: int, ack: DurableAck, peer: DeviceCertificate) -> None:
        state = self._links[link]
        implied = state.own_heads.items() if state.is_shared else ()
        self._holders[peer.serial] = peer
        for log_id, seq in ack.logs or implied:
            if log_id not in self._own:
                continue
            if seq > self._own_head(log_id):
                state.ahead[log_id] = seq
            else:
                self._record(state, log_id, seq)

    def _record(self, state: _LinkAcks, log_id: bytes, seq: int) -> None:
        holders = self._acknowledged.setdefault(log_id, {})
        holders[state.serial] = max(seq, holders.get(state.serial, -1))
        if len(holders) > TRACKED_REPLICAS_MAX:
            del holders[min(holders, key=lambda serial: (holders[serial], serial))]

    def _record_returned(self) -> None:
        """Count the acknowledgements of entries that this device lost in a restore, and has since received."""
        for state in self._links.values():
            for log_id, seq in list(state.ahead.items()):
                head, branches = self._own_head(log_id), self._frontier.logs[log_id].attached()
                if any(head < seq <= branch.head.seq for branch in branches):
                    self._record(state, log_id, head)
                    del state.ahead[log_id]

    def own_logs(self, revocations: Revocations) -> Iterator[OwnLogReplicas]:
        self._record_returned()
        for log_id in sorted(self._own):
            head = self._own_head(log_id)
            trusted_seq = min(head, self._untrusted_from.get(log_id, head + 1) - 1)
            seqs = {
                serial: min(seq, trusted_seq)
                for serial, seq in self._acknowledged.get(log_id, {}).items()
                if serial not in revocations
            }
            ranked = sorted(seqs, key=lambda serial: (-seqs[serial], serial))
            by_one, by_two = (*(seqs[serial] for serial in ranked), -1, -1)[:2]
            yield OwnLogReplicas(log_id, head, by_one, by_two, tuple(self._holders[serial] for serial in ranked))

    def _own_head(self, log_id: bytes) -> int:
        return self._frontier.logs[log_id].branches[OWN_BRANCH].head.seq
