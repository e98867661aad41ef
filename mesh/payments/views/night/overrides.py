"""The uses of the manager's PIN, as the office's page and the night report list them."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.override import Override, Waived
from mesh.payments.remedies import ChangePin, advise
from mesh.payments.views.lists.staff import cashier_names
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.register.overrides import RecordedOverride
from mesh.payments.views.wristbands.number import wristband_number

_OVERRIDE_REMEDY: Final = advise(
    "Check that a manager approved each one. If not, change the PIN", ChangePin().phrase(": {}", ".")
)
_WAIVED: Final = {Waived.LEDGER: "the ledger's approval", Waived.PROOF: "proof of ownership"}


class ListedOverride(NamedTuple):
    recorded: RecordedOverride
    till: str
    cashier: str
    wristband: str
    action: str
    waived: str


def list_overrides(holdings: Holdings) -> Iterator[ListedOverride]:
    """Yield every override, oldest first."""
    names = cashier_names(holdings.views.staff.known())
    for recorded in holdings.views.overrides.all():
        if (genesis := holdings.geneses.get(recorded.log_id)) is not None:
            override = recorded.override
            yield ListedOverride(
                recorded,
                till=genesis.certificate.name,
                cashier=names.get(override.cashier, ""),
                wristband=wristband_number(override.wristband),
                action=_describe_action(holdings, override),
                waived=" and ".join(_WAIVED[flag] for flag in override.waived),
            )


def _describe_action(holdings: Holdings, override: Override) -> str:
    action = "payout" if override.operation is Operation.PAYOUT else "replacement"
    account = holdings.views.cards.account(override.wristband)
    is_logged = any(tap.tap_id == override.tap_id for tap in (*account.counted, *account.uncounted))
    return action if is_logged or not override.tap_id else f"interrupted {action}"


def override_problems(holdings: Holdings, nights: Sequence[Night], night: int, wording: Wording) -> Iterator[Problem]:
    """Yield one problem for each till that used the manager's PIN in this night."""
    index, by_till = NightIndex(nights), defaultdict[str, list[str]](list)
    for listed in list_overrides(holdings):
        time_ms, log_id, seq, override = listed.recorded
        if log_id not in index or index.night_of(log_id, seq) == night:
            details = ", ".join(
                filter(None, (wording.money(override.amount_minor), wording.clock(time_ms), listed.cashier))
            )
            by_till[listed.till].append(f"{listed.action} of {listed.wristband} ({details}) without {listed.waived}")
    for till, uses in by_till.items():
        text = f"A manager's PIN was used at {till}: {'; '.join(uses)}."
        yield Problem("reissue_override", Severity.WARNING, till, text, _OVERRIDE_REMEDY, occurrence=str(len(uses)))
