"""Managers' credits for top-ups whose entries are lost or untrusted (accounting rules version 4).

A manager states how often a till topped up a wristband by one amount. The venue credits the top-ups that no valid tap
accounts for. The credit therefore ends when the entry arrives or is trusted again, and two offices credit it once.
Among the statements about one till and amount, the highest number wins, then the highest count, then the smallest
entry id. The reimbursement cap does not apply, because the guest paid this money in
(spec/money.md, "Top-up credits").
"""

from collections.abc import Iterable, Iterator
from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.entries.top_up_credit import TopUpCredit
from mesh.payments.views.wristbands.account import Reimbursement, SignedTopUpCredit, WristbandAccount
from mesh.payments.views.wristbands.adjustments import posted_top_ups_minor

TOP_UPS: Final = frozenset({int(Operation.ISSUE), int(Operation.TOP_UP)})


def effective_top_up_credits(statements: Iterable[SignedTopUpCredit]) -> tuple[SignedTopUpCredit, ...]:
    effective: dict[tuple[bytes, int], SignedTopUpCredit] = {}
    for signed in sorted(statements, key=lambda signed: (-signed.body.number, -signed.body.count, signed.entry_id)):
        effective.setdefault((signed.body.till, signed.body.amount_minor), signed)
    return tuple(effective.values())


def credit_missing_top_ups(account: WristbandAccount) -> Iterator[Reimbursement]:
    """Yield the credits that the account's effective statements grant, less what adjustments have posted."""
    posted_minor = posted_top_ups_minor(account)
    for signed in account.top_up_credits:
        statement = signed.body
        missing = max(0, statement.count - count_posted(account, statement.till, statement.amount_minor))
        missing_minor = missing * statement.amount_minor
        adjusted_minor = min(missing_minor, posted_minor)
        posted_minor -= adjusted_minor
        credit_minor = missing_minor - adjusted_minor
        if credit_minor:
            yield Reimbursement(
                signed.entry_id, signed.log, signed.seq, tap_id=b"", amount_minor=credit_minor, is_top_up=True
            )


def draft_top_up_credit(
    card: bytes, account: WristbandAccount, till: bytes, amount_minor: int, missing: int
) -> TopUpCredit | None:
    """Return the statement that so many top-ups of this till and amount are missing, or None if that is in effect."""
    statements = (signed.body for signed in account.top_up_credits)
    previous = next((body for body in statements if (body.till, body.amount_minor) == (till, amount_minor)), None)
    posted = count_posted(account, till, amount_minor)
    if previous is None:
        already_stated = 0
        number = 1
    else:
        already_stated = max(0, previous.count - posted)
        number = previous.number + 1
    if missing == already_stated:
        return None
    return TopUpCredit(card, till, amount_minor, count=posted + missing, number=number)


def count_posted(account: WristbandAccount, till: bytes, amount_minor: int) -> int:
    top_ups = (tap for tap in account.counted if tap.operation in TOP_UPS)
    return sum(1 for tap in top_ups if tap.author == till and tap.amount_minor == amount_minor)
