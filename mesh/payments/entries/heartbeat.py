"""HEARTBEAT: a running device's periodic report on itself and its neighbours (docs/spec/heartbeat.md).

::

    body    = [next_s, skew_s, zone, [link, ...], [contact, ...], uplink]
    link    = [key_id(4), lag_entries]
    contact = [type, id, age_s]
    uplink  = [down_s or null, unforwarded_entries] or null

Durations count from the entry's own timestamp, so they do not depend on the author's clock being right.
"""

from enum import IntEnum
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import (
    HEARTBEAT_BYTES_MAX,
    HEARTBEAT_CONTACTS_MAX,
    HEARTBEAT_INTERVAL_S_MAX,
    LINKS_MAX,
    TIME_MS_MAX,
    ZONE_CHARS_MAX,
)
from mesh.payments.entries.courier_pickup import PHONE_ID_BYTES
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_bytes_of, is_int_in
from mesh.payments.entries.wristband_record import KEY_ID_BYTES

_SKEW_S_MAX: Final = TIME_MS_MAX // 1000


class ContactType(IntEnum):
    LEFT = 0
    """A link was closed on purpose, by either end."""
    LOST = 1
    """A link broke or timed out."""
    PHONE = 2
    """A courier's phone exchanged data with the author."""


class PeerLink(NamedTuple):
    """A live link to the device with this key id, and the number of entries that only one end has."""

    peer: bytes
    lag_entries: int


class PastContact(NamedTuple):
    """The end of a contact, `age_s` before the heartbeat. `party` is a device's key id or a phone's id."""

    type: ContactType
    party: bytes
    age_s: int


RELAY_MARKER: Final = PastContact(ContactType.LEFT, bytes(KEY_ID_BYTES), UINT32_MAX)
"""Says that the uplink is a phone's. Released devices would reject a new field, but ignore this contact."""


class UplinkState(NamedTuple):
    down_s: int | None
    """The time for which an upstream has been unreachable; None if all are reachable."""
    unforwarded_entries: int


class Heartbeat(Struct, frozen=True):
    next_s: int
    """The author promises another heartbeat within this time."""
    zone: str
    skew_s: int = 0
    """The offset of the author's clock from its neighbours' clocks; positive if it is ahead."""
    links: tuple[PeerLink, ...] = ()
    contacts: tuple[PastContact, ...] = ()
    """The contacts that ended since the previous heartbeat."""
    uplink: UplinkState | None = None
    """None if the author has no upstream."""

    @property
    def has_uplink(self) -> bool:
        """True if it reports a working uplink."""
        return self.uplink is not None and self.uplink.down_s is None

    @property
    def is_relayed(self) -> bool:
        """True if the author reaches the ledger only through a phone's mobile data."""
        return RELAY_MARKER in self.contacts

    def encode(self) -> bytes:
        links = [(link.peer, link.lag_entries) for link in self.links]
        contacts = [(int(contact.type), contact.party, contact.age_s) for contact in self.contacts]
        uplink = None if self.uplink is None else (self.uplink.down_s, self.uplink.unforwarded_entries)
        return encode([self.next_s, self.skew_s, self.zone, links, contacts, uplink])


def decode_heartbeat(body: bytes) -> Heartbeat:
    """Decode and validate a HEARTBEAT body, or raise `PeerError`."""
    match decode_array(body, bytes_max=HEARTBEAT_BYTES_MAX):
        case [next_s, skew_s, str(zone), list(links), list(contacts), uplink]:
            pass
        case _:
            raise PeerError("a HEARTBEAT body must be [next, skew, zone, links, contacts, uplink]")
    if not is_int_in(next_s, 1, HEARTBEAT_INTERVAL_S_MAX) or not is_int_in(skew_s, -_SKEW_S_MAX, _SKEW_S_MAX):
        raise PeerError("a heartbeat's interval or clock skew is out of range")
    if len(zone) > ZONE_CHARS_MAX or not zone.isprintable():
        raise PeerError(f"a zone must have at most {ZONE_CHARS_MAX} printable characters")
    if len(links) > LINKS_MAX or len(contacts) > HEARTBEAT_CONTACTS_MAX:
        raise PeerError(f"a heartbeat lists at most {LINKS_MAX} links and {HEARTBEAT_CONTACTS_MAX} contacts")
    return Heartbeat(
        next_s,
        zone,
        skew_s,
        tuple(map(_parse_link, links)),
        tuple(map(_parse_contact, contacts)),
        _parse_uplink(uplink),
    )


def _parse_link(value: Value) -> PeerLink:
    match value:
        case [peer, lag] if is_bytes_of(peer, KEY_ID_BYTES) and is_int_in(lag, 0, UINT32_MAX):
            return PeerLink(peer, lag)
        case _:
            raise PeerError("a link must be [key id(4), lag]")


def _parse_contact(value: Value) -> PastContact:
    match value:
        case [number, party, age_s] if (
            is_int_in(number, 0, max(ContactType))
            and is_bytes_of(party, PHONE_ID_BYTES if number == ContactType.PHONE else KEY_ID_BYTES)
            and is_int_in(age_s, 0, UINT32_MAX)
        ):
            return PastContact(ContactType(number), party, age_s)
        case _:
            raise PeerError("a contact must be [type, key id(4) or phone(8), age]")


def _parse_uplink(value: Value) -> UplinkState | None:
    match value:
        case None:
            return None
        case [None, backlog] if is_int_in(backlog, 0, UINT32_MAX):
            return UplinkState(None, backlog)
        case [down_s, backlog] if is_int_in(down_s, 0, UINT32_MAX) and is_int_in(backlog, 0, UINT32_MAX):
            return UplinkState(down_s, backlog)
        case _:
            raise PeerError("an uplink must be [seconds down or null, unforwarded entries] or null")


def _show_uplink(uplink: UplinkState) -> dict[str, DisplayValue]:
    return {"down_s": uplink.down_s, "unforwarded_entries": uplink.unforwarded_entries}


def _show(heartbeat: Heartbeat) -> dict[str, DisplayValue]:
    return {
        "next_s": heartbeat.next_s,
        "skew_s": heartbeat.skew_s,
        "zone": heartbeat.zone,
        "links": [{"key_id": link.peer.hex(), "lag_entries": link.lag_entries} for link in heartbeat.links],
        "contacts": [
            {"type": contact.type.name.lower(), "id": contact.party.hex(), "age_s": contact.age_s}
            for contact in heartbeat.contacts
        ],
        "uplink": None if heartbeat.uplink is None else _show_uplink(heartbeat.uplink),
    }


HEARTBEAT: Final = EntryDefinition(Kind.HEARTBEAT, Lane.TELEMETRY, decode_heartbeat, _show)
