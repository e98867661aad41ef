"""Zones: areas of a venue whose devices can reach each other directly, such as bars behind one access point.

Zones are a preference: any two devices may link, and most links stay within a zone. Any enrolled device can claim any
zone, so they are not a security boundary. Only devices with `separate_zones` refuse other zones.

Zone names may use any script. Devices exchange an ASCII form, the only one that a hello or a DNS record may carry.
"""

import hashlib
import unicodedata
from functools import lru_cache
from typing import Final

from mesh.core.kinds import Role
from mesh.limits import ZONE_CHARS_MAX

ACROSS_ZONES: Final = frozenset({Role.COURIER, Role.GATEWAY})
"""The roles that even a device with separate zones admits from any zone."""


_DIGITS: Final = 6
"""Length of the hash suffix that keeps names distinct when non-ASCII letters are dropped."""


@lru_cache(maxsize=1024)
def plain_zone(name: str) -> str:
    """Return the ASCII form of a zone name. ASCII names are unchanged.

    >>> plain_zone("S\u00fcdb\u00fchne"), plain_zone("\u821e\u53f0 1")
    ('Sudbuhne', '1 5c55a3')
    """
    if name.isascii():
        return name
    letters = [char for char in unicodedata.normalize("NFKD", name) if not unicodedata.combining(char)]
    plain = " ".join("".join(char for char in letters if char.isascii() and char.isprintable()).split())
    if all(map(str.isascii, letters)) and 1 <= len(plain) <= ZONE_CHARS_MAX:
        return plain
    suffix = hashlib.sha256(name.encode("utf-8", "replace")).hexdigest()[:_DIGITS]
    return f"{plain[: ZONE_CHARS_MAX - _DIGITS - 1].strip() or 'zone'} {suffix}"


def accepts_zone(own_zone: str, own_roles: frozenset[Role], peer_zone: str, peer_roles: frozenset[Role]) -> bool:
    """Return True if the two nodes may link although zones are kept separate.

    >>> accepts_zone("north", frozenset({Role.READER}), "south", frozenset({Role.READER}))
    False
    >>> accepts_zone("north", frozenset({Role.READER}), "south", frozenset({Role.COURIER}))
    True
    """
    return plain_zone(own_zone) == plain_zone(peer_zone) or bool(ACROSS_ZONES & (own_roles | peer_roles))
