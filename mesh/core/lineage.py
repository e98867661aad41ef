"""The order of one author's logs."""

from __future__ import annotations

from mesh.core.chain import Genesis
from mesh.core.log_flags import stated_log_number


def log_number(genesis: Genesis) -> int:
    """Return a number that exceeds that of every log that the author knew when it opened this one.

    A genesis that states no number lists all those logs, up to `KNOWN_HEADS_MAX`.
    """
    stated = stated_log_number(genesis)
    return len(genesis.known_heads) if stated is None else stated


def log_order(genesis: Genesis) -> tuple[int, int, bytes]:
    """Return the key that sorts one author's logs, oldest first, whichever of them are missing.

    The clock only breaks ties, which arise when the author is restored from a backup.
    """
    return log_number(genesis), genesis.time_ms, genesis.nonce
