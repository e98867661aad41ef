"""Replicated maps, documents and signed logs for any application. docs/library/overview.md is the manual.

An :class:`Authority` enrols members. Each member opens a :class:`Node`, appends entries, and reads everybody's entries
as events. Nodes that have exchanged their logs agree on which entries are *trusted*:

1. An entry counts only if an enrolled member signed it, and all earlier entries of its log are present.
2. A log is trusted up to its first fork or bad signature.
3. Once a member is revoked, exactly the entries that the revocation keeps are trusted.

Only trusted entries are delivered. If one loses that status later, a :class:`Retraction` follows. Errors are those of
:mod:`mesh.errors`.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from mesh.core.kinds import APPLICATION_KINDS
from mesh.node.cursor import Cursor
from mesh.node.events import Entry, Event, ExchangeResult, Fork, Invitation, Retraction, Revocation
from mesh.node.gaps import Gap
from mesh.node.maps import Map, MapValue
from mesh.node.member import Node
from mesh.node.opening import open_node
from mesh.node.status import Member, PeerStatus, Status

if TYPE_CHECKING:
    from mesh.node.authority import Authority
    from mesh.node.documents.document import Document
    from mesh.node.documents.values import Text, Whole
    from mesh.node.documents.versions import Edit, VersionError
    from mesh.node.joining import accept_approval, join, request_join
else:
    _LAZY_MODULES = {
        "Authority": "authority",
        "Document": "documents.document",
        "Edit": "documents.versions",
        "Text": "documents.values",
        "VersionError": "documents.versions",
        "Whole": "documents.values",
        "accept_approval": "joining",
        "join": "joining",
        "request_join": "joining",
    }

    def __getattr__(name: str) -> object:
        """Import a name on first use, because most programs only run a member's node."""
        if name not in _LAZY_MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{_LAZY_MODULES[name]}"), name)

    def __dir__() -> list[str]:
        return [*globals(), *_LAZY_MODULES]


__all__ = [
    "APPLICATION_KINDS",
    "Authority",
    "Cursor",
    "Document",
    "Edit",
    "Entry",
    "Event",
    "ExchangeResult",
    "Fork",
    "Gap",
    "Invitation",
    "Map",
    "MapValue",
    "Member",
    "Node",
    "PeerStatus",
    "Retraction",
    "Revocation",
    "Status",
    "Text",
    "VersionError",
    "Whole",
    "accept_approval",
    "join",
    "open_node",
    "request_join",
]
