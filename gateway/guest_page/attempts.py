"""Limits failed sign-in attempts per client (docs/spec/claims.md). No I/O."""

from collections import OrderedDict
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from typing import Final

from mesh.limits import GUEST_CLIENTS_MAX

type Network = IPv4Network | IPv6Network

FAILURES_IN_A_BURST: Final = 20
SECONDS_PER_FAILURE: Final = 6
_IPV6_PREFIX_BYTES: Final = 7
"""A /56, which is what most providers give one subscriber."""


class AttemptLimit:
    """A token bucket per client, stored as the time at which it is full again.

    Only failures count, and the allowance returns within seconds, because thousands of guests may share a mobile
    carrier's address. There is no limit per wristband, which would let anyone lock a guest out.
    """

    def __init__(self, clients_max: int = GUEST_CLIENTS_MAX) -> None:
        self._clients_max = clients_max
        self._full_at_s: OrderedDict[bytes, float] = OrderedDict()

    def __len__(self) -> int:
        return len(self._full_at_s)

    def wait_s(self, client: bytes, now_s: float) -> float:
        """Return how long the client must wait before its next attempt. `now_s` is a monotonic time."""
        debt_s = self._full_at_s.get(client, now_s) - now_s
        return max(0.0, debt_s - (FAILURES_IN_A_BURST - 1) * SECONDS_PER_FAILURE)

    def record_failure(self, client: bytes, now_s: float) -> None:
        self._full_at_s[client] = max(now_s, self._full_at_s.pop(client, now_s)) + SECONDS_PER_FAILURE
        if len(self._full_at_s) > self._clients_max:
            self._full_at_s.popitem(last=False)


def identify_client(peer: str, forwarded_for: str, proxies: Sequence[Network]) -> bytes:
    """Return the key under which a request's attempts are counted.

    X-Forwarded-For is read from the right, and only as far as trusted proxies wrote it. The client wrote the rest.
    """
    address = _parse_address(peer)
    for hop in reversed(forwarded_for.split(",")):
        if not any(address in network for network in proxies):
            break
        try:
            address = _parse_address(hop.strip())
        except ValueError:
            break
    return address.packed[:_IPV6_PREFIX_BYTES]


def _parse_address(text: str) -> IPv4Address | IPv6Address:
    address = ip_address(text)
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address
