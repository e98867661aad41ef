"""The program that runs a device."""

from typing import Final

from mesh.core.kinds import SELLING, Role

_PROGRAMS: Final = (
    (SELLING, "reader"),
    ({Role.COURIER}, "courier"),
    ({Role.GATEWAY}, "gateway"),
    ({Role.SETTLEMENT}, "settlement"),
)
"""The first match covers the device's other roles: each of the first three can forward, and a gateway runs a ledger."""


def program_for(roles: frozenset[Role]) -> str:
    """Return NAME of the command `tapmesh NAME run` that puts these roles to use."""
    return next((name for needed, name in _PROGRAMS if roles & needed), "node")


def needs_zone(roles: frozenset[Role]) -> bool:
    """Return False for a plain settlement service, which is not on the mesh, and for an office, which visits zones."""
    return program_for(roles) not in {"settlement", "node"}
