"""Finds the wristband that a request proves access to, and limits guessing (docs/spec/claims.md)."""

from __future__ import annotations

import hmac
import re
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from typing import Final, NamedTuple, TypeAlias

from gateway.guest_page.claim_store import ClaimStore
from gateway.guest_page.ledger_reader import LedgerReader
from mesh.limits import GUEST_CLIENTS_MAX
from mesh.office.payouts.guest_page import CODES
from mesh.office.payouts.printed_codes import wristbands_of
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES
from mesh.payments.formats.access_code import is_access_code, parse_credentials, printed_code_digest
from mesh.payments.views.wristbands.number import NoSuchWristband, find_wristband

_TICKET_DOMAIN: Final = b"tapmesh/guest-ticket/1"
_TICKET: Final = re.compile("([0-9a-f]{16})[0-9a-f]{32}")

Network: TypeAlias = IPv4Network | IPv6Network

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


class Attempt(NamedTuple):
    wristbands: Sequence[bytes] = ()
    """The ids that a genuine code stands for. The ledger may not know any of them yet."""
    wait_s: float = 0
    """Not zero if the attempt was refused unchecked."""


@dataclass(frozen=True, slots=True)
class SignIn:
    access_key: bytes
    ledger: LedgerReader
    store: ClaimStore
    attempts: AttemptLimit

    def ticket(self, wristband: bytes) -> str:
        return (wristband + hmac.digest(self.access_key, _TICKET_DOMAIN + wristband, "sha256")[:16]).hex()

    def check(self, form: Mapping[str, str], client: bytes, now_s: float) -> Attempt:
        """`client` is the key under which failures are counted."""
        number, code = form.get("number", ""), form.get("code", "")
        credentials = parse_credentials(number, code)
        if wristband := self._check_unguessable(form.get("ticket", ""), credentials):
            return Attempt([wristband])
        if wait_s := self.attempts.wait_s(client, now_s):
            return Attempt(wait_s=wait_s)
        if printed := self._check_printed(number, code):
            return Attempt(printed)
        known = [] if credentials is None else self.ledger.find_wristbands(credentials[0])
        if credentials and (matches := [one for one in known if is_access_code(self.access_key, one, credentials[1])]):
            return Attempt(matches)
        # An unknown number counts like a wrong code. Any difference would reveal which wristbands exist.
        self.attempts.record_failure(client, now_s)
        return Attempt()

    def _check_printed(self, number: str, code: str) -> list[bytes]:
        """A number beside the code must be right too, or any unknown one would get round the limit."""
        stored = self.store.look_up(CODES, printed_code_digest(self.access_key, code or number))
        wristbands = [] if stored is None else wristbands_of(stored)
        try:
            return [find_wristband("".join(number.split()), wristbands)] if number and code else wristbands
        except NoSuchWristband:
            return []

    def _check_unguessable(self, ticket: str, credentials: tuple[str, str] | None) -> bytes | None:
        """A signed-in guest has a ticket, and a QR code has the whole id. Neither needs the ledger or the limit."""
        if (match := _TICKET.fullmatch(ticket)) and hmac.compare_digest(ticket, self.ticket(bytes.fromhex(match[1]))):
            return bytes.fromhex(match[1])
        if credentials is None or len(credentials[0]) != 2 * WRISTBAND_ID_BYTES:
            return None
        wristband = bytes.fromhex(credentials[0])
        return wristband if is_access_code(self.access_key, wristband, credentials[1]) else None
