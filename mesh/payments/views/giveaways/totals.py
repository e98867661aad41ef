"""Giveaways by cashier and reason, as the reports and the office show them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from mesh.payments.entries.giveaway import Giveaway, GiveawayReason
from mesh.payments.views.giveaways.rules import RULES
from mesh.payments.views.lists.staff import cashier_label


@dataclass(frozen=True, slots=True)
class GiveawayTotal:
    cashier: str
    """Empty if nobody was signed in."""
    reason: str
    """The name of a `GiveawayReason`, in lower case."""
    count: int
    amount_minor: int
    """Negative for a reversal."""
    approved_minor: int
    supervisors: tuple[str, ...]
    registers: tuple[str, ...]

    @property
    def label(self) -> str:
        return RULES[GiveawayReason[self.reason.upper()]].label


def total_giveaways(giveaways: Iterable[tuple[str, Giveaway]], names: Mapping[int, str]) -> tuple[GiveawayTotal, ...]:
    """Sum giveaways, each given after its register's name. `names` has the cashiers by number."""
    groups = defaultdict[tuple[int, GiveawayReason], list[tuple[int, int, str]]](list)
    for register, giveaway in giveaways:
        for reason, minor in giveaway.amounts.items():
            signed_minor = -minor if reason is GiveawayReason.REVERSAL else minor
            groups[giveaway.cashier, reason].append((signed_minor, giveaway.supervisor, register))
    return tuple(
        GiveawayTotal(
            cashier_label(names, cashier),
            reason.name.lower(),
            len(group),
            sum(minor for minor, _, _ in group),
            sum(minor for minor, supervisor, _ in group if supervisor),
            tuple(sorted({cashier_label(names, supervisor) for _, supervisor, _ in group if supervisor})),
            tuple(sorted({register for _, _, register in group})),
        )
        for (cashier, reason), group in sorted(groups.items())
    )
