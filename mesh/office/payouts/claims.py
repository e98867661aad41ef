"""What the office does with its store of claims: fetch, import, choose and reject them, and set the payer."""

import itertools
import secrets
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from mesh.office.manager import manager_holdings
from mesh.office.payouts.claim import SEED_BYTES, BadClaim, Claim, decode_claim, encode_claim, seal_claim
from mesh.office.payouts.claim_import import WristbandIndex, read_claims
from mesh.office.payouts.claim_store import ClaimStore, open_claim_store, payer_values
from mesh.office.payouts.commitments import Commitments
from mesh.office.payouts.contacts import Contact, find_contacts
from mesh.office.payouts.guest_page import CODES, GuestPageClient, GuestPageError, claim_key, page_errors
from mesh.office.payouts.late_claims import LateClaim, find_late_claims
from mesh.office.payouts.page_holds import encode_holds
from mesh.office.payouts.payee import is_bic_of
from mesh.office.payouts.payer import Payer, make_payer
from mesh.office.payouts.planning import event_config, plan_run
from mesh.office.payouts.runs import PayoutRefused, select_by_id, short_id
from mesh.office.payouts.selection import (
    ClaimStatus,
    Decision,
    StoredClaim,
    by_wristband,
    classify_claims,
    current_claims,
    destination,
)
from mesh.office.spreadsheets.grid import Note
from mesh.payments.formats.currency import Currency
from mesh.payments.remedies import ListClaims, SetGuestPage, advise
from mesh.payments.service.night import open_holdings
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.payouts import PayoutState
from mesh.payments.views.wristbands.replacements import current_replacements
from mesh.progress import track
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.system.clock import unix_ms
from mesh.values import replace

_Review = Callable[[Claim], None]


@dataclass(frozen=True, slots=True)
class Fetched:
    on_page: int
    new: int
    unreadable: Sequence[bytes]
    """The ids of the claims that are damaged or invalid. They are not stored."""
    withdrawn: int = 0
    """The number of stored claims that another copy of the office has rejected or erased."""
    codes_sent: int = 0
    has_foreign_codes: bool = False
    late: Sequence[LateClaim] = ()


@dataclass(frozen=True, slots=True)
class Imported:
    new: int
    known: int
    statuses: Counter[ClaimStatus]
    """Of all the list's claims. Empty in a preview."""
    already_paid: Sequence[bytes] = ()
    """The wristbands of the new claims whose balance has gone to another claim."""
    claims: Sequence[Claim] = ()
    """The list's new claims."""
    updated: int = 0
    """The known claims that get an email address, a BIC or other separators."""
    late: Sequence[LateClaim] = ()
    """Of the new claims."""


@dataclass(frozen=True, slots=True)
class Choice:
    chosen: Claim
    rejected: Sequence[Claim]
    late: Sequence[LateClaim]


