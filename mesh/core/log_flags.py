"""Flags that a log's author sets in the nonce of its genesis (docs/spec/entry.md).

::

    nonce = "flags" || flags(1) || random(10)
          / "flags" || flags(1) || night(2) || random(8)    with NUMBERS_NIGHTS
          / "flags" || flags(1) || night(2) || bar(3) || random(5)    with NUMBERS_NIGHTS and STATES_BAR
          / "flags" || flags(1) || number(3) || random(7)   with NUMBERS_LOGS

A genesis has no other place for them, because its fields are fixed. The nonces of releases before 0.2a are entirely
random, and so have no flags. A flag is only its author's claim: it affects priorities and formats, never validity.
"""

from enum import IntFlag
from typing import Final

from mesh.core.chain import Genesis
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import NIGHTS_MAX

_PREFIX: Final = b"flags"
_NIGHT_BYTES: Final = 2
_NUMBER_BYTES: Final = 3
BAR_TAG_BYTES: Final = 3
ACKNOWLEDGEMENT_KINDS: Final = frozenset({Kind.RECEIPT, Kind.ACK_BATCH})
"""The kinds that a device writes to its acknowledgement log."""


class LogFlag(IntFlag):
    READS_ACK_BATCHES = 1
    """Always set by a venue's devices. A gateway's control log without it also has that gateway's acknowledgements."""
    ACKNOWLEDGEMENTS = 2
    """The log contains only settlement acknowledgements."""
    RECORDS_PRINTS = 4
    """The process that opened this money log writes a PRINT entry for each receipt that it prints."""
    STANDINGS = 4
    """This control log contains only the ledger's standing updates. The bit has another meaning in a money log."""
    NUMBERS_NIGHTS = 8
    """The nonce has the night that the author was in (docs/spec/night.md)."""
    ACKNOWLEDGES_DECISIONS = 16
    """This acknowledgement log also covers the control logs with a manager's decision or revocation."""
    NUMBERS_LOGS = 32
    """The nonce has the log's number among its author's logs (:mod:`mesh.core.lineage`)."""
    RECORDS_GIVEAWAYS = 64
    """The process that opened this money log checks permissions and writes GIVEAWAY entries."""
    STATES_BAR = 128
    """The nonce of this money log has the tag of the bar that its author worked for (docs/spec/bars.md)."""


def flagged_prefix(flags: LogFlag, night: int | None = None, bar_tag: bytes = b"") -> bytes:
    """Return the beginning of a nonce with `flags`, and with the author's night and bar if it knows them."""
    if night is None:
        return _PREFIX + bytes([flags])
    flags |= LogFlag.NUMBERS_NIGHTS
    if bar_tag:
        flags |= LogFlag.STATES_BAR
    return _PREFIX + bytes([flags]) + night.to_bytes(_NIGHT_BYTES, "big") + bar_tag


def with_prefix(prefix: bytes, random_nonce: bytes) -> bytes:
    """Overwrite the beginning of a random nonce."""
    return prefix + random_nonce[len(prefix) :]


def flagged_nonce(flags: LogFlag, random_nonce: bytes, night: int | None = None, bar_tag: bytes = b"") -> bytes:
    return with_prefix(flagged_prefix(flags, night, bar_tag), random_nonce)


def numbered_nonce(nonce: bytes, number: int) -> bytes:
    """Put a log's number, or the highest that fits, into a nonce. That keeps its flags, but not its night or bar."""
    flags = LogFlag(nonce[len(_PREFIX)] if nonce.startswith(_PREFIX) else 0)
    flags = (flags | LogFlag.NUMBERS_LOGS) & ~(LogFlag.NUMBERS_NIGHTS | LogFlag.STATES_BAR)
    encoded_number = min(number, 256**_NUMBER_BYTES - 1).to_bytes(_NUMBER_BYTES, "big")
    return with_prefix(flagged_prefix(flags) + encoded_number, nonce)


def has_flag(genesis: Genesis, flag: LogFlag) -> bool:
    return genesis.nonce.startswith(_PREFIX) and genesis.nonce[len(_PREFIX)] & flag.value != 0


def stated_night(genesis: Genesis) -> int | None:
    """Return the night in which a log was opened, or None if its author did not say."""
    if not has_flag(genesis, LogFlag.NUMBERS_NIGHTS):
        return None
    night = int.from_bytes(genesis.nonce[len(_PREFIX) + 1 :][:_NIGHT_BYTES], "big")
    return night if 1 <= night <= NIGHTS_MAX else None


def stated_bar_tag(genesis: Genesis) -> bytes:
    start = len(_PREFIX) + 1 + _NIGHT_BYTES
    return genesis.nonce[start : start + BAR_TAG_BYTES] if has_flag(genesis, LogFlag.STATES_BAR) else b""


def stated_log_number(genesis: Genesis) -> int | None:
    if not has_flag(genesis, LogFlag.NUMBERS_LOGS):
        return None
    return int.from_bytes(genesis.nonce[len(_PREFIX) + 1 :][:_NUMBER_BYTES], "big")


def is_acknowledgement_log(genesis: Genesis) -> bool:
    """Return True for a control log that is reserved for acknowledgements, and may be transferred after all others."""
    return genesis.lane is Lane.CONTROL and has_flag(genesis, LogFlag.ACKNOWLEDGEMENTS)


def is_standings_log(genesis: Genesis) -> bool:
    """Return True for a log of the ledger's standing updates, which is transferred after the other control logs."""
    is_ledgers = genesis.lane is Lane.CONTROL and Role.SETTLEMENT in genesis.certificate.roles
    return is_ledgers and has_flag(genesis, LogFlag.STANDINGS)


def is_decision_log(genesis: Genesis) -> bool:
    """Return True for a control log in which a manager can record decisions."""
    is_managers = Role.MANAGER in genesis.certificate.roles
    return is_managers and genesis.lane is Lane.CONTROL and not is_acknowledgement_log(genesis)
