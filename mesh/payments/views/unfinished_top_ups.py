"""The torn top-ups that tills listed when they closed or shut down, and have neither committed nor aborted since."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import KnownHead
from mesh.core.kinds import Role
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.adjustments import posts_top_up_of
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS


class UnfinishedTopUp(NamedTuple):
    till: DeviceCertificate
    tap: UnfinishedTap
    money: KnownHead | None
    """The head of the till's money log when it first listed the tap."""


def listed_top_ups(views: DeviceViews) -> dict[bytes, UnfinishedTopUp]:
    """Return all that were ever listed, by tap id. An event without adjustments has none."""
    listed: dict[bytes, UnfinishedTopUp] = {}
    for till in views.devices.all() if views.money_rules() >= RULES_ADJUSTMENTS else ():
        for end in views.closes.in_order(views.closes.shutdowns(till.serial)) if Role.TILL in till.roles else ():
            for tap in end.body.unfinished:
                if tap.operation in TOP_UPS and tap.amount_minor:
                    listed.setdefault(tap.tap_id, UnfinishedTopUp(till, tap, end.body.money))
    return listed


def unfinished_top_ups(views: DeviceViews, *, with_posted: bool = False) -> Iterator[UnfinishedTopUp]:
    """Yield those that await a manager's decision, and with `with_posted` also those that have one."""
    cards = views.cards
    for tap_id, one in sorted(listed_top_ups(views).items()):
        bodies = [signed.body for signed in cards.account(one.tap.card).adjustments]
        is_finished = cards.is_tap_aborted(tap_id) or any(txn.tap_id == tap_id for txn, _ in cards.taps(one.tap.card))
        is_finished |= views.tickets.is_load_over(one.tap.card, tap_id)  # Its ticket has the credit back.
        is_in_gap = any(posts_top_up_of(body, one.till.serial) for body in bodies)
        if not (is_finished or is_in_gap) and (with_posted or all(body.subject != tap_id for body in bodies)):
            yield one
