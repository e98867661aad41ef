"""Erase claims, which have the guests' personal data, at the office and on the guest page (spec/claims.md, "Erasure").

No amount changes. But only its claim says that a guest is waiting for a balance: once that is erased, the closing no
longer asks to pay it, and the balance can expire. So an erasure always names the unpaid claims that it covers.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.office.backup_remains import remove_remains
from mesh.office.closing.open_items import Risk, find_open_items
from mesh.office.manager import manager_holdings
from mesh.office.payouts.claims import open_claims
from mesh.office.payouts.guest_page import GuestPageError, page_errors
from mesh.office.payouts.planning import event_config
from mesh.office.payouts.runs import PayoutRefused, short_id
from mesh.office.payouts.selection import StoredClaim, by_wristband, current_claims
from mesh.office.payouts.unpaid import find_undecided, find_unpaid
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.formats.currency import Currency
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.number import find_wristband, wristband_number
from mesh.payments.views.wristbands.payouts import PayoutState
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.untrusted_reissues import untrusted_partners
from mesh.values import replace

_BACKUP_NAMES: Final = ("*.age", "*.tar", "*.tar.gz", "*.tgz")
_NO_LOSS_TO_GUEST: Final = frozenset(
    {Risk.REPLACEMENTS, Risk.ALLOWANCES, Risk.TICKETS, Risk.UNVERIFIED, Risk.GUESSED, Risk.REFUNDS, Risk.RESERVATIONS}
)
"""These can cost only the venue or a trader. A reservation matters only if it counts as paid out."""


@dataclass(frozen=True, slots=True)
class ErasureRequest:
    """By default, every claim is erased."""

    numbers: Collection[str] = ()
    """Only the claims of these wristbands."""
    paid_before_ms: int | None = None
    """Only those of the wristbands whose last payout was released before this time."""
    keep_unpaid: bool = False


@dataclass(frozen=True, slots=True)
class Erasure:
    currency: Currency
    claims: Sequence[bytes]
    """The ids of those to erase."""
    unpaid: Mapping[bytes, int]
    """What may still be owed for the claims to erase, by wristband."""
    kept: Mapping[bytes, int]
    """The same for those that stay only because they are unpaid."""
    last_export_ms: int | None
    """When the newest transfer for the claims to erase was exported."""
    has_page: bool
    backups: Sequence[Path] = ()
    """Those that somebody has put into the event's directory. They may be the only ones, so they stay."""


@page_errors("Nothing was erased at the office")
def erase_claims(
    venue: Path, request: ErasureRequest, review: Callable[[Erasure], bool], page: str | None = None, *, use_page: bool
) -> Erasure:
    """Fetch new claims, and erase those requested if `review` agrees. Raises `LocalError`."""
    with open_claims(venue, page, use_page=use_page) as claims, manager_holdings(venue) as holdings:
        unreadable = claims.fetch().unreadable
        erasure = _plan_erasure(holdings, claims.store.load(), unreadable, request, has_page=claims.page is not None)
        erasure = replace(erasure, backups=sorted(path for name in _BACKUP_NAMES for path in venue.rglob(name)))
        if review(erasure):
            if claims.page is not None:
                claims.page.erase_claims(erasure.claims)  # First, or the next fetch would bring them back.
            claims.store.erase(erasure.claims)
            _remove_hidden_copies(venue)
            with suppress(GuestPageError):  # The next fetch updates it.
                claims.update_page(holdings)
    return erasure


def _remove_hidden_copies(venue: Path) -> None:
    """Remove what a killed backup or export has left."""
    remove_remains(venue)
    for path in venue.rglob(".payouts-*.partial"):
        path.unlink(missing_ok=True)


def _plan_erasure(
    holdings: Holdings,
    stored: Sequence[StoredClaim],
    unreadable: Sequence[bytes],
    request: ErasureRequest,
    *,
    has_page: bool,
) -> Erasure:
    views = holdings.views
    groups = by_wristband(stored)
    wristbands = _select_wristbands(views, groups, request)
    all_unpaid = Counter(find_unpaid(holdings, stored))
    all_unpaid.update(find_undecided(holdings, stored))
    all_unpaid.update(dict.fromkeys(_find_at_risk(holdings, stored), 0))
    unpaid = {wristband: all_unpaid[wristband] for wristband in wristbands if wristband in all_unpaid}
    kept: dict[bytes, int] = {}
    if request.keep_unpaid:
        kept, unpaid = unpaid, {}
        wristbands = [wristband for wristband in wristbands if wristband not in kept]

    exported_ms = []
    for payout in (payout for wristband in wristbands for payout in views.cards.payouts.of(wristband)):
        if payout.state is PayoutState.PENDING:
            raise PayoutRefused(
                f"run {short_id(payout.body.run)} still needs the claim for wristband "
                f"{wristband_number(payout.body.card)}. Export or cancel the run first. Nothing was erased"
            )
        if payout.state is PayoutState.RELEASED and payout.body.method is not PayoutMethod.DONATION:
            exported_ms.append(views.cards.payouts.released_ms(payout))

    ids = {entry.claim.id for wristband in wristbands for entry in groups.get(wristband, ())}
    if not request.numbers and request.paid_before_ms is None:
        ids.update(unreadable)
    currency = event_config(views).currency
    return Erasure(currency, sorted(ids), unpaid, kept, max(exported_ms, default=None), has_page)


def _find_at_risk(holdings: Holdings, stored: Sequence[StoredClaim]) -> Iterator[bytes]:
    """Yield the claimed wristbands whose guests are owed more if a decision turns out to be wrong."""
    cards = holdings.views.cards
    numbers = {item.wristband for item in find_open_items(holdings, ()) if item.risk not in _NO_LOSS_TO_GUEST}
    for wristband in current_claims(stored, cards):
        related = {*with_predecessors(cards, wristband), *untrusted_partners(cards, wristband)}
        if not numbers.isdisjoint(map(wristband_number, related)):
            yield wristband


def _select_wristbands(views: DeviceViews, claimed: Collection[bytes], request: ErasureRequest) -> list[bytes]:
    wristbands = list(claimed)
    if request.numbers:
        known = {*claimed, *views.cards.known_cards()}
        wristbands = [find_wristband(number, known) for number in request.numbers]
    if request.paid_before_ms is None:
        return wristbands
    return [wristband for wristband in wristbands if _was_paid_before(views, wristband, request.paid_before_ms)]


def _was_paid_before(views: DeviceViews, card: bytes, time_ms: int) -> bool:
    payouts = [payout for payout in views.cards.payouts.of(card) if payout.state is not PayoutState.CANCELLED]
    if not payouts or payouts[-1].state is not PayoutState.RELEASED:
        return False
    return views.cards.payouts.released_ms(payouts[-1]) < time_ms
