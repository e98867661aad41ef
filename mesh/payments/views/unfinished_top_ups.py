"""The torn credits that readers listed when they closed or shut down, and have neither committed nor aborted since.

They are top-ups, and from accounting rules version 6 also voids and refunds: either way, the guest has paid for them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import KnownHead
from mesh.core.kinds import Operation, Role
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.adjustments import posts_top_up_of
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS

_REFUNDS: Final = frozenset({Operation.VOID, Operation.REFUND})


class UnfinishedTopUp(NamedTuple):
    till: DeviceCertificate
    tap: UnfinishedTap
    money: KnownHead | None
    """The head of the till's money log when it first listed the tap."""
    is_ticket: bool = False

    @property
    def serial(self) -> int | None:
        """The register whose takings include it. The ticket shop took the money for a ticket's credit."""
        return None if self.is_ticket else self.till.serial

    @property
    def is_refund(self) -> bool:
        return self.tap.operation not in TOP_UPS


def listed_top_ups(views: DeviceViews) -> dict[bytes, UnfinishedTopUp]:
    """Return all that were ever listed, by tap id. An event without adjustments has none."""
    listed: dict[bytes, UnfinishedTopUp] = {}
    rules = rules_of(views.money_rules())
    for till in views.devices.all() if rules.has_adjustments else ():
        operations = {
            *(TOP_UPS if Role.TILL in till.roles else ()),
            *(_REFUNDS if rules.drafts_unfinished_refunds else ()),
        }
        for end in views.closes.in_order(views.closes.shutdowns(till.serial)) if operations else ():
            for tap in (one for one in end.body.unfinished if one.operation in operations and one.amount_minor):
                is_ticket = rules.recognises_cashless_credits and bool(views.tickets.loads_by_tap(tap.card, tap.tap_id))
                listed.setdefault(tap.tap_id, UnfinishedTopUp(till, tap, end.body.money, is_ticket))
    return listed


def unfinished_top_ups(
    views: DeviceViews, tickets: TicketsView | None = None, *, with_posted: bool = False
) -> Iterator[UnfinishedTopUp]:
    """Yield those that await a manager's decision, and with `with_posted` also those that have one."""
    tickets = tickets or views.tickets  # The ledger passes its own, because its views have no taps.
    cards = tickets.cards
    for tap_id, one in sorted(listed_top_ups(views).items()):
        bodies = [signed.body for signed in cards.account(one.tap.card).adjustments]
        is_finished = cards.is_tap_aborted(tap_id) or any(txn.tap_id == tap_id for txn, _ in cards.taps(one.tap.card))
        is_finished |= tickets.is_load_over(one.tap.card, tap_id)  # Its ticket has the credit back.
        is_in_gap = any(
            _has_refund(body, one.serial) if one.is_refund else posts_top_up_of(body, one.serial) for body in bodies
        )
        if not (is_finished or is_in_gap) and (with_posted or all(body.subject != tap_id for body in bodies)):
            yield one


def _has_refund(body: ManagerAdjustment, serial: int | None) -> bool:
    """Return True if this fills a gap whose records show a credit at that register."""
    return body.gap not in {None, UNFINISHED_TOP_UP} and body.serial == serial and body.wristband_minor > 0
