"""The night report's list of the wristband replacements that managers allowed without an access code."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from mesh.payments.remedies import ChangePin, advise
from mesh.payments.views.lists.staff import cashier_names
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.wristbands.number import wristband_number

_OVERRIDE_REMEDY: Final = advise(
    "Check that a manager approved each one. If not, change the PIN", ChangePin().phrase(": {}", ".")
)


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
