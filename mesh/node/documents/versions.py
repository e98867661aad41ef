"""Names the states of a document. No I/O.

A version is a checksum followed by the sorted hashes of a state's newest changes, its heads, in hexadecimal. The
checksum covers the document's name too, so that a truncated version, or another document's, never names a wrong state.

A shared container that is still empty is a head, and one edit can create a thousand. If there are many heads, the id of
an edit's entry therefore stands for all its changes.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from hashlib import sha256
from typing import Final, Literal

from mesh.node.documents.changes import HASH_BYTES
from mesh.node.documents.history import History
from mesh.node.events import Entry

type _Reason = Literal["malformed", "unknown", "revoked"]
_CHECKSUM_BYTES: Final = 4
_PLAIN_HEADS_MAX: Final = 8
"""Looking up an edit's changes takes a pass over the history, which a short version does not justify."""
_MESSAGES: Final = {
    "malformed": "this is not a version of the document {!r}; pass its `version` unchanged",
    "unknown": (
        "this node does not have that version of the document {!r}: its edits have not arrived, or were undone, "
        "rejected or revoked; sync and try again, or start from the current version"
    ),
    "revoked": "that version of the document {!r} has edits that were revoked; start from the current version",
}


class VersionError(ValueError):
    """A document's version cannot be used. Nothing was changed.

    Attributes:
        reason: ``"malformed"`` if the text is not a version of this document, ``"revoked"`` if it has edits that are no
            longer trusted, and ``"unknown"`` if this node lacks some of its edits, which a sync may bring.
    """

    def __init__(self, reason: _Reason, document: str) -> None:
        super().__init__(reason, document)
        self.reason: _Reason = reason

    def __str__(self) -> str:
        return _MESSAGES[self.reason].format(self.args[1])


@dataclass(frozen=True, slots=True)
class Edit:
    """One edit in `Document.history`.

    Attributes:
        author: The name of the member that made it.
        time_ms: The author's clock, in Unix milliseconds. Nothing checks it.
        before: The version on which it builds. That is what its author saw, unless the edit only created empty
            containers: such an edit depends on nothing but the creation of their parents.
        after: That version with this edit, and without any concurrent one.
        entry: Its last entry, as `Document.to_review` lists it.
    """

    author: str
    time_ms: int
    before: str
    after: str
    entry: Entry


def encode_version(document: str, heads: list[bytes], history: History) -> str:
    return _encode(document, heads if len(heads) <= _PLAIN_HEADS_MAX else _abbreviate(set(heads), history))


def _abbreviate(heads: set[bytes], history: History) -> set[bytes]:
    """Replace heads with the ids of trusted edits that have several of them, and nothing beyond their state."""
    index = history.index
    applied = history.graph.applied
    counts = Counter(entry_id for head in heads for entry_id in index.sources.get(head, ()))
    edits = index.changes_of({entry_id for entry_id, count in counts.items() if count > 1} & index.trusted)

    def is_ancestor(digest: bytes) -> bool:
        earlier = applied.get(digest)
        return earlier is not None and any(
            applied[head].index > earlier.index and applied[head].has_seen(earlier) for head in heads
        )

    names = heads.copy()
    for entry_id in sorted(edits, key=lambda entry_id: (-counts[entry_id], entry_id)):
        changes = edits[entry_id]
        if len(changes & names) > 1 and all(map(is_ancestor, changes - heads)):
            names = names - changes | {entry_id}
    return names


def _encode(document: str, names: Iterable[bytes]) -> str:
    joined = b"".join(sorted(set(names)))
    checksum = sha256(sha256(document.encode()).digest() + joined).digest()[:_CHECKSUM_BYTES]
    return (checksum + joined).hex()


def resolve_version(document: str, version: object, history: History) -> list[bytes]:
    """Return a version's heads, perhaps with ancestors, or raise VersionError unless `history` has applied them."""
    if not isinstance(version, str):
        raise TypeError(f"a version must be a str, not {type(version).__name__}")
    try:
        joined = bytes.fromhex(version)[_CHECKSUM_BYTES:]
    except ValueError:
        raise VersionError("malformed", document) from None
    names = {joined[start : start + HASH_BYTES] for start in range(0, len(joined), HASH_BYTES)}
    if _encode(document, names) != version:
        raise VersionError("malformed", document)
    index = history.index
    edits = index.changes_of(names & index.received.keys())
    heads = sorted(names.difference(edits).union(*edits.values()))
    missing = [head for head in heads if head not in history.graph.applied]
    # An edit that depended on revoked changes would bring them back everywhere.
    if any(head in index.sources and not index.is_trusted(head) for head in missing):
        raise VersionError("revoked", document)
    if missing:
        raise VersionError("unknown", document)
    return heads
