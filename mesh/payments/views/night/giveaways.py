"""The night report's totals of what cashiers gave away, and its warnings of large amounts."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final

from mesh.core.kinds import Lane
from mesh.core.log_flags import LogFlag, has_flag
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.giveaway import Giveaway
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.giveaways.rules import RULES, Limit, counted_amounts, nightly_limits
from mesh.payments.views.giveaways.view import GiveawayTotal, total_giveaways
from mesh.payments.views.lists.staff import cashier_label, cashier_names
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.report import Problem, Severity

_REMEDY: Final = "Ask whether this was intended."


def giveaways_section(holdings: Holdings, night: Night | None) -> tuple[tuple[GiveawayTotal, ...], list[Problem]]:
    """Return the totals and warnings of one night, or only the totals of the whole event."""
    names, config = cashier_names(holdings.views.staff.known()), holdings.views.venue.document()
    totals, problems = list[GiveawayTotal](), list[Problem]()
    for cashier, group in groupby(_select(holdings, night), lambda pair: pair[1].cashier):
        giveaways = list(group)
        totals += total_giveaways(giveaways, names)
        accountable = defaultdict[str, list[tuple[str, Giveaway]]](list)
        for register, giveaway in giveaways:
            accountable[cashier_label(names, cashier) or register].append((register, giveaway))
        if night is not None and config is not None:
            problems += (one for subject, own in accountable.items() for one in _warn(subject, own, names, config))
    return tuple(totals), problems


def unrecorded_registers(holdings: Holdings, night: Night | None) -> list[str]:
    """Return the names of the registers that sold with a release which neither limits nor records giveaways."""
    spans = _spans(holdings, night)
    older = {
        genesis.certificate.name
        for log_id, genesis in holdings.geneses.items()
        if genesis.lane is Lane.MONEY and not has_flag(genesis, LogFlag.RECORDS_GIVEAWAYS)
        if holdings.views.closes.has_sales(log_id) and spans.get(log_id)
    }
    return sorted(older)


def _spans(holdings: Holdings, night: Night | None) -> Mapping[bytes, range]:
    spans = dict.fromkeys(holdings.geneses, range(ENTRY_SEQ_MAX)) if night is None else night.spans
    return {log_id: span for log_id, span in spans.items() if log_id in holdings.geneses}


def _select(holdings: Holdings, night: Night | None) -> Iterator[tuple[str, Giveaway]]:
    spans = _spans(holdings, night)
    for log_id, seq, giveaway in holdings.views.giveaways.select(lambda cashier, stated, log_id: log_id in spans):
        if seq in spans[log_id]:
            yield holdings.geneses[log_id].certificate.name, giveaway


def _warn(
    subject: str, giveaways: Sequence[tuple[str, Giveaway]], names: Mapping[int, str], config: VenueConfig
) -> Iterator[Problem]:
    """A limit of zero has everything approved, which does not make everything large."""
    money = config.currency.format
    for limit, limit_minor in nightly_limits(config).items():
        if limit is Limit.DEPOSITS and rules_of(config.rules).caps_all_returns:
            continue  # Guests return cups anywhere, so only the sums of a device or of the event prove anything.
        amounts = counted_amounts((one for _, one in giveaways), limit)
        if amounts.total() <= (limit_minor or config.per_tap_cap_minor):
            continue
        counted = [(register, one) for register, one in giveaways if counted_amounts([one], limit)]
        places = ", ".join(sorted({register for register, _ in counted} - {subject}))
        approved = [one for _, one in counted if one.supervisor]
        supervisors = " and ".join(sorted({cashier_label(names, one.supervisor) for one in approved}))
        reasons = "; ".join(f"{RULES[reason].label} {money(minor)}" for reason, minor in amounts.most_common())
        text = f"{subject} is over the limit with {money(amounts.total())}{places and f' at {places}'}: {reasons}."
        text += supervisors and f" {supervisors} approved {money(counted_amounts(approved, limit).total())}."
        yield Problem("large_giveaways", Severity.WARNING, subject, text, _REMEDY, amounts.total(), limit.value)
