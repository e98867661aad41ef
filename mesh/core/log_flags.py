"""Flags that a log's author sets in the nonce of its genesis (docs/spec/entry.md).

::

    nonce = "flags" || flags(1) || random(10)

Released devices reject a genesis with another field or lane, but accept any nonce. Their own nonces are entirely
random, and so have no flags. A flag is only its author's claim: it affects priorities and formats, never validity.
"""

from __future__ import annotations

from enum import IntFlag
from typing import Final

from mesh.core.chain import Genesis
from mesh.core.kinds import Kind, Lane

_PREFIX: Final = b"flags"
ACKNOWLEDGEMENT_KINDS: Final = frozenset({Kind.RECEIPT, Kind.ACK_BATCH})
"""The kinds that a device writes to its acknowledgement log."""


class LogFlag(IntFlag):
    READS_ACK_BATCHES = 1
    """The process that opened the log understands acknowledgement batches."""
    ACKNOWLEDGEMENTS = 2
    """The log contains only settlement acknowledgements."""
    RECORDS_PRINTS = 4
    """The process that opened this money log writes a PRINT entry for each receipt that it prints."""


def flagged_nonce(flags: LogFlag, random_nonce: bytes) -> bytes:
    """Overwrite the beginning of a random nonce with `flags`."""
    return _PREFIX + bytes([flags]) + random_nonce[len(_PREFIX) + 1 :]


def has_flag(genesis: Genesis, flag: LogFlag) -> bool:
    return genesis.nonce.startswith(_PREFIX) and genesis.nonce[len(_PREFIX)] & flag.value != 0


def is_acknowledgement_log(genesis: Genesis) -> bool:
    """Return True for a control log that is reserved for acknowledgements, and may be transferred after all others."""
    return genesis.lane is Lane.CONTROL and has_flag(genesis, LogFlag.ACKNOWLEDGEMENTS)
