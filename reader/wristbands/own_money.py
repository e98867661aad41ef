"""How much of a presented record is crew allowance, when some of the wristband's taps may be missing here."""

from mesh.payments.entries.wristband_record import WristbandRecord
from mesh.payments.views.wristbands.allowance import crew_allowance_minor
from mesh.payments.views.wristbands.carry import has_gap
from mesh.payments.views.wristbands.gap_search import HistoryGap
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.view import WristbandsView
from reader.wristbands.unlogged_records import balance_at_reader


def likely_allowance_minor(cards: WristbandsView, record: WristbandRecord) -> int:
    """Take missing debits for goods, and missing credits for top-ups, so that a bar declines no honest guest."""
    known_minor = crew_allowance_minor(cards, record.card)
    if not known_minor:
        return 0
    spent_minor = sum(gap.amounts.spent_minor or max(0, -gap.change_minor) for gap in _open_gaps(cards, record))
    return max(0, known_minor - spent_minor)


def possible_allowance_minor(cards: WristbandsView, record: WristbandRecord) -> int:
    """Take every missing credit for an allowance, and no missing debit for goods. The rest is proven own money."""
    unproven_minor = sum(map(_most_credited_minor, _open_gaps(cards, record)))
    for old in set(with_predecessors(cards, record.card)) - {record.card}:
        account = cards.own_account(old)
        if has_gap(cards, old, account):
            unproven_minor += sum(reissue.amount_minor for reissue in outgoing_reissues(account))
    return crew_allowance_minor(cards, record.card) + unproven_minor


def _open_gaps(cards: WristbandsView, record: WristbandRecord) -> list[HistoryGap]:
    gaps = balance_at_reader(cards, record).gaps
    return [gap for gap in gaps if not (gap.is_filled or gap.is_cancelled or gap.is_disputed)]


def _most_credited_minor(gap: HistoryGap) -> int:
    if gap.writes == 1:
        return max(0, gap.change_minor)
    return gap.record.balance if gap.amounts.credited_minor is None else gap.amounts.credited_minor
