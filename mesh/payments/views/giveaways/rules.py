"""The table of ways to give value away, and the limits that apply to each cashier and night.

A register asks for a supervisor, and the night report warns, by the same sums. Deposit returns are the exception
(spec/check.md, "Deposit returns").
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum
from typing import Final, NamedTuple

from mesh.messages import _
from mesh.payments.entries.giveaway import Amounts, Giveaway, GiveawayReason
from mesh.payments.views.config.document import VenueConfig

_DEPOSIT_FACTOR: Final = 5
"""The default limit for deposits is this many giveaway limits, and one order may use the same fraction of it."""


class Limit(Enum):
    GIVEAWAYS = "giveaways"
    DEPOSITS = "deposits"
    """Taking cups back is ordinary work, so it must not use up the other limit."""


class Rule(NamedTuple):
    label: str
    limit: Limit | None = Limit.GIVEAWAYS
    is_routine: bool = False
    """True if the venue loses nothing when it is genuine. It stops counting once a supervisor has approved it."""


RULES: Final[Mapping[GiveawayReason, Rule]] = {
    GiveawayReason.UNSTATED: Rule(_("Credit without a reason")),
    GiveawayReason.OVERCHARGED: Rule(_("Credit (overcharged)")),
    GiveawayReason.UNDELIVERED: Rule(_("Credit (order not received)")),
    GiveawayReason.GOODWILL: Rule(_("Credit (goodwill)")),
    GiveawayReason.OTHER: Rule(_("Credit (other reason)")),
    GiveawayReason.STAFF: Rule(_("Staff discount")),
    GiveawayReason.GIFT: Rule(_("On the house")),
    GiveawayReason.ARTIST: Rule(_("Artists")),
    GiveawayReason.SPILLED: Rule(_("Spilled")),
    GiveawayReason.REFUND: Rule(_("Refund of a sale")),
    GiveawayReason.REIMBURSEMENT: Rule(_("Reimbursement")),
    GiveawayReason.DEPOSIT_RETURN: Rule(_("Deposit return"), Limit.DEPOSITS),
    GiveawayReason.TOP_UP_VOID: Rule(_("Top-up void"), is_routine=True),
    GiveawayReason.CASH_OUT: Rule(_("Cash out"), is_routine=True),
    GiveawayReason.BEFORE_FLOAT: Rule(_("Cash taken before the float")),
    GiveawayReason.REVERSAL: Rule("Reversed", None),  # It frees nothing, or a void would renew the limit.
}
assert RULES.keys() == set(GiveawayReason), "every reason needs a row in RULES"


def nightly_limits(config: VenueConfig) -> dict[Limit, int]:
    giveaways = config.per_tap_cap_minor if config.giveaway_limit_minor is None else config.giveaway_limit_minor
    deposits = _DEPOSIT_FACTOR * giveaways if config.deposit_limit_minor is None else config.deposit_limit_minor
    return {Limit.GIVEAWAYS: giveaways, Limit.DEPOSITS: deposits}


def order_deposit_limit_minor(config: VenueConfig) -> int:
    """Return the part of the nightly limit for deposits that one order may use."""
    return nightly_limits(config)[Limit.DEPOSITS] // _DEPOSIT_FACTOR


def counted_amounts(giveaways: Iterable[Giveaway], limit: Limit) -> Counter[GiveawayReason]:
    """Sum what counts towards a limit. Without a cashier, routine amounts are nobody's, and do not."""
    counted = Counter[GiveawayReason]()
    for giveaway in giveaways:
        for reason, minor in giveaway.amounts.items():
            rule = RULES[reason]
            if rule.limit is limit and not (rule.is_routine and (giveaway.supervisor or not giveaway.cashier)):
                counted[reason] += minor
    return counted


def exceeded_limits(
    amounts: Amounts, tonight: Sequence[Giveaway], bar_excess_minor: int, config: VenueConfig
) -> Iterator[Limit]:
    """Yield the limits that further `amounts` would exceed, for a cashier who has made these giveaways `tonight`.

    `bar_excess_minor` is the deposits that the bar has returned during the event, less those that it was paid.
    """
    for limit, limit_minor in nightly_limits(config).items():
        added_minor = sum(minor for reason, minor in amounts.items() if RULES[reason].limit is limit)
        counted_minor = added_minor + counted_amounts(tonight, limit).total()
        is_large_order = False
        if limit is Limit.DEPOSITS:
            counted_minor = min(counted_minor, bar_excess_minor + added_minor)
            is_large_order = min(added_minor, counted_minor) * _DEPOSIT_FACTOR > limit_minor
        if added_minor and (counted_minor > limit_minor or is_large_order):
            yield limit
