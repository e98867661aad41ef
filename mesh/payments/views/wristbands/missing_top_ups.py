"""Managers' credits for top-ups whose entries are lost or untrusted (accounting rules version 4).

A manager states how often a till topped up a wristband by one amount. The venue credits the top-ups that no valid tap
accounts for. The credit therefore ends when the entry arrives or is trusted again, and two offices credit it once.
Among the statements about one till and amount, the highest number wins, then the highest count, then the smallest
entry id. The reimbursement cap does not apply, because the guest paid this money in.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.entries.top_up_credit import TopUpCredit
from mesh.payments.views.wristbands.account import Reimbursement, SignedTopUpCredit, WristbandAccount
from mesh.payments.views.wristbands.adjustments import posted_top_ups_minor

TOP_UPS: Final = frozenset({int(Operation.ISSUE), int(Operation.TOP_UP)})


def effective_top_up_credits(statements: Iterable[SignedTopUpCredit]) -> tuple[SignedTopUpCredit, ...]:
    effective: dict[tuple[bytes, int], SignedTopUpCredit] = {}
    for signed in sorted(statements, key=lambda one: (-one.body.number, -one.body.count, one.entry_id)):
        effective.setdefault((signed.body.till, signed.body.amount_minor), signed)
    return tuple(effective.values())


def credit_missing_top_ups(account: WristbandAccount) -> Iterator[Reimbursement]:
    """Yield the credits that the account's effective statements grant, less what adjustments have posted."""
    posted_minor = posted_top_ups_minor(account)
    for body, entry_id, log, seq in account.top_up_credits:
        missing_minor = max(0, body.count - count_posted(account, body.till, body.amount_minor)) * body.amount_minor
        if missing_minor > posted_minor:
            yield Reimbursement(entry_id, log, seq, b"", missing_minor - posted_minor, is_top_up=True)
        posted_minor = max(0, posted_minor - missing_minor)


def draft_top_up_credit(
    card: bytes, account: WristbandAccount, till: bytes, amount_minor: int, missing: int
) -> TopUpCredit | None:
    """Return the statement that so many top-ups of this till and amount are missing, or None if that is in effect."""
    statements = (signed.body for signed in account.top_up_credits)
    previous = next((one for one in statements if (one.till, one.amount_minor) == (till, amount_minor)), None)
    posted = count_posted(account, till, amount_minor)
    if missing == (0 if previous is None else max(0, previous.count - posted)):
        return None
    return TopUpCredit(card, till, amount_minor, posted + missing, 1 if previous is None else previous.number + 1)


def count_posted(account: WristbandAccount, till: bytes, amount_minor: int) -> int:
    return sum(
        tap.operation in TOP_UPS and (tap.author, tap.amount_minor) == (till, amount_minor) for tap in account.counted
    )
