"""A notice proves to a peer that one end of their link is revoked (docs/spec/revocation.md, "Links").

Peers refuse a revoked device, so no log tells it. A revoked gateway may in turn be its site's only source of logs.
"""

from mesh.core.certificate import VenueRoot
from mesh.core.revocation import Revocations, RevocationStatement, parse_revocation
from mesh.errors import PeerError
from mesh.replication.events import Send
from mesh.replication.messages import RevocationNotice, encode_message


def build_notices(link: int, serial: int, revocations: Revocations) -> list[Send]:
    """Return a notice if `serial` is revoked."""
    if serial in revocations:
        return [Send(link, encode_message(RevocationNotice(revocations.holding(serial)[0].body)))]
    return []


def verify_notice(body: bytes, root: VenueRoot, ends: set[int]) -> RevocationStatement:
    """Return the statement in a notice, or raise `PeerError`. `ends` has the serial numbers of the link's devices."""
    statement = parse_revocation(body, root)
    if statement.serial not in ends:
        raise PeerError("a revocation notice must concern its sender or its receiver")
    return statement
