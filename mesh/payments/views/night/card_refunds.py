"""The night report's warnings about refunds to bank cards that are still due."""

from collections.abc import Iterator
from typing import Final

from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.wording import Wording

_CARD_REFUND_REMEDY: Final = (
    "Look for the refund on that till's card terminal, and make it if it is missing. "
    "Then restart the till, or type 'card' there, and confirm the refund."
)


def card_refund_problems(views: DeviceViews, wording: Wording) -> Iterator[Problem]:
    for till in views.devices.all():
        for time_ms, refund in views.card_refunds.due(till.serial):
            text = (
                f"A card refund of {wording.money(refund.amount_minor)} is still due at {till.name}, "
                f"for a top-up that was voided at {wording.clock(time_ms)}."
            )
            facts = refund.amount_minor, str(time_ms), str(till.serial)
            yield Problem("card_refund_due", Severity.WARNING, till.name, text, _CARD_REFUND_REMEDY, *facts)
