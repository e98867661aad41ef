"""Sums the taps that only wristband records show (`views.wristbands.gap_search`) and no adjustment has posted."""

from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import Final

from gateway.settlement.accounting.results import MissingTaps
from gateway.settlement.accounting.rows import LedgerRows
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.transaction import BLANK
from mesh.payments.views.wristbands.gap_search import find_gaps
from mesh.payments.views.wristbands.gaps import Gap
from mesh.payments.views.wristbands.witnesses import WristbandSource

_NO_OPERATION: Final = -1
"""The operation of no transaction, so that none is ignored."""


def gap_candidates(rows: LedgerRows, sighted: Iterable[bytes]) -> list[bytes]:
    return sorted({*rows.unexplained_cards(BLANK, _NO_OPERATION, ENTRY_SEQ_MAX), *sighted})


def find_missing_taps(wristbands: Iterable[bytes], open_source: Callable[[], WristbandSource]) -> list[MissingTaps]:
    """Summarise the open gaps of these wristbands by writing device. An unknown device has an empty name."""
    gaps: defaultdict[str, list[Gap]] = defaultdict(list)
    for wristband in wristbands:
        source = open_source()
        for gap in find_gaps(source.cards, wristband, source.witnesses(wristband)):
            if not (gap.is_cancelled or gap.is_untrusted):
                gaps[" or ".join(sorted({writer.name for writer in gap.witness.writers}))].append(gap.amounts)
    return [
        MissingTaps(
            name,
            sum(gap.writes for gap in device_gaps),
            sum(gap.spent_minor or 0 for gap in device_gaps),
            sum(gap.credited_minor or 0 for gap in device_gaps),
            sum(gap.writes for gap in device_gaps if gap.spent_minor is None),
        )
        for name, device_gaps in sorted(gaps.items())
    ]
