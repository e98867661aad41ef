"""The doubts about a guest's money that wait for a manager's decision.

The night report shows them as warnings, on any device. The office lists the same ones as open items, so the closing and
Summary cannot overlook one (:mod:`mesh.office.closing.open_items`).
"""

from typing import NamedTuple

from mesh.payments.views.night.cases import cases_section
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.losses import charge_problems, top_up_problems
from mesh.payments.views.night.lost_wristbands import used_after_block_problems
from mesh.payments.views.night.remedies import Remedies
from mesh.payments.views.night.report import Case, Problem
from mesh.payments.views.night.tickets import ticket_problems
from mesh.payments.views.night.wording import Wording


class Undecided(NamedTuple):
    warnings: list[Problem]
    """The subject of each is a wristband's number."""
    cases: tuple[Case, ...]
    """Also the resolved ones, which take no longer to find."""


def find_undecided(holdings: Holdings, wording: Wording, remedies: Remedies | None = None) -> Undecided:
    cases, case_problems = cases_section(holdings, wording, remedies)
    warnings = [
        *case_problems,
        *charge_problems(holdings, wording),
        *top_up_problems(holdings, wording),
        *ticket_problems(holdings, wording),
        *used_after_block_problems(holdings, wording),
    ]
    return Undecided(warnings, cases)
