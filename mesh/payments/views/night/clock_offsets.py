"""Compare every device's clock with the observer's, along chains of direct contacts (docs/spec/heartbeat.md).

Devices, phones and the ledger are the nodes of a graph, with an edge wherever a device has read another clock. An
offset is the sum along a path from the observer. Clocks get set, so the path prefers the most recent contacts.
"""

import heapq
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from mesh.payments.entries.clocks import LEDGER
from mesh.payments.views.monitoring.heartbeats import LogHeartbeats


class _Edge(NamedTuple):
    offset_ms: int
    """How far the clock at the far end is ahead of that at the near end."""
    time_ms: int
    """The time of the contact, by the clock at the near end."""
    is_measured: bool


def find_offsets(
    newest: Mapping[bytes, LogHeartbeats], observer: bytes, linked: Iterable[bytes], now_ms: int
) -> dict[bytes, int]:
    """Return how far each party's clock is ahead of the observer's, for those that a chain of contacts reaches.

    Args:
        newest: The log with each device's newest heartbeat, by key id.
        observer: A key id, or `LEDGER`.
        linked: The key ids of the observer's current peers.
        now_ms: The observer's clock.
    """
    edges = _build_graph(newest)
    for peer in linked:
        assumed = _Edge(_skew_ms(newest, peer) - _skew_ms(newest, observer), now_ms, False)
        edges[observer][peer] = edges[observer].get(peer, assumed)._replace(time_ms=now_ms)
    offsets: dict[bytes, int] = {}
    queue = [(0, observer, 0)]
    while queue:
        _, party, offset_ms = heapq.heappop(queue)
        if party not in offsets:
            offsets[party] = offset_ms
            for other, edge in edges[party].items():
                if other not in offsets:
                    age_ms = abs(now_ms + offset_ms - edge.time_ms)
                    heapq.heappush(queue, (age_ms, other, offset_ms + edge.offset_ms))
    return offsets


def _build_graph(newest: Mapping[bytes, LogHeartbeats]) -> defaultdict[bytes, dict[bytes, _Edge]]:
    reported = {device: dict(_reported_edges(log, newest)) for device, log in newest.items()}
    edges = defaultdict(dict, {device: dict(own) for device, own in reported.items()})
    for device, own in reported.items():
        for party, edge in own.items():
            reverse = _Edge(-edge.offset_ms, edge.time_ms + edge.offset_ms, edge.is_measured)
            if party in newest and reverse.time_ms < newest[party].genesis.time_ms and device not in reported[party]:
                continue  # That device has restarted since, and a board without a battery loses time meanwhile.
            known = edges[party].get(device)
            if known is None or reverse.is_measured > known.is_measured:
                edges[party][device] = reverse
    return edges


def _reported_edges(log: LogHeartbeats, newest: Mapping[bytes, LogHeartbeats]) -> Iterator[tuple[bytes, _Edge]]:
    """Yield a device's contacts, each replacing earlier ones. Without a reading, the reported skews are compared."""
    heartbeat, skew_ms = log.newest, 1000 * log.newest.skew_s
    contacts = {contact.party: contact.time_ms + skew_ms for contact in log.contacts}
    contacts |= {link.peer: log.signed_ms for link in heartbeat.links}
    if log.is_carrier:
        contacts[LEDGER] = log.signed_ms
    for party, time_ms in contacts.items():
        yield party, _Edge(_skew_ms(newest, party) - skew_ms, time_ms, False)
    for party, offset_s, age_s in log.clocks:
        yield party, _Edge(1000 * offset_s, log.signed_ms - 1000 * age_s, True)


def _skew_ms(newest: Mapping[bytes, LogHeartbeats], party: bytes) -> int:
    return 1000 * newest[party].newest.skew_s if party in newest else 0
