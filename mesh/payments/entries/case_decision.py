"""CASE_DECISION and CASE_RULING: a manager's decision about a double spend (docs/spec/cases.md).

::

    CASE_DECISION body = [card, consumed, number, action, kept, revived_taps, amount_minor, cap_minor, [seen, ...]]
    CASE_RULING body   = the same, followed by [own, ...]

Taps are named by the hash prefix of the record that they wrote, because a duplicate entry can replace a tap's ids.
:mod:`mesh.payments.views.wristbands.decisions` defines the effect.
"""

import hashlib
from collections.abc import Sequence
from enum import IntEnum
from typing import Any, Final

from msgspec import Struct

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, DECISION_TAPS_MAX, ENTRY_BODY_BYTES_MAX, ENTRY_SEQ_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_bytes_of, is_int_in
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES
from mesh.values import replace

DEFERRED: Final = hashlib.sha256(b"reimbursement deferred").digest()[:HASH_PREFIX_BYTES]
"""In `seen`, this marks a write-off that leaves the reimbursement undecided. It names no tap, so it moves no money."""


class BadCaseDecision(PeerError):
    """Malformed CASE_DECISION entry body."""


class CaseAction(IntEnum):
    WRITE_OFF = 0
    CREDIT = 1
    UNBLOCK = 2


class CaseDecision(Struct, frozen=True):
    card: bytes
    consumed: bytes
    """Hash prefix of the double-spent record. Empty for an account that was reissued from different records."""
    number: int
    """One more than that of the decision which this one supersedes; 1 for the first."""
    action: CaseAction
    kept: bytes
    """The first tap of the guest's branch. Empty in a write-off that names none."""
    revived_taps: int
    """The length of that branch when it was first unblocked, or 0. It shows later whether the branch has paid since."""
    amount_minor: int
    """The upper bound of the case's credit, including any reimbursement by a till."""
    cap_minor: int
    """The venue's `copy_cap_minor` at the time of signing."""
    seen: frozenset[bytes]
    """The taps on all other branches, as known to the manager."""

    own: frozenset[bytes] = frozenset()
    """Those of them that the guest made before losing the wristband, or after getting it back."""

    @property
    def disputed(self) -> frozenset[bytes]:
        """The taps that were not the guest's. A write-off that names no branch disputes none."""
        return self.seen - self.own - {self.consumed} if self.kept else frozenset()

    @property
    def is_deferred(self) -> bool:
        return DEFERRED in self.seen

    @property
    def kind(self) -> Kind:
        """The older kind wherever it suffices, because older readers follow it too."""
        return Kind.CASE_RULING if self.own else Kind.CASE_DECISION

    def encode(self) -> bytes:
        fields: list[Value] = [self.card, self.consumed, self.number, int(self.action), self.kept, self.revived_taps]
        fields += [self.amount_minor, self.cap_minor, sorted(self.seen)]
        return encode([*fields, sorted(self.own)] if self.own else fields)


def decode_case_decision(body: bytes) -> CaseDecision:
    """Decode and validate a CASE_DECISION body, or raise :class:`BadCaseDecision` or another `PeerError`."""
    return _parse_decision(decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX))


def decode_case_ruling(body: bytes) -> CaseDecision:
    """Decode and validate a CASE_RULING body, or raise :class:`BadCaseDecision` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [*fields, list(own)] if own:
            decision = _parse_decision(fields)
            if (
                all(isinstance(tap, bytes) for tap in own)
                and own == sorted(decision.seen.intersection(own))
                and decision.kept
            ):
                return replace(decision, own=frozenset(own))
    raise BadCaseDecision("a CASE_RULING body must be a decision that keeps a branch, and some of its taps in order")


def _parse_decision(fields: Sequence[Any]) -> CaseDecision:
    match fields:
        case [card, bytes(consumed), number, action, bytes(kept), revived, amount, cap, list(seen)] if (
            is_bytes_of(card, WRISTBAND_ID_BYTES)
            and {len(consumed), len(kept)} <= {0, HASH_PREFIX_BYTES}
            and is_int_in(number, 1, ENTRY_SEQ_MAX)
            and is_int_in(action, min(CaseAction), max(CaseAction))
            and is_int_in(revived, 0, ENTRY_SEQ_MAX)
            and is_int_in(amount, 0, AMOUNT_MINOR_MAX)
            and is_int_in(cap, 0, AMOUNT_MINOR_MAX)
            and all(is_bytes_of(tap, HASH_PREFIX_BYTES) for tap in seen)
        ):
            pass
        case _:
            raise BadCaseDecision(
                "a CASE_DECISION body must be [card, consumed, number, action, kept, revived_taps, amount_minor, "
                "cap_minor, [seen]]"
            )
    if not 1 <= len(seen) <= DECISION_TAPS_MAX or seen != sorted(set(seen)) or kept in seen:
        raise BadCaseDecision(f"a decision must list 1 to {DECISION_TAPS_MAX} taps of other branches, in order")
    if not kept and (action != CaseAction.WRITE_OFF or amount):
        raise BadCaseDecision("a decision that unblocks or credits must name the guest's branch")
    return CaseDecision(card, consumed, number, CaseAction(action), kept, revived, amount, cap, frozenset(seen))


def _show(decision: CaseDecision) -> dict[str, DisplayValue]:
    shown: dict[str, DisplayValue] = {
        "card": decision.card.hex(),
        "spent_twice": decision.consumed.hex(),
        "number": decision.number,
        "action": decision.action.name.lower(),
        "kept": decision.kept.hex(),
        "revived_taps": decision.revived_taps,
        "amount_minor": decision.amount_minor,
        "cap_minor": decision.cap_minor,
        "seen": sorted(map(bytes.hex, decision.seen)),
    }
    if decision.own:
        shown["own"] = sorted(map(bytes.hex, decision.own))
    return shown


CASE_DECISION: Final = EntryDefinition(Kind.CASE_DECISION, Lane.CONTROL, decode_case_decision, _show, MANAGERS)
CASE_RULING: Final = EntryDefinition(Kind.CASE_RULING, Lane.CONTROL, decode_case_ruling, _show, MANAGERS)
