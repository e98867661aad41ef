"""Record a manager's decision about a double spend in the office's log."""

from __future__ import annotations

from pathlib import Path

from mesh.core.kinds import SELLING, Kind, Lane
from mesh.entries.case_decision import CaseAction
from mesh.entries.rules import RULES_DECISIONS
from mesh.shell.office.authority import MANAGER_DIRECTORY, open_manager
from mesh.shell.office.venue import NoDocument
from mesh.shell.service.cases import open_cases
from mesh.views.wristbands.cases import DoubleSpendCase, find_cases, select_branch, select_case
from mesh.views.wristbands.resolution import CannotResolve, DecisionDraft, draft_decision


async def record_decision(
    venue: Path, name: str, action: CaseAction, keep: str | None
) -> tuple[DoubleSpendCase, DecisionDraft]:
    """Sign a decision about the case `name`, unless it is already in effect. `keep` names the guest's branch.

    Returns the case as it was before. Raises `LocalError` if the decision is refused.
    """
    async with open_manager(venue) as device:
        config = device.venue.document()
        if config is None:
            raise NoDocument(f"{venue} has no readable venue configuration: {device.venue.problem()}")
        if device.certificate.serial in device.trust.revocations:
            raise CannotResolve(f"{device.certificate.name} is revoked, so its decision would have no effect")
        with open_cases(venue / MANAGER_DIRECTORY) as source:
            case = select_case(name, find_cases(source))
            kept = None if keep is None else select_branch(keep, case)
            draft = draft_decision(source, case, action, kept, config)
        if draft.is_new:
            await device.append(Lane.CONTROL, Kind.CASE_DECISION, draft.decision.encode())
    return case, draft


async def devices_with_older_rules(venue: Path) -> list[str]:
    """Return the names of the devices that have run, but not with a version that supports decisions."""
    async with open_manager(venue) as device:
        trust, views = device.trust, device.views
        started = [
            one for one in views.devices.all() if trust.logs_of(one.serial) and one.serial not in trust.revocations
        ]
        return [one.name for one in views.rules.behind(started, RULES_DECISIONS) if one.roles & SELLING]