@dataclass(frozen=True, slots=True)
class Claims:
    """The claims of an event directory. `page` is None if the event has no guest page, or it is not to be used."""

    store: ClaimStore
    commitments: Commitments
    page: GuestPageClient | None

    def fetch(self) -> Fetched:
        """Store the page's new claims, all or none. They also stay on the page, for a restored office.

        Claims that another copy of the office has taken off the page are rejected here too.
        """
        if self.page is None:
            return Fetched(0, 0, ())
        absent = self.store.expected_on_page()
        known, new, unreadable = self.store.ids(), list[tuple[Claim, bytes]](), list[bytes]()
        on_page = list(self.page.fetch_claims())
        for claim_id, sealed in track(on_page, "Checking claims"):
            absent.discard(claim_id)
            if claim_id in known:
                continue
            if claim := self._open_valid(claim_id, sealed):
                new.append((claim, sealed))
            else:
                unreadable.append(claim_id)
        self.store.withdraw(withdrawn := self.page.find_erased(sorted(absent)))
        self.store.add(new, from_page=True)
        fetched = Fetched(len(on_page), len(new), unreadable, len(withdrawn))
        if not self.store.count_printed_codes():
            return fetched
        if self.has_foreign_codes(self.page):
            return replace(fetched, has_foreign_codes=True)
        return replace(fetched, codes_sent=self.send_codes(self.page))

    def has_foreign_codes(self, page: GuestPageClient) -> bool:
        """Return True if another copy of the office has changed the page's codes. Only an import may replace those."""
        return page.list_version(CODES) not in {None, self.store.codes_version()}

    def send_codes(self, page: GuestPageClient) -> int:
        """Make the page's printed codes the same as those here. Return their number, or 0 if it had them."""
        before, codes = page.list_version(CODES), self.store.printed_codes()
        self.store.set_codes_version(version := page.send_list(CODES, codes))
        return 0 if version == before else len(codes)

    def update_page(self, holdings: Holdings, loaded: Sequence[StoredClaim] = ()) -> None:
        """Tell the page what is held back or decided, and withdraw what was rejected while it could not be reached.

        A caller that has just `loaded` all claims saves decrypting them again.
        """
        if self.page is not None:
            stored, on_page = loaded or self.store.load(), self.store.expected_on_page()
            rejected = (one for one in stored if one.decision is Decision.REJECTED and one.claim.id in on_page)
            self._withdraw_from_page(holdings.views, rejected)
            self.page.send_holds(encode_holds(plan_run(holdings, stored), stored))

    def _open_valid(self, claim_id: bytes, sealed: bytes) -> Claim | None:
        try:
            claim = self.store.key.open(sealed)
        except BadClaim:
            return None
        return claim if claim.id == claim_id else None

    def add(self, claims: Collection[Claim]) -> None:
        """Store imported claims."""
        key = self.store.key.public_key
        sealed = (
            (decode_claim(encode_claim(claim)), seal_claim(claim, key, secrets.token_bytes(SEED_BYTES)))
            for claim in track(claims, "Storing claims")
        )
        self.store.add(sealed, from_page=False)

    def import_list(self, views: DeviceViews, data: bytes, note: Note, review: Callable[[Imported], bool]) -> Imported:
        """Store the new claims of a CSV file or workbook, all or none, if `review` agrees. Raises `LocalError`."""
        wristbands, payouts = WristbandIndex(views.cards.known_cards()), views.cards.payouts
        stored = self.store.load()
        known = {one.claim.id: one.claim for one in stored}

        def was_accepted(claim: Claim) -> bool:
            return claim.id in known or any(one.body.claim == claim.id for one in payouts.of(claim.wristband))

        listed = read_claims(data, wristbands, self.commitments, unix_ms(), note=note, was_accepted=was_accepted)
        new = [claim for claim in listed if claim.id not in known]
        merged = (self._merge(views, known[claim.id], claim) for claim in listed if claim.id in known)
        updated = [claim for claim in merged if claim != known[claim.id]]
        paid = dict.fromkeys(claim.wristband for claim in new if _was_paid_for_another(views, claim))
        stored += map(StoredClaim, new)
        late = [one for one in find_late_claims(stored, views.cards) if one.claim.id not in known]
        preview = Imported(len(new), len(listed) - len(new), Counter(), list(paid), new, len(updated), late)
        if not review(preview):
            return preview
        self.add([*new, *updated])
        groups = by_wristband(stored)
        statuses = (classify_claims(groups[one.wristband], payouts.of(one.wristband))[one.id] for one in listed)
        return replace(preview, statuses=Counter(statuses))

    def _merge(self, views: DeviceViews, stored: Claim, listed: Claim) -> Claim:
        """Take what a row adds to its claim. A BIC or separators change only to those that a payout commits to."""
        payouts = (payout.body for payout in views.cards.payouts.of(stored.wristband))
        is_signed = any(self.commitments.payee(body.run, listed) == body.payee for body in payouts)
        takes_payee = _is_bare(stored) or (is_signed and not _is_bare(listed))
        return replace(stored, payee=listed.payee if takes_payee else stored.payee, email=listed.email or stored.email)

    @page_errors("The choice is recorded at the office")
    def choose(self, views: DeviceViews, name: str, review: Callable[[Choice], None] = lambda _: None) -> Choice:
        """Choose a claim, and reject the wristband's other claims.

        A claim with a replaced number is copied to the replacement, which has the money.
        """
        chosen, group = self._find(name)
        versions = [
            StoredClaim(one.claim, decision=Decision.CHOSEN) for one in group if one.claim.original == chosen.original
        ]
        status = classify_claims(versions, views.cards.payouts.of(chosen.wristband))[chosen.id]
        if status is not ClaimStatus.ACTIVE:
            cause = "its transfer was returned" if status is ClaimStatus.RETURNED else "the guest has corrected it"
            raise PayoutRefused(f"claim {short_id(chosen.id)} cannot be paid, because {cause}. Nothing was changed")
        rejected = [replace(one, decision=Decision.REJECTED) for one in group if one.claim.original != chosen.original]
        late = list(find_late_claims([*versions, *rejected], views.cards))
        review(choice := Choice(chosen, [one.claim for one in rejected], late))
        self.store.decide([*((one.claim.id, Decision.REJECTED) for one in rejected), (chosen.id, Decision.CHOSEN)])
        for replacement in current_replacements(views.cards, chosen.wristband):
            self._copy(views, chosen, replacement)
        self._withdraw_from_page(views, rejected)
        return choice

    def retry(self, views: DeviceViews, name: str, review: _Review = lambda _: None) -> Claim:
        """Let the next run pay a returned transfer to the same account."""
        claim, group = self._find(name)
        if claim.id not in _returned_claims(views, claim.wristband):
            raise PayoutRefused(f"no transfer for claim {short_id(claim.id)} was returned. Nothing was changed")
        if any(status is not ClaimStatus.RETURNED for _, status in current_claims(group, views.cards).values()):
            raise PayoutRefused("the wristband already has a newer claim. Nothing was changed")
        review(claim)
        self._copy(views, claim, claim.wristband)
        return claim

    def _copy(self, views: DeviceViews, claim: Claim, wristband: bytes) -> None:
        """Claim a wristband for the same account. The id is that of an import, so a restored office can repeat it."""
        returned = _returned_claims(views, wristband)
        ids = (self.commitments.imported_claim_id(wristband, claim.payee, attempt) for attempt in itertools.count(1))
        copy_id = next(claim_id for claim_id in ids if claim_id not in returned)
        if copy_id not in self.store.ids():
            # With the original's time, the copy does not replace a claim that the guest has made since.
            self.add([Claim(copy_id, wristband, claim.time_ms, claim.payee, email=claim.email)])
        self.store.decide([(copy_id, Decision.CHOSEN)])

    @page_errors("The claim is rejected at the office")
    def reject(self, views: DeviceViews, name: str, review: _Review = lambda _: None) -> Claim:
        """Reject a claim, the copies that choosing it made, and the wristband's other claims for the same account."""
        claim, group = self._find(name)
        review(claim)
        if any(stored.claim == claim and stored.decision is Decision.CHOSEN for stored in group):
            copies = self.store.load_of(current_replacements(views.cards, claim.wristband), {})
            group += [stored for stored in copies if stored.decision is Decision.CHOSEN]
        rejected = [one for one in group if destination(one.claim) == destination(claim)]
        self.store.decide((one.claim.id, Decision.REJECTED) for one in rejected)
        self._withdraw_from_page(views, rejected)
        return claim

    def _find(self, name: str) -> tuple[Claim, list[StoredClaim]]:
        """Return a claim, and all claims for its wristband. A wristband's only claim also goes by its number."""
        claims = self.store.load()
        numbered = [one for one in claims if wristband_number(one.claim.wristband) == name.strip().lower()]
        if len(numbered) == 1:
            return numbered[0].claim, numbered
        if numbered:
            ids = ", ".join(short_id(one.claim.id) for one in numbered)
            raise PayoutRefused(f"wristband {name} has several claims, so nothing was changed. Give one id: {ids}")
        hint = advise(ListClaims().phrase("'{}' lists the claims"), ". Nothing was changed")
        claim = select_by_id({one.claim.id: one.claim for one in claims}, name, "claim", hint)
        return claim, [one for one in claims if one.claim.wristband == claim.wristband]

    def _withdraw_from_page(self, views: DeviceViews, rejected: Iterable[StoredClaim]) -> None:
        """The page then offers its form again. Paid claims stay, because a restored office needs them to export.

        So do their corrections, with which the page would erase them.
        """
        claims = [one.claim for one in rejected if one.from_page]
        payouts = [payout for claim in claims for payout in views.cards.payouts.of(claim.wristband)]
        paid = self.store.originals_of({payout.body.claim for payout in payouts if payout.was_released})
        unpaid = [claim.id for claim in claims if claim.original not in paid]
        if self.page and unpaid:
            self.page.erase_claims(unpaid)
            self.store.withdraw(unpaid)


