"""The night report's warnings about staff actions, tickets and adjustments, which have no section of their own."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from mesh.payments.formats.ticket_code import ticket_number
from mesh.payments.remedies import (
    ChangeLimits,
    ChangePin,
    ChargeDuplicates,
    PublishPrices,
    PublishStaff,
    Revoke,
    advise,
)
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.staff import cashier_names
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.remedies import at_office
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.stale_adjustments import stale_adjustments
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.tickets.duplicates import all_duplicates, left_with_holders
from mesh.payments.views.wristbands.caps import TillCap
from mesh.payments.views.wristbands.number import wristband_number

_CARD_REFUND_REMEDY: Final = (
    "Look for the refund on that till's card terminal, and make it if it is missing. "
    "Then restart the till, or type 'card' there, and confirm the refund."
)

_OVERRIDE_REMEDY: Final = advise(
    "Check that a manager approved each one. If not, change the PIN", ChangePin().phrase(": {}", ".")
)


def card_refund_problems(views: DeviceViews, wording: Wording) -> Iterator[Problem]:
    """Warn about refunds to bank cards that are still due."""
    for till in views.devices.all():
        for time_ms, refund in views.card_refunds.due(till.serial):
            text = (
                f"A card refund of {wording.money(refund.amount_minor)} is still due at {till.name}, "
                f"for a top-up that was voided at {wording.clock(time_ms)}."
            )
            facts = refund.amount_minor, str(time_ms), str(till.serial)
            yield Problem("card_refund_due", Severity.WARNING, till.name, text, _CARD_REFUND_REMEDY, *facts)


def exceeded_cap_problems(views: DeviceViews) -> Iterator[Problem]:
    """Warn about a reader that has returned more deposits than it may, which holds back payouts."""
    if (config := views.venue.document()) is None:
        return
    for one in views.cash.beyond(config.caps, config.limits.period):
        if one.cap is TillCap.BAR_RETURNS and one.device.serial not in views.trust.revocations:
            text = f"{one.describe(config.currency)} The wristbands that it credited are not paid out."
            accept, revoke = ChangeLimits(), at_office(Revoke(one.device.fingerprint))
            remedy = advise("Count its cups. If they are there, ", accept, ". Otherwise ", revoke)
            yield Problem(
                "excess_returns", Severity.WARNING, one.device.name, text, remedy, serial=str(one.device.serial)
            )


def list_conflict_problems(views: DeviceViews) -> Iterator[Problem]:
    """Warn about price or staff lists that were published concurrently (:mod:`.views.lists.published`)."""
    lists = (("price list", views.catalogue, PublishPrices("FILE")), ("staff list", views.staff, PublishStaff("FILE")))
    for subject, view, publish in lists:
        if len(rivals := view.rivals()) > 1:
            text = (
                f"{len(rivals)} versions of the {subject} were published independently, by two offices or by a "
                "restored one. Bars use only one, so changes in the others are lost."
            )
            remedy = advise("Check the list that is in use. Then ", at_office(publish))
            occurrence = " ".join(version.digest.hex()[:8] for version in rivals)
            yield Problem("list_conflict", Severity.WARNING, subject, text, remedy, occurrence=occurrence)


def reissue_override_problems(
    holdings: Holdings, nights: Sequence[Night], night: int, wording: Wording
) -> Iterator[Problem]:
    """Yield one problem for each till that used the manager's PIN in place of an access code in this night."""
    index = NightIndex(nights)
    names, by_till = cashier_names(holdings.views.staff.known()), defaultdict[str, list[str]](list)
    for time_ms, log_id, seq, override in holdings.views.reissue_overrides.all():
        if log_id in holdings.geneses and (log_id not in index or index.night_of(log_id, seq) == night):
            details = wording.money(override.amount_minor), wording.clock(time_ms), names.get(override.cashier)
            listed = f"{wristband_number(override.wristband)} ({', '.join(filter(None, details))})"
            by_till[holdings.geneses[log_id].certificate.name].append(listed)
    for till, wristbands in by_till.items():
        text = f"A manager's PIN was used at {till} to replace without an access code: {'; '.join(wristbands)}."
        yield Problem(
            "reissue_override", Severity.WARNING, till, text, _OVERRIDE_REMEDY, occurrence=str(len(wristbands))
        )


def ticket_problems(holdings: Holdings, wording: Wording) -> Iterator[Problem]:
    tickets = holdings.views.tickets
    for duplicate in (one for one in all_duplicates(tickets) if one.open_minor):
        body, amount = duplicate.load.body, wording.money(abs(duplicate.open_minor))
        number, ticket = wristband_number(body.card), ticket_number(body.ticket)
        is_left = left_with_holders(tickets.cards, body.card) >= duplicate.open_minor
        fate = f"{amount} on wristband {number} is {'held back' if is_left else 'not paid for'}"
        if duplicate.open_minor > 0 and duplicate.cancelled_minor:
            text = f"Ticket {ticket} was cancelled after it was loaded. {fate}."
        elif duplicate.open_minor > 0:
            places = " and ".join(
                f"{holdings.geneses[load.log_id].certificate.name} ({wording.clock(load.time_ms)})"
                for load in tickets.credit(body.ticket).loads
            )
            text = f"Ticket {ticket} was loaded at {places}. The duplicate {fate}."
        else:
            amount = wording.money(duplicate.refundable_minor)
            text = f"Wristband {number} was charged {amount} for ticket {ticket}, whose credit is now valid."
        remedy = advise("To settle it, ", at_office(ChargeDuplicates()))
        occurrence = duplicate.load.entry_id.hex()
        yield Problem("duplicate_credit", Severity.WARNING, number, text, remedy, abs(duplicate.open_minor), occurrence)
    for stale, text, remedy in stale_adjustments(holdings.views, holdings.batches, tickets):
        number, amount_minor = wristband_number(stale.card), abs(stale.top_ups_minor or stale.wristband_minor)
        yield Problem("stale_adjustment", Severity.WARNING, number, text, remedy, amount_minor, stale.subject.hex())
