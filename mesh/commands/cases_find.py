"""The input and the JSON document of `tapmesh cases find`."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, time
from pathlib import Path
from typing import Final

from mesh.commands.cases_json import Fields, history_document, search_document
from mesh.errors import LocalError
from mesh.shell.service.cases import open_cases
from mesh.shell.service.night import open_holdings
from mesh.views.night.cases import HeldCases
from mesh.views.reports.top_up_search import TopUpMatches, TopUpQuery, find_top_ups
from mesh.views.wristbands.cases import select_wristband

_MOMENT: Final = re.compile(r"(?:(?P<date>2\d{3}-\d\d-\d\d)[ T]+)?(?P<hour>\d\d?)[:.h](?P<rest>\d\d(?::\d\d)?)")


def parse_moment(text: str) -> datetime | time:
    """Parse a local time with an optional date, or raise `LocalError`."""
    if match := _MOMENT.fullmatch(text.strip()):
        clock = f"{match['hour']:0>2}:{match['rest']}"
        with suppress(ValueError):
            return datetime.fromisoformat(f"{match['date']} {clock}") if match["date"] else time.fromisoformat(clock)
    raise LocalError(f"--at {text!r} is not a time: write it like 21:14 or '2031-07-04 21:14'")


def find_by_number(directory: Path, number: str) -> Fields:
    with open_cases(directory) as source:
        history = history_document(source, select_wristband(source, number))
        return search_document(source, TopUpMatches((), has_more=False), history)


def find_by_top_up(directory: Path, query: TopUpQuery, amount: str | None, limit: int) -> Fields:
    """Search with `amount` in the venue's currency. Add the history if all matches belong to one wristband."""
    with open_holdings(directory) as holdings:
        source = HeldCases(holdings)
        if amount is not None:
            if (config := source.document()) is None:
                raise LocalError("cannot search by amount: this device has no venue configuration yet")
            query = replace(query, amount_minor=config.currency.parse(amount))
        matches = find_top_ups(holdings, query, limit)
        cards = {match.card for match in matches.best}
        history = history_document(source, *cards) if len(cards) == 1 and not matches.has_more else None
        return search_document(source, matches, history)