def _returned_claims(views: DeviceViews, wristband: bytes) -> set[bytes]:
    return {payout.body.claim for payout in views.cards.payouts.of(wristband) if payout.state is PayoutState.RETURNED}


def _is_bare(claim: Claim) -> bool:
    return claim.payee is not None and claim.payee == claim.payee.canonical()


def _was_paid_for_another(views: DeviceViews, claim: Claim) -> bool:
    payouts = views.cards.payouts.of(claim.wristband)
    paid = {payout.body.claim for payout in payouts if payout.state is PayoutState.RELEASED}
    return bool(paid) and claim.id not in paid and views.cards.account(claim.wristband).balance_minor <= 0


@contextmanager
def open_claims(venue: Path, page_address: str | None = None, *, use_page: bool = False) -> Iterator[Claims]:
    """Open an event's claims. `page_address` overrides the guest page's address in the venue configuration."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    if use_page and page_address is None:
        with manager_holdings(venue) as holdings:
            page_address = event_config(holdings.views).guest_page
        del holdings  # The caller loads the views again.
    page = GuestPageClient(authority, page_address) if use_page and page_address else None
    with open_claim_store(venue, claim_key(authority)) as store:
        yield Claims(store, Commitments(authority.key.private_bytes_raw()), page)


@contextmanager
def open_with_views(venue: Path, page: str | None = None, *, use_page: bool) -> Iterator[tuple[Claims, DeviceViews]]:
    """Afterwards, update the guest page. If it cannot be reached, the next fetch does so."""
    with open_claims(venue, page, use_page=use_page) as claims, open_holdings(venue / MANAGER_DIRECTORY) as holdings:
        yield claims, holdings.views
        with suppress(GuestPageError):
            claims.update_page(holdings)


def update_payer(venue: Path, typed: Mapping[str, str]) -> Payer | None:
    """Change these fields of the account to pay from, if any, and return it. Raises `LocalError`."""
    with open_claims(venue) as claims:
        current = next(iter(claims.store.payers()), None)
        if not typed:
            return current
        payer = make_payer((payer_values(current) if current else {}) | dict(typed))
        if payer.bic and not is_bic_of(payer.bic, payer.iban):
            raise PayoutRefused(f"the BIC {payer.bic} is of another country than the IBAN. Nothing was changed")
        if payer != current:
            claims.store.set_payer(payer)
        return payer


def list_contacts(venue: Path) -> tuple[list[Contact], Currency]:
    with open_claims(venue) as claims, open_holdings(venue / MANAGER_DIRECTORY) as holdings:
        return list(find_contacts(holdings, claims.store.load())), event_config(holdings.views).currency


def fetch_claims(venue: Path, page_address: str | None = None) -> Fetched:
    with open_claims(venue, page_address, use_page=True) as claims, manager_holdings(venue) as holdings:
        if claims.page is None:
            raise PayoutRefused("the event has no guest page. Set one", SetGuestPage().phrase(" with '{} URL'", ""))
        fetched, stored = claims.fetch(), claims.store.load()
        with suppress(GuestPageError):  # The next fetch updates it.
            claims.update_page(holdings, stored)
        return replace(fetched, late=list(find_late_claims(stored, holdings.views.cards)))
