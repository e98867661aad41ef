"""Record a manager's decision about a double spend in the office's log."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

from mesh.core.currency import Currency
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.entries.case_decision import CaseAction
from mesh.entries.rules import RULES_DECISIONS, RULES_INITIAL
from mesh.shell.office.authority import MANAGER_DIRECTORY, open_manager
from mesh.shell.office.venue import NoDocument
from mesh.shell.service.cases import open_cases
from mesh.views.device_views import DeviceViews
from mesh.views.wristbands.cases import DoubleSpendCase, find_cases, select_branch, select_case
from mesh.views.wristbands.resolution import CannotResolve, DecisionDraft, draft_decision, require_decision_rules


@dataclass(frozen=True, slots=True)
class RecordedDecision:
    before: DoubleSpendCase
    draft: DecisionDraft
    currency: Currency
    outdated_devices: tuple[str, ...]
    """The names of the devices that will ignore the decision until they are updated."""

    @property
    def after(self) -> DoubleSpendCase:
        """The case with the wristband's new account."""
        return replace(self.before, account=self.draft.account)


async def record_decision(venue: Path, name: str, action: CaseAction, keep: str | None) -> RecordedDecision:
    """Sign a decision about the case `name`, unless it is already in effect. `keep` names the guest's branch.

    Raises `LocalError` if the case is unknown or the decision is refused.
    """
    async with open_manager(venue) as device:
        config = device.venue.document()
        if config is None:
            raise NoDocument(f"{venue} has no readable venue configuration: {device.venue.problem()}")
        require_decision_rules(config)
        if device.certificate.serial in device.trust.revocations:
            raise CannotResolve(f"{device.certificate.name} is revoked, so its decision would have no effect")
        with open_cases(venue / MANAGER_DIRECTORY) as source:
            case = select_case(name, find_cases(source))
            kept = None if keep is None else select_branch(keep, case)
            draft = draft_decision(source, case, action, kept, config)
        if draft.is_new:
            await device.append(Lane.CONTROL, Kind.CASE_DECISION, draft.decision.encode())
        return RecordedDecision(case, draft, config.currency, _outdated_devices(device.views))


def _outdated_devices(views: DeviceViews) -> tuple[str, ...]:
    """Name the devices that are known to run an older version. A gateway without a ledger never reports one."""
    trust = views.trust
    started = (one for one in views.devices.all() if trust.logs_of(one.serial) and one.serial not in trust.revocations)
    behind = views.rules.behind(started, RULES_DECISIONS)
    return tuple(one.name for one in behind if one.roles & SELLING or views.rules.known(one.serial) > RULES_INITIAL)
