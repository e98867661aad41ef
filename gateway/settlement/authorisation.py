"""May this card go on from this record? What the ledger answers to a reader's question. Pure.

An answer is a function of what the ledger holds about the card, and is given once the ledger can say it:

| the record | answer |
|---|---|
| the card is in conflict, or its account was moved to another card too | HELD |
| a tap that counts consumed it | SPENT |
| no tap is known that wrote it | none yet: its money is still on its way |
| the tap that wrote it does not count | NOT_COUNTED |
| the card's account is below nothing, chain without holes | OVERDRAWN |
| the account has less than the record, and taps between are missing | none yet: perhaps a top-up is on its way |
| otherwise | ALLOWED, up to the account's balance, and to the most that one tap may take by the venue document |

So nobody is refused for what is merely unknown, and whoever asks again gets the same answer, until the ledger changes.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from mesh.core.online_check import CheckVerdict
from mesh.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.views.config.document import VenueConfig
from mesh.views.wristbands.account import WristbandAccount


@dataclass(frozen=True, slots=True)
class CheckDecision:
    """A verdict, and what may be spent."""

    verdict: CheckVerdict
    allowed_minor: int = 0


class CheckRow(NamedTuple):
    """A record that somebody asked about, with the answer that the ledger gives."""

    card: bytes
    record_hash: bytes
    log: int
    """The number of the log that asked."""
    verdict: int | None = None
    allowed_minor: int = 0
    entries: int = 0
    """How many entries the ledger held when it came to that."""
    changed: int = 0
    """The place of the answer among all that were given, from 1 on; 0 without one."""

    @property
    def judgement(self) -> CheckDecision | None:
        """`None` where the ledger cannot say yet."""
        return None if self.verdict is None else CheckDecision(CheckVerdict(self.verdict), self.allowed_minor)


def find_writer(record_hash: bytes, facts: Sequence[Transaction]) -> Transaction | None:
    """The tap that wrote a record, whether or not it counts."""
    written = record_hash[:HASH_PREFIX_BYTES]
    return next((fact for fact in facts if fact.written == written), None)


def decide_check(
    record_hash: bytes,
    shown_minor: int,
    account: WristbandAccount,
    *,
    has_holes: bool,
    is_moved_twice: bool = False,
    tap_minor_max: int = AMOUNT_MINOR_MAX,
) -> CheckDecision | None:
    """Apply the module's table; `shown_minor` is the balance in the record, of no matter where nobody wrote it.

    `tap_minor_max` is the most that one honest tap takes from a wristband (:func:`tap_minor_max`). A till of an earlier
    version knows no caps, and keeps them by this answer: what a stolen till made up is not paid out at once.
    """
    shown = record_hash[:HASH_PREFIX_BYTES]
    if account.conflicts or is_moved_twice:
        return CheckDecision(CheckVerdict.HELD)
    if any(fact.consumed == shown for fact in account.counted):
        return CheckDecision(CheckVerdict.SPENT)
    if not any(fact.written == shown for fact in account.counted):
        is_known = find_writer(record_hash, account.uncounted) is not None
        return CheckDecision(CheckVerdict.NOT_COUNTED) if is_known else None
    if account.balance_minor < shown_minor and has_holes:
        return None
    if account.balance_minor < 0:
        return CheckDecision(CheckVerdict.OVERDRAWN)
    return CheckDecision(CheckVerdict.ALLOWED, min(account.balance_minor, tap_minor_max))


def tap_minor_max(document: VenueConfig | None) -> int:
    """The most that one honest tap takes from a wristband: a sale, or a payout."""
    if document is None:
        return AMOUNT_MINOR_MAX
    return max(document.per_tap_cap_minor, document.caps.payout_minor)
