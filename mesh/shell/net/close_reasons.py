"""Close reasons as people read them.

Reasons are sent to peers, and released versions compare some of them, so they are reworded only for display.
"""

from __future__ import annotations

import re
from typing import Final

from mesh.replication.link_policy import OTHER_INSTANCE
from mesh.replication.node import PEER_SAID, REVOKED_SUFFIX, TIMED_OUT, WRONG_ZONE, ZONE_CHANGED
from mesh.replication.overlay import ENOUGH_LINKS, NEWER_LINK, ROTATED, TAKE_TURNS
from mesh.shell.net.link import TOO_SLOW, WENT_AWAY

_TEXTS: Final = {
    ZONE_CHANGED: "{closer} switched to another zone",
    ENOUGH_LINKS: "{closer} already has enough connections",
    TAKE_TURNS: "{closer} is busy, so devices connect to it in turn",
    ROTATED: "routine change of peers",
    NEWER_LINK: "replaced by a newer connection",
    OTHER_INSTANCE: "replaced by a connection from a restarted or duplicate device",
    TIMED_OUT: "the connection timed out",
    WENT_AWAY: "it closed the connection",
    TOO_SLOW: "the connection is too slow; syncing resumes after reconnecting",
}
_WRONG_ZONE: Final = re.compile(f"a (.+) node takes zone (.+) {WRONG_ZONE}")


def describe_close_reason(reason: str) -> str:
    """Explain why a link closed, in a sentence that has already named the peer.

    >>> describe_close_reason("the peer said: this device was carried to another zone")
    'it switched to another zone'
    """
    is_from_peer, cause = reason.startswith(PEER_SAID), reason.removeprefix(PEER_SAID)
    if cause in _TEXTS:
        return _TEXTS[cause].format(closer="it" if is_from_peer else "this device")
    if zones := _WRONG_ZONE.fullmatch(cause):
        own, other = reversed(zones.groups()) if is_from_peer else zones.groups()
        why = "it runs an older version or has" if is_from_peer else "this device has"
        return f"it is in zone {other} and this device in {own}; {why} separate_zones set"
    if cause.endswith(REVOKED_SUFFIX):
        cause = f"{cause.removesuffix(REVOKED_SUFFIX)} was revoked"
    return f"it reported: {cause}" if is_from_peer else cause
