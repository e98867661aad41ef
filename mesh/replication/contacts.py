"""Contacts: where a device listens, as peers exchange and save it (docs/spec/wire.md). They are unsigned hints."""

from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from mesh.core.codec import Value
from mesh.errors import PeerError
from mesh.limits import CONTACT_ADDRESSES_MAX, ZONE_CHARS_MAX

type Address = tuple[str, int]
"""Host and port."""
_NODE_BYTES: Final = 8


class BadContact(PeerError):
    """A contact is malformed."""


@dataclass(frozen=True, slots=True)
class Contact:
    """A node and its addresses, best first. Only IP addresses can be encoded, and they lose their IPv6 scope."""

    node: str
    zone: str
    addresses: tuple[Address, ...]
    is_gateway: bool = False


def contact_shape(contact: Contact) -> list[Value]:
    addresses: Value = [[ip_address(host).packed, port] for host, port in contact.addresses]
    return [bytes.fromhex(contact.node), contact.zone, contact.is_gateway, addresses]


def parse_contact(value: object) -> Contact:
    match value:
        case [bytes(node), str(zone), bool(is_gateway), list(addresses)] if (
            len(node) == _NODE_BYTES and len(zone) <= ZONE_CHARS_MAX and 1 <= len(addresses) <= CONTACT_ADDRESSES_MAX
        ):
            return Contact(node.hex(), zone, tuple(map(_address, addresses)), is_gateway)
        case _:
            raise BadContact(f"a contact must be [node(8), zone, gateway, 1 to {CONTACT_ADDRESSES_MAX} addresses]")


def _address(value: object) -> Address:
    match value:
        case [bytes(host), port] if len(host) in {4, 16} and type(port) is int and 0 < port < 2**16:
            return str(ip_address(host)), port
        case _:
            raise BadContact("an address must be [IP address(4 or 16), port]")
