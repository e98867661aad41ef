"""Results of querying the wristband view: whether a wristband may pay, and the double spends that block it."""

from dataclasses import dataclass, field
from enum import Enum

from msgspec import Struct

from mesh.core.kinds import Operation


class TapRef(Struct, frozen=True):
    """The log position and effect of a tap: enough to display it and to fetch its entry as evidence."""

    log_id: bytes
    seq: int
    tap_id: bytes
    card: bytes
    operation: Operation
    amount_minor: int
    consumed: bytes
    """Hash prefix of the record that the tap read."""
    written: bytes
    """Hash prefix of the record that the tap wrote."""


@dataclass(frozen=True, slots=True)
class Conflict:
    """A double spend: two or more distinct valid taps that consumed the same record of one wristband."""

    card: bytes
    consumed: bytes
    taps: tuple[TapRef, ...]
    at_risk_minor: int
    """The debits of all branches except the smallest. Reports use :mod:`.views.wristbands.risk` instead."""
    is_clone: bool = field(default=True, compare=False)
    """False if a single chip explains it, such as a replaced wristband that a finder has used."""


class WristbandStatus(Enum):
    """A wristband is usable (`OPEN`) or blocked by a conflict (`HELD`)."""

    OPEN = "open"
    HELD = "held"


@dataclass(frozen=True, slots=True)
class WristbandStanding:
    """The known reasons to decline a wristband that presents a particular record."""

    status: WristbandStatus
    conflicts: tuple[Conflict, ...]
    consumed_by: TapRef | None
    """A tap that already consumed the presented record, which indicates a rollback or a clone."""
    sibling: TapRef | None
    """A tap that consumed the presented record's parent but wrote a different record, which indicates a clone."""
    unvouched: str | None = None
    """The name of the revoked device that wrote the presented record, if no valid entry confirms the write."""
    replaced_by: TapRef | None = None
    """The reissue that retired this wristband and moved its account to another."""
    is_rejected_copy: bool = False
    """True if a manager unblocked another copy of the wristband, and not the one that has the presented record."""
    is_paid_out: bool = False
    """True if the balance was paid to a bank account or donated, from this wristband or one that it replaced."""
    is_predecessor_paid_out: bool = False
    """True in the second case, in which a further replacement would be declined too."""
    in_doubt_minor: int = 0
    """The sum of its own and its predecessors' bank payouts that may have been paid, although they are untrusted."""
    at_risk_minor: int = field(default=0, compare=False)
    """The amount at risk in the open cases of a blocked wristband (:mod:`mesh.payments.views.wristbands.risk`)."""
    is_lost: bool = False
    """True if the office has blocked the wristband as lost."""
