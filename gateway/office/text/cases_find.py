"""The JSON document of `tapmesh cases find`."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from gateway.office.text.cases_json import Fields, history_document, search_document
from mesh.errors import LocalError
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.service.cases import open_cases
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.reports.top_up_search import TopUpIndex, TopUpMatches, TopUpQuery, find_top_ups
from mesh.payments.views.wristbands.cases import select_wristband


def find_by_number(directory: Path, number: str) -> Fields:
    with open_cases(directory) as source:
        history = history_document(source, select_wristband(source, number))
        return search_document(source, TopUpMatches((), has_more=False), history)


def find_by_top_up(directory: Path, query: TopUpQuery, amount: str | None, limit: int) -> Fields:
    with open_holdings(directory) as holdings:
        return search_top_ups(holdings, query, amount, limit)


def search_top_ups(
    holdings: Holdings, query: TopUpQuery, amount: str | None, limit: int, index: TopUpIndex | None = None
) -> Fields:
    """Search with `amount` in the venue's currency. Add the history if all matches belong to one wristband."""
    source = HeldCases(holdings)
    if amount is not None:
        if (config := source.document()) is None:
            raise LocalError("cannot search by amount: this device has no venue configuration yet")
        query = replace(query, amount_minor=parse_typed_amount(config.currency, amount))
    matches = find_top_ups(holdings, query, limit, index)
    cards = {match.card for match in matches.best}
    history = history_document(source, *cards) if len(cards) == 1 and not matches.has_more else None
    return search_document(source, matches, history)
