"""The night report's warnings about lost wristbands that a register accepted before it knew of their block."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.entries.fields import TIME_MS
from mesh.payments.remedies import ShowWristband, advise
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.wristbands.decisions import rejected_records
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.replacements import current_replacements

_SPENDING: Final = frozenset({Operation.SALE, Operation.PAYOUT})


def used_after_block_problems(holdings: Holdings, wording: Wording) -> Iterator[Problem]:
    views = holdings.views
    reported = views.blocks.wristbands()
    replacements = (new for old in reported for new in current_replacements(views.cards, old))
    for wristband in sorted({*reported, *replacements}):
        blocks = views.blocks.in_force(wristband, views.cards)
        if not blocks:
            continue
        used_ms = _last_undecided_use_ms(holdings, wristband)
        if used_ms <= min(block.blocked_ms for block in blocks):
            continue
        number = wristband_number(wristband)
        text = f"Wristband {number} was used at {wording.clock(used_ms)}, after it was blocked as lost."
        remedy = advise(
            "Have a manager check its history, and reimburse the guest", ShowWristband(number).phrase(": {}", ".")
        )
        yield Problem("used_after_block", Severity.WARNING, number, text, remedy, occurrence=str(used_ms))


def _last_undecided_use_ms(holdings: Holdings, wristband: bytes) -> int:
    """Return 0 if there is none. Times are on disk, so it reads only the last of consecutive taps."""
    cards = holdings.views.cards
    account = cards.account(wristband)
    decided = rejected_records(account)
    taps = [tap for tap in account.counted if tap.operation in _SPENDING and tap.written not in decided]
    followed = {tap.consumed for tap in taps}
    latest = (tap for tap in taps if tap.written not in followed)
    log_ids = cards.log_ids()
    batches = (batch for tap in latest for batch in holdings.batches(log_ids[tap.log], tap.seq, tap.seq))
    return max((batch.fields[0][TIME_MS] for batch in batches), default=0)
