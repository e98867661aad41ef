"""The JSON documents of `tapmesh cases find` and `history`."""

from collections.abc import Container
from contextlib import suppress
from pathlib import Path

from gateway.office.text.cases_json import Fields, history_document, search_document
from gateway.office.text.guest_statement import payout_fields, related_wristbands
from mesh.core.kinds import Role
from mesh.errors import LocalError, TapmeshError
from mesh.office.location import is_venue
from mesh.office.payouts.claim_store import CLAIMS_FILE
from mesh.office.payouts.claims import open_claims
from mesh.office.payouts.selection import StoredClaim
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.service.cases import open_cases
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.reports.top_up_search import TopUpIndex, TopUpMatches, TopUpQuery, find_top_ups
from mesh.payments.views.wristbands.cases import CaseSource, select_wristband
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.values import replace


def read_history(directory: Path, number: str) -> Fields:
    with open_cases(directory) as source:
        return _with_payout(history_document(source, select_wristband(source, number)), source, directory)


def find_by_number(directory: Path, number: str) -> Fields:
    with open_cases(directory) as source:
        history = _with_payout(history_document(source, select_wristband(source, number)), source, directory)
        return search_document(source, TopUpMatches((), has_more=False), history)


def find_by_top_up(directory: Path, query: TopUpQuery, amount: str | None, limit: int) -> Fields:
    with open_holdings(directory) as holdings:
        document = search_top_ups(holdings, query, amount, limit)
        if document["history"] is not None:
            document["history"] = _with_payout(document["history"], HeldCases(holdings), directory)
        return document


def _with_payout(history: Fields, source: CaseSource, directory: Path) -> Fields:
    """Add what a payout run would do. A ledger lacks the views that holds depend on."""
    if not isinstance(source, HeldCases) or Role.SETTLEMENT in source.holdings.certificate.roles:
        return history | {"payout": None}
    card = bytes.fromhex(history["card"])
    venue = directory.resolve().parent
    is_office = directory.resolve().name == MANAGER_DIRECTORY and is_venue(venue)
    claims = read_claims(venue, related_wristbands(source.holdings, card), {}) if is_office else None
    return history | {"payout": payout_fields(source.holdings, card, claims)}


def read_claims(venue: Path, wristbands: Container[bytes], index: dict[bytes, bytes]) -> list[StoredClaim] | None:
    """Return None if the claims cannot be read. `index` is the caller's cache of each claim's wristband."""
    if not (venue / CLAIMS_FILE).exists():
        return []  # Opening the store would create it.
    with suppress(TapmeshError), open_claims(venue) as claims:
        return claims.store.load_of(wristbands, index)
    return None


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
