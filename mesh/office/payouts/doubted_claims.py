"""Claims that a lost or stolen register puts in doubt (spec/payout-runs.md, "Doubted claims").

Neither doubt changes a balance, and a claim that the organiser has chosen is paid.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from mesh.office.lost_till_money import Shortages, may_lack, possible_replacements
from mesh.office.payouts.claim_checks import MANY_CLAIMS, missing_since_ms
from mesh.office.payouts.selection import StoredClaim, destination
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.lost_devices import lost_devices
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.balance import direct_amounts
from mesh.payments.views.wristbands.payouts import paid_out_minor

OWNERS_DAYS: Final = 28
"""How long an owner has to contest a claim that the thief of a register may have made."""
_DAY_MS: Final = 86_400_000


def find_possible_thefts(holdings: Holdings, claims: Mapping[bytes, StoredClaim], now_ms: int) -> Iterator[bytes]:
    """Yield the wristbands whose claim a missing register's access codes may have made on the guest page.

    Waiting protects only the owners who claim. So an account that collects many balances waits for the organiser.
    """
    transfers = [stored.claim for stored in claims.values() if stored.from_page and stored.claim.payee is not None]
    if not transfers or (since_ms := missing_since_ms(holdings)) is None:
        return
    later = [claim for claim in transfers if claim.time_ms >= since_ms]
    counts = Counter(map(destination, later))
    for claim in later:
        if now_ms < claim.time_ms + OWNERS_DAYS * _DAY_MS or counts[destination(claim)] >= MANY_CLAIMS:
            yield claim.wristband


def find_possible_doubles(holdings: Holdings, claims: Mapping[bytes, StoredClaim]) -> Iterator[bytes]:
    """Yield the wristbands whose balance a lost till may have moved or received, so that it exists twice.

    Suppose that a lost till's first credit of a new wristband is 100.00, and that an old one still has 100.00:

    | The count lacks | Held back |
    |---|---|
    | most of it, and both are claimed for one account | the old one, or the new one if the old one was paid |
    | any of it, and the ledger had approved to replace the old one | the same |
    | more than the cap on copies | both, whatever the old one has if it is claimed for the same account |
    | anything else | neither: the venue bears it |

    Until the count is entered, all of it may be lacking. The new one is held back even if no old one fits.
    """
    views = holdings.views
    config = views.venue.document()
    if not claims or config is None or not (first_credits := list(possible_replacements(views))):
        return
    shortages = Shortages(holdings)
    accounts = {card: views.cards.account(card) for card in claims}
    movable_minor = {card: _movable_amounts(account) for card, account in accounts.items()}
    # A wristband that began with such a credit itself is a new one, as with two children who each got 20.00.
    newer = {credit.card for credit in first_credits}
    lost = {key_id(device.log_key) for device, _since in lost_devices(holdings)}
    approved = {approval.card for approval in views.approvals.released_unused(lost) if approval.is_reissue}
    for credit in first_credits:
        shortage_minor = shortages.beside(credit)
        unpaid_minor = credit.top_ups_minor if shortage_minor is None else min(shortage_minor, credit.top_ups_minor)
        new = holders_of(views.cards, credit.card)[-1]
        older = [card for card in claims if card not in {new, *newer}]
        equal = [card for card in older if credit.top_ups_minor in movable_minor[card]]
        account = destination(claims[new].claim) if new in claims else None
        same_account = [card for card in older if account and destination(claims[card].claim) == account]
        twin = next((card for card in equal if card in same_account), None)
        if 2 * unpaid_minor <= credit.top_ups_minor:
            twin = None
        if may_lack(unpaid_minor, credit.top_ups_minor):
            twin = next((card for card in equal if card in approved), twin)
        if twin is not None:
            yield twin if accounts[twin].balance_minor else new
        elif unpaid_minor > config.caps.copy_minor:
            yield from (*equal, *same_account, new)  # The lost till may have served the old one first.


def _movable_amounts(account: WristbandAccount) -> tuple[int, int]:
    """Return the balance before bank payouts, with and without what the office did: the till may not have heard."""
    final_minor = account.balance_minor + paid_out_minor(account.payouts)
    return final_minor, final_minor - sum(direct_amounts(account))
