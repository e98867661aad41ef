"""What to do about a failure in code that every application shares.

Shared code states the cause in neutral words, and appends a member of :class:`Advice`. A program with remedies of its
own supplies them while it runs, as `tapmesh` does with :mod:`mesh.commands.advice`. The library uses the defaults.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from enum import Enum, unique

type Wording = str | Callable[..., str]
"""A template, or a function that takes the placeholders' values and returns a message (:mod:`mesh.messages`)."""


@unique
class Advice(Enum):
    """A situation, whose value is the default advice."""

    PORT_IN_USE = "Choose another port"
    NO_NETWORK = "entries are stored locally meanwhile"
    FOREIGN_PEER = "It belongs to another mesh or program"
    DUPLICATE_EFFECT = "They do not sync with each other"
    DUPLICATE = "stop appending on one of them, let it replicate, then enrol it as a new member"
    REPORTED_REVOKED = "ask whoever runs the authority"
    OWN_STORE_DAMAGED = "Move the whole directory elsewhere, then restore it from a backup or enrol a new member"
    REPLICA_DAMAGED = (
        "Move it and its -wal and -shm files elsewhere, and restart: peers send its entries again. Keep the files: "
        "they may contain the only copy of a lost member's entries"
    )
    PERMISSIONS = "Make this user the owner of {directory} and its files"
    NOT_ENROLLED = "Restore the directory from a backup, or enrol a new member"
    NOT_A_DEVICE = "Check the path"
    NO_KEYS = "create its keys first"
    ALREADY_ENROLLED = "choose another directory"
    NO_AUTHORITY = "Restore the directory from a backup"
    AUTHORITY_RESTORED = "Use the original or, if it was not used after it was copied, confirm the move"
    NAME_TAKEN = "Choose another name"
    BAD_BOOTSTRAP = "export it again"
    SIGNING_INTERRUPTED = "then repeat the interrupted write"

    def text(self, **values: object) -> str:
        """Return the running program's advice, with its placeholders filled in."""
        wording = next((table[self] for table in _TABLES), self.value)
        if isinstance(wording, str):
            return wording.format_map(values)
        return wording(**values)


_TABLES: list[Mapping[Advice, Wording]] = []


@contextmanager
def use_advice(table: Mapping[Advice, Wording]) -> Iterator[None]:
    """Give the advice in `table`, in every thread, for the duration of the block."""
    _TABLES.append(table)
    try:
        yield
    finally:
        _TABLES.remove(table)
