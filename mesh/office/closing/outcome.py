"""One row of the closing's preview, and the answers with which a manager changes the rows."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from mesh.core.kinds import Kind
from mesh.office.payouts.holds import Reason
from mesh.payments.entries.manager_adjustment import ManagerAdjustment
from mesh.payments.views.wristbands.questions import Choice

OPEN: Final = "open"
"""The option, which every row has, to sign nothing for now."""
CLONE_ANSWERS: Final = {"later": Choice.DEFER, "reimburse": Choice.REIMBURSE, "refuse": Choice.GUEST}
"""By their names in the form and on the command line."""

type Scope = Collection[bytes] | None
"""The wristbands for which to draft rows. None for the whole event."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Answers:
    """What a manager knows beyond the logs. The defaults give the standard outcomes."""

    not_stolen: Collection[int] = ()
    """The serials of revoked devices that were in honest hands."""
    clones: Choice = Choice.REIMBURSE
    """The answer for every cloned wristband whose row is not changed."""
    changes: Mapping[str, str] = field(default_factory=dict)
    """The chosen option of each changed row, by the row's id."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """A doubt, and the entries that settle it. One without entries returns in the next preview."""

    id: str
    """Short, and the same in every preview."""
    topic: str
    """The heading of all such rows, such as "Interrupted top-ups"."""
    card: bytes
    other_cards: Collection[bytes] = ()
    """Any further wristbands that its adjustments are for."""
    detail: str
    """What happened, in one sentence."""
    options: Mapping[str, str]
    """The label of each possible outcome, by its name. The first is the standard one."""
    chosen: str
    entries: Sequence[tuple[Kind, bytes]]
    guest_minor: int = 0
    """What this adds to the guest's money; negative for a charge."""
    reimbursed_minor: int = 0
    """What the guest would lack of that without a clone's reimbursement."""
    cost_minor: int = 0
    """What the organiser bears. The plan takes this from the accounts, as Summary does."""
    risk_minor: int = 0
    """What the organiser may bear besides, which the logs cannot tell. The plan takes this from the open items."""
    suspects: Collection[int] = ()
    """The serials of the devices about which to ask whether they were stolen."""
    explains: Collection[Reason] = ()
    """The reasons to hold back a payout that `detail` gives the facts for."""


def as_entries(adjustments: Iterable[ManagerAdjustment]) -> list[tuple[Kind, bytes]]:
    return [(Kind.MANAGER_ADJUSTMENT, adjustment.encode()) for adjustment in adjustments]
