"""The night report's warnings about lost wristbands that a register accepted before it knew of their block."""

from collections.abc import Iterator

from mesh.payments.remedies import ShowWristband, advise
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.use_after_block import find_use_after_block


def used_after_block_problems(holdings: Holdings, wording: Wording) -> Iterator[Problem]:
    cards = holdings.views.cards
    for wristband, blocked_ms in holdings.views.blocks.all_blocked(cards).items():
        if cards.last_tap_ms(wristband) <= blocked_ms:  # True of nearly all, and much cheaper than an account.
            continue
        undecided = [tap for use in find_use_after_block(cards, wristband, blocked_ms) for tap in use.undecided]
        if not undecided:
            continue
        used_ms = max(cards.time_ms(wristband, tap) for tap in undecided)
        number = wristband_number(wristband)
        text = f"Wristband {number} was used at {wording.clock(used_ms)}, after it was blocked as lost."
        remedy = advise(
            "Have a manager check its history, and decide what to reimburse", ShowWristband(number).phrase(": {}", ".")
        )
        yield Problem("used_after_block", Severity.WARNING, number, text, remedy, occurrence=str(used_ms))
