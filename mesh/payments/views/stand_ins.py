"""Corrections that stand in for a tap which nobody has seen (spec/adjustments.md, "Corrections for taps").

Such a tap has no id or record to name. So the correction names its register, and its place among that register's taps
for the guest: it follows those that the office knew of. It gives way as far as further ones become known.

Suppose that a lost till is known to have credited a guest 10.00, and that a manager stands in for another 50.00. Once
30.00 of its credits are known, 20.00 have arrived and 30.00 still stand. Its sales to her change nothing.
"""

from collections import Counter
from collections.abc import Iterator
from struct import Struct
from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.witnesses import Wristbands
from mesh.values import replace

_LABEL: Final = b"\xfftap"
_SUBJECT: Final = Struct(">4sI8s")
"""The label, the sum of the taps that were known, and the end of the request's hash prefix."""


class Arrival(NamedTuple):
    stand_in: ManagerAdjustment
    arrived_minor: int
    """The part of it that now counts twice. It is 0 if an earlier stand-in accounts for all the new taps."""


def is_stand_in(body: ManagerAdjustment) -> bool:
    return body.reason is Reason.CORRECTION and body.subject.startswith(_LABEL) and body.wristband_minor != 0


def as_stand_in(cards: Wristbands, correction: ManagerAdjustment, less_minor: int = 0) -> ManagerAdjustment:
    """Return the correction, less an amount, as standing in for the next taps of the register that it names."""
    subject = _SUBJECT.pack(_LABEL, _known_minor(cards, correction), correction.subject[-8:])

    def reduce(amount_minor: int) -> int:
        return amount_minor - less_minor if amount_minor > 0 else min(0, amount_minor + less_minor)

    return replace(
        correction,
        subject=subject,
        wristband_minor=reduce(correction.wristband_minor),
        sales_minor=reduce(correction.sales_minor),
        top_ups_minor=reduce(correction.top_ups_minor),
    )


def was_signed(cards: Wristbands, stand_in: ManagerAdjustment) -> bool:
    """Return True if the same request was signed before further taps arrived, so that repeating it adds nothing."""
    earlier = (signed.body.subject for signed in cards.account(stand_in.card).adjustments)
    return any(subject != stand_in.subject and subject[-8:] == stand_in.subject[-8:] for subject in earlier)


def find_arrivals(cards: Wristbands, card: bytes) -> Iterator[Arrival]:
    """Yield the stand-ins of a guest whose registers have more known taps than when they were signed."""
    bodies = (signed.body for member in _same_guest(cards, card) for signed in cards.account(member).adjustments)
    used_minor = Counter[tuple[int | None, bool]]()
    for body in sorted(filter(is_stand_in, bodies), key=lambda body: body.subject):
        _label, before_minor, _request = _SUBJECT.unpack(body.subject)
        known_minor = _known_minor(cards, body)
        if known_minor > before_minor:
            taps = body.serial, body.wristband_minor > 0
            start_minor = max(before_minor, used_minor[taps])
            used_minor[taps] = min(known_minor, start_minor + abs(body.wristband_minor))
            yield Arrival(body, max(0, used_minor[taps] - start_minor))


def _same_guest(cards: Wristbands, card: bytes) -> set[bytes]:
    return {*with_predecessors(cards, card), *holders_of(cards, card)}


def _known_minor(cards: Wristbands, correction: ManagerAdjustment) -> int:
    """Sum the register's credits to the guest, or its debits for a debit, whether entries or adjustments post them."""
    changes_minor = []
    for card in _same_guest(cards, correction.card):
        account = cards.account(card)
        for tap in account.counted:
            # Both halves of a replacement are the same guest's, so only this wristband's half changes her money.
            is_other_half = tap.named_operation is Operation.REISSUE and card != correction.card
            if cards.trust.author(cards.log_id(tap)) == correction.serial and not is_other_half:
                changes_minor.append(tap.delta_minor)
        for body, *_position in account.adjustments:
            # An interrupted tap was known by its id all along.
            if body.posts_taps and body.gap != UNFINISHED_TOP_UP and body.serial in {correction.serial, None}:
                changes_minor += [body.top_ups_minor, -body.sales_minor] if body.gap else [body.wristband_minor]
    return sum(abs(minor) for minor in changes_minor if minor * correction.wristband_minor > 0)
