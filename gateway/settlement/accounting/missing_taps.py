"""Sums the taps that only wristband records show (`mesh.views.wristbands.gap_search`) and no adjustment has posted."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from gateway.settlement.accounting.case_source import LedgerCases
from gateway.settlement.accounting.results import MissingTaps
from gateway.settlement.accounting.rows import LedgerRows
from mesh.entries.transaction import BLANK
from mesh.limits import ENTRY_SEQ_MAX
from mesh.views.wristbands.gap_search import find_gaps
from mesh.views.wristbands.gaps import Gap

_NO_OPERATION: Final = -1
"""The operation of no transaction, so that none is ignored."""


def find_missing_taps(rows: LedgerRows, cases: LedgerCases, sighted: Iterable[bytes]) -> list[MissingTaps]:
    """Summarise the open gaps of all wristbands by writing device. An unknown device has an empty name."""
    gaps: defaultdict[str, list[Gap]] = defaultdict(list)
    wristbands, authors = {*rows.unexplained_cards(BLANK, _NO_OPERATION, ENTRY_SEQ_MAX), *sighted}, cases.authors()
    for wristband in rows.prefetch_taps(sorted(wristbands)):
        source = cases.wristband_source(authors)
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
