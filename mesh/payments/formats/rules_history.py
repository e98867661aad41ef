"""The history of the accounting rules: which version introduced each rule.

An event keeps its version until a manager raises it, because newer rules can change its balances. Other modules ask for
a rule by name, and never compare version numbers::

    if rules_of(config.rules).carries_over:
        ...

docs/spec/earlier-rules.md says what applies without each rule. A new rule needs a field here and a row there.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from functools import cache
from typing import Any, Final


def _since(version: int) -> Any:
    return field(metadata={"since": version})


@dataclass(frozen=True, slots=True)
class Rules:
    """The rules that an event uses, or that a device supports."""

    version: int

    excludes_uncorroborated: bool = _since(2)

    has_decisions: bool = _since(3)

    has_bank_payouts: bool = _since(4)
    has_traders: bool = _since(4)
    credits_missing_top_ups: bool = _since(4)
    links_history: bool = _since(4)
    accepts_vouched_branches: bool = _since(4)
    disputes_single_taps: bool = _since(4)
    keeps_refunded_cases_closed: bool = _since(4)
    serves_keyed_wristbands: bool = _since(4)

    has_adjustments: bool = _since(5)
    has_tickets: bool = _since(5)
    counts_till_sightings: bool = _since(5)
    reports_all_missing_taps: bool = _since(5)

    returns_deposits: bool = _since(6)
    carries_over: bool = _since(6)
    charges_all_debits: bool = _since(6)
    reissues_from_deducted_records: bool = _since(6)
    restores_aborted_debits: bool = _since(6)
    holds_cancelled_credit: bool = _since(6)
    corrects_payouts: bool = _since(6)
    counts_all_sightings: bool = _since(6)
    finds_stale_adjustments: bool = _since(6)
    corrects_drawers: bool = _since(6)
    omits_unused_drawers: bool = _since(6)
    drafts_unfinished_refunds: bool = _since(6)
    recognises_cashless_credits: bool = _since(6)
    closes_aborted_gaps: bool = _since(6)
    backdates_aborting_refunds: bool = _since(6)
    summarises_open_amounts: bool = _since(6)
    renews_caps_nightly: bool = _since(6)
    confirms_reopenings: bool = _since(6)
    has_bars: bool = _since(6)

    may_sell: bool = _since(7)
    has_allowances: bool = _since(7)
    declines_lost_wristbands: bool = _since(7)
    has_manager_refunds: bool = _since(7)
    caps_all_returns: bool = _since(7)
    splits_unfinished_voids: bool = _since(7)
    measures_gaps_by_branch: bool = _since(7)

    completes_top_ups: bool = _since(8)
    attributes_lost_taps: bool = _since(8)
    pays_repeated_sales: bool = _since(8)
    keeps_taps_beside_reissues: bool = _since(8)
    charges_cancelled_credits: bool = _since(8)
    charges_withdrawn_carry_over: bool = _since(8)
    restores_aborted_taps: bool = _since(8)
    keeps_torn_top_ups: bool = _since(8)
    has_sold_out_entries: bool = _since(8)
    chains_revocations: bool = _since(8)

    @property
    def is_initial(self) -> bool:
        """True for the first version, which is also assumed of a device that has reported none."""
        return self.version == INITIAL_VERSION

    @property
    def is_latest(self) -> bool:
        """True if this release knows no newer version."""
        return self.includes(LATEST_VERSION)

    def includes(self, version: int) -> bool:
        """Return True if these rules have all those of `version`. For checks that name the version to upgrade to."""
        return self.version >= version


INTRODUCED_IN: Final[Mapping[str, int]] = {rule.name: rule.metadata["since"] for rule in fields(Rules) if rule.metadata}
INITIAL_VERSION: Final = 1
LATEST_VERSION: Final = max(INTRODUCED_IN.values())


@cache
def rules_of(version: int) -> Rules:
    """Return the rules of a version. One from a later release has every rule that this release knows."""
    return Rules(version, **{name: version >= since for name, since in INTRODUCED_IN.items()})
