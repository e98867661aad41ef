"""The release of a payout run, and the bank files that it stands for (spec/payout-runs.md, "Export")."""

import hashlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import date
from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.errors import PeerError
from mesh.office.payouts.bank_files import Transfer, encode_pain001, encode_transfers_csv
from mesh.office.payouts.claim import without_corrected
from mesh.office.payouts.commitments import Commitments
from mesh.office.payouts.first_terms import as_released
from mesh.office.payouts.holds import ClaimHold, HeldBack, Reason, awaits_owner, payee_holds
from mesh.office.payouts.late_claims import LateClaim, find_late_claims
from mesh.office.payouts.payee import Payee
from mesh.office.payouts.payer import Payer, require_complete
from mesh.office.payouts.planning import event_config
from mesh.office.payouts.runs import FILE_METHODS, SAMPLE, PayoutRefused, Run, short_id
from mesh.office.payouts.selection import ClaimStatus, Decision, StoredClaim, by_wristband, classify_claims
from mesh.payments.entries.bank_payout import (
    TERMS_BYTES_MAX,
    BankPayout,
    PayoutMethod,
    PayoutRef,
    PayoutRelease,
    split_release,
)
from mesh.payments.remedies import FetchClaims, SetPayer, option
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.payable import release_holds, released_rivals
from mesh.payments.views.plain_balances import PlainBalances
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout
from mesh.progress import show_step, track
from mesh.values import replace

_TERMS_VERSION: Final = 2
_DAYS_AHEAD_USUAL: Final = 15
"""German banks need not accept a file any earlier (DK, Anlage 3)."""
_DAYS_AHEAD_MAX: Final = 366
_NO_FILE: Final = "No file was written"


@dataclass(frozen=True, slots=True)
class ExportOptions:
    """What the organiser adds to a run. A released run keeps the date and the CSV format of its first export."""

    today: date
    payers: Sequence[Payer] = ()
    """A new release with SEPA transfers takes the first. A released run takes the one that it had."""
    execution_date: date | None = None
    decimal_comma: bool = False
    earlier_runs: str | None = None
    """Required after a restore: see :mod:`mesh.office.payouts.earlier_runs`."""

    def date_warning(self) -> str:
        """Return why the organiser should confirm the execution date, or an empty string."""
        days = ((self.execution_date or self.today) - self.today).days
        if not _DAYS_AHEAD_USUAL < days <= _DAYS_AHEAD_MAX:
            return ""
        return (
            f"The execution date {self.execution_date} is {days} days away. Many banks reject a file that is "
            f"submitted more than {_DAYS_AHEAD_USUAL} days early, and the date cannot be changed after the export."
        )


@dataclass(frozen=True, slots=True)
class Terms:
    """The `terms` of a release."""

    execution_date: date
    decimal_comma: bool
    event_name: str
    payer: bytes
    """A commitment, or empty if the run has no SEPA transfers."""
    version: int = _TERMS_VERSION

    def encode(self) -> bytes:
        day = self.execution_date.isoformat()
        return encode([self.version, day, self.decimal_comma, self.event_name, self.payer])

    @classmethod
    def decode(cls, data: bytes) -> Terms:
        with suppress(PeerError, ValueError):
            match decode_array(data, bytes_max=TERMS_BYTES_MAX):
                case [1 | 2 as version, str(day), bool(decimal_comma), str(event_name), bytes(payer)]:
                    return cls(date.fromisoformat(day), decimal_comma, event_name, payer, version)
                case _:
                    pass
        raise PayoutRefused(f"the run was released by a newer version: upgrade tapmesh. {_NO_FILE}")


@dataclass(frozen=True, slots=True)
class BankFiles:
    """Each file is empty if the run has no such transfers, or if that file was cancelled."""

    payouts: Sequence[SignedPayout]
    """Including donations, which are in neither file."""
    execution_date: date
    xml: bytes
    csv: bytes

    @property
    def digest(self) -> bytes:
        return hashlib.sha256(self.xml + self.csv).digest()


class Exporter:
    """Turns runs into files. The amounts come from the signed payouts, and the payees from the claims."""

    def __init__(self, claims: Sequence[StoredClaim], commitments: Commitments, options: ExportOptions) -> None:
        self._claims = {stored.claim.id: stored for stored in claims}
        self._by_wristband = by_wristband(claims)
        self._commitments = commitments
        self._options = options

    def review(self, holdings: Holdings, run: Run) -> tuple[list[SignedPayout], dict[SignedPayout, HeldBack]]:
        """Split the pending payouts into those to release and those to cancel, given what has arrived since."""
        read_entry, plain = entry_reader(holdings), PlainBalances(holdings.views)
        payable: list[SignedPayout] = []
        left_out: dict[SignedPayout, HeldBack] = {}
        for payout in track(run.in_state(PayoutState.PENDING), "Checking payouts"):
            account_holds = () if plain.covers(payout) else release_holds(holdings.views, payout, read_entry)
            reasons: tuple[Reason, ...] = (*account_holds, *self._claim_holds(holdings.views, payout))
            if reasons:
                left_out[payout] = HeldBack(payout.body.card, payout.body.amount_minor, reasons)
            else:
                payable.append(payout)
        return payable, left_out

    def late_claims(self, views: DeviceViews, run: Run) -> list[LateClaim]:
        claims = (stored for payout in run.payouts for stored in self._by_wristband.get(payout.body.card, ()))
        return [late for late in find_late_claims(claims, views.cards) if late.payout.body.run == run.id]

    def _claim_holds(self, views: DeviceViews, payout: SignedPayout) -> Iterator[ClaimHold]:
        if self._has_claim_ended(views, payout):
            yield ClaimHold.WITHDRAWN
        if self._has_competing_claims(views, payout.body.card):
            yield ClaimHold.COMPETING
        if stored := self._claims.get(payout.body.claim):
            yield from payee_holds(stored.claim)
            if awaits_owner(views, stored):
                yield ClaimHold.LOST_WRISTBAND

    def _has_competing_claims(self, views: DeviceViews, card: bytes) -> bool:
        claims = self._by_wristband.get(card, ())
        if len(claims) < 2:
            return False
        return ClaimStatus.COMPETING in classify_claims(claims, views.cards.payouts.of(card)).values()

    def _has_claim_ended(self, views: DeviceViews, pending: SignedPayout) -> bool:
        """Return True if a transfer for the claim came back, or if the claim was rejected or corrected."""
        card, claim_id = pending.body.card, pending.body.claim
        its_payouts = (payout for payout in views.cards.payouts.others(pending) if payout.body.claim == claim_id)
        if any(payout.state is PayoutState.RETURNED for payout in its_payouts):
            return True
        claims = [stored.claim for stored in self._by_wristband.get(card, ())]
        stored = self._claims.get(claim_id)
        if stored is None:
            return any(claim.corrects == claim_id for claim in claims)
        return stored.decision is Decision.REJECTED or stored.claim not in without_corrected(claims)

    def draft_release(self, views: DeviceViews, run: Run, payouts: Sequence[SignedPayout]) -> list[PayoutRelease]:
        """Return the bodies that release these payouts. Two offices with the same options draft the same bodies."""
        options = self._options
        day = options.execution_date or options.today
        if day < options.today:
            raise PayoutRefused(f"the execution date {day} is in the past. Nothing was released")
        if (day - options.today).days > _DAYS_AHEAD_MAX:
            raise PayoutRefused(f"no bank accepts the execution date {day}, over a year away. Nothing was released")
        terms = Terms(day, options.decimal_comma, event_config(views).name, b"")
        payer = next(iter(self._payers(payouts)), None)
        if payer is not None:
            sepa_transfers = self._transfers(terms, payouts)[PayoutMethod.TRANSFER]
            require_complete(payer, [transfer.payee for transfer in sepa_transfers])
            terms = replace(terms, payer=self._commitments.payer(run.id, payer))
        return _draft(run, terms, self._render(views, run.id, run.signed_ms, terms, payer, payouts))

    def draft_missing_parts(self, views: DeviceViews, run: Run) -> list[PayoutRelease]:
        """Return the bodies that complete an interrupted release, if the run still has exactly its payouts."""
        signed_parts = {release.body for release in run.releases}
        first_part = run.releases[0].body
        payouts = run.in_state(PayoutState.PENDING, PayoutState.RELEASED)
        is_complete = sum(len(part.payouts) for part in signed_parts) >= first_part.count
        if is_complete or len(payouts) != first_part.count:
            return []
        files = self._render_again(views, run, payouts)
        if files is None:
            return []
        all_parts = _draft(run, Terms.decode(first_part.terms), files)
        if not signed_parts.issubset(all_parts):
            return []
        return [part for part in all_parts if part not in signed_parts]

    @show_step("Preparing transfers")
    def files(self, views: DeviceViews, run: Run) -> BankFiles:
        """Return exactly the files that were released and not cancelled, or raise :class:`PayoutRefused`."""
        listed = _released_payouts(run)
        cancelled = {suffix: method for suffix, method in FILE_METHODS.items() if run.is_file_cancelled(suffix)}
        payouts = [payout for payout in listed if payout.body.method not in cancelled.values()]
        _require_no_rivals(views, run, payouts)
        files = self._render_again(views, run, listed)  # The digest covers a cancelled file too.
        if files is None:
            raise PayoutRefused(
                f"the files of run {run.name} would differ from those that were released. Use the first export, or "
                f"the payer's details and the version of tapmesh that made it. {_NO_FILE}"
            )
        # A later run pays the guests of a cancelled file, so it must not be written again.
        xml = b"" if "xml" in cancelled else files.xml
        csv = b"" if "csv" in cancelled else files.csv
        return BankFiles(payouts, files.execution_date, xml, csv)

    def _render_again(self, views: DeviceViews, run: Run, payouts: Sequence[SignedPayout]) -> BankFiles | None:
        """Return the files whose hash the release has, if these payouts give them."""
        release = run.releases[0].body
        terms = Terms.decode(release.terms)
        if self._options.execution_date not in {None, terms.execution_date}:
            raise PayoutRefused(
                f"run {run.name} was released for {terms.execution_date}, and its files cannot change. Leave out ",
                option("--date", "the execution date"),
                f". {_NO_FILE}",
            )
        known = (version for payer in self._payers(payouts) for version in (payer, replace(payer, bic="")))
        payers = [payer for payer in known if self._commitments.payer(run.id, payer) == terms.payer]
        if terms.payer and not payers:
            raise PayoutRefused(
                f"run {run.name} was released with another ",
                option("--name, --iban or --bic", "account holder, IBAN or BIC"),
                ", and its files cannot change. ",
                option("Give the same values again", "Store that account again"),
                f". {_NO_FILE}",
            )
        candidates: Sequence[Payer | None] = payers or (None,)
        renderings = (self._render(views, run.id, release.created_ms, terms, payer, payouts) for payer in candidates)
        return next((files for files in renderings if files.digest == release.digest), None)

    def _payers(self, payouts: Sequence[SignedPayout]) -> Sequence[Payer]:
        """Return no payers if none is needed."""
        if all(payout.body.method is not PayoutMethod.TRANSFER for payout in payouts):
            return ()
        if not self._options.payers:
            remedy = SetPayer().phrase("run '{}', or give --name and --iban", "give its holder and IBAN")
            raise PayoutRefused("SEPA transfers need the account to pay from: ", remedy, f". {_NO_FILE}")
        return self._options.payers

    def _render(
        self,
        views: DeviceViews,
        run_id: bytes,
        created_ms: int,
        terms: Terms,
        payer: Payer | None,
        payouts: Sequence[SignedPayout],
    ) -> BankFiles:
        transfers = self._transfers(terms, payouts)
        if event_config(views).is_sample:
            payer = payer and replace(payer, iban=SAMPLE)
            transfers.update({method: list(map(_as_sample, group)) for method, group in transfers.items()})
        xml = csv = b""
        sepa = transfers[PayoutMethod.TRANSFER]
        if payer is not None and sepa:
            if terms.version == 1:  # Those files had no address or id (spec/payout-runs.md, "Export").
                payer = Payer(payer.name, payer.iban, payer.bic)
            xml = encode_pain001(run_id.hex(), created_ms, terms.execution_date, payer, sepa)
        if others := transfers[PayoutMethod.OTHER_TRANSFER]:
            csv = encode_transfers_csv(others, event_config(views).currency, decimal_comma=terms.decimal_comma)
        return BankFiles(payouts, terms.execution_date, xml, csv)

    def _transfers(self, terms: Terms, payouts: Sequence[SignedPayout]) -> dict[PayoutMethod, list[Transfer]]:
        transfers = defaultdict[PayoutMethod, list[Transfer]](list)
        missing: list[SignedPayout] = []
        for payout in track(payouts, "Preparing transfers"):
            body = payout.body
            if body.method is PayoutMethod.DONATION:
                continue
            payee = self._signed_payee(body)
            if payee is None:
                missing.append(payout)
                continue
            reference = f"Wristband {wristband_number(body.card)}, {terms.event_name}"
            transfer = Transfer(payout.id, payee, body.amount_minor, reference)
            if terms.version == 1:
                transfer = as_released(transfer, is_xml=body.method is PayoutMethod.TRANSFER)
            transfers[body.method].append(transfer)
        if missing:
            first = missing[0]
            otherwise = "use the first export" if first.was_released else "cancel the run and sign a new one"
            raise PayoutRefused(
                f"this office lacks the bank details for {len(missing):,} of the run's transfers, such as that for "
                f"wristband {wristband_number(first.body.card)}. ",
                FetchClaims().phrase("Run '{}'", "Fetch the claims"),
                f", and import the same spreadsheets again. If the claims were erased, {otherwise}. {_NO_FILE}",
            )
        return transfers

    def _signed_payee(self, body: BankPayout) -> Payee | None:
        """Return the details that the payout commits to. Its claim may have gained a BIC or separators since."""
        stored = self._claims.get(body.claim)
        if stored is None or stored.claim.payee is None:
            return None
        for payee in (stored.claim.payee, stored.claim.payee.canonical()):
            if self._commitments.payee(body.run, replace(stored.claim, payee=payee)) == body.payee:
                return payee
        return None


def _as_sample(transfer: Transfer) -> Transfer:
    """People rehearse with their own accounts. A bank would ignore a mere label, so the account is left out."""
    payee = replace(transfer.payee, account=SAMPLE)
    return replace(transfer, payee=payee, reference=f"{SAMPLE}, DO NOT PAY: {transfer.reference}")


def _draft(run: Run, terms: Terms, files: BankFiles) -> list[PayoutRelease]:
    listed = [PayoutRef(payout.body.card, payout.id) for payout in files.payouts]
    return list(split_release(run.id, run.signed_ms, terms.encode(), files.digest, listed))


def _released_payouts(run: Run) -> list[SignedPayout]:
    """Return the payouts of the run's only release, in file order."""
    release = run.releases[0].body
    listed = {reference.id for part in run.releases for reference in part.body.payouts}
    payouts = [payout for payout in run.payouts if payout.id in listed]
    if run.is_cancelled:
        raise PayoutRefused(f"run {run.name} was cancelled, so its files must not be submitted. {_NO_FILE}")
    if len({(part.body.digest, part.body.count) for part in run.releases}) > 1:
        raise PayoutRefused(
            f"two offices have released run {run.name} with different contents. If one of them wrote the files, use "
            f"those. Otherwise run '{withdrawal_command(run.id)}'. {_NO_FILE}"
        )
    if not len(payouts) == len(listed) == release.count:
        raise PayoutRefused(
            f"only part of the release of run {run.name} has arrived. Sync the office that released it. If that is "
            f"lost, and your bank has no such file, run '{withdrawal_command(run.id)}'. {_NO_FILE}"
        )
    if run.needs_confirmation:
        raise PayoutRefused(
            f"run {run.name} was released by a revoked manager. If it is genuine, run 'tapmesh payouts confirm "
            f"{run.name}'. If your bank has no such file, run '{withdrawal_command(run.id)}'. {_NO_FILE}"
        )
    return payouts


def _require_no_rivals(views: DeviceViews, run: Run, payouts: Sequence[SignedPayout]) -> None:
    """Refuse if another office has released the same money (spec/money.md, "Bank payouts")."""
    for payout in payouts:
        for rival in released_rivals(views, payout):
            advice = (
                "Cancel a file only if your bank has never paid it"
                if payout.correction or rival.correction
                else "Keep the run whose files have been written, if any, and cancel the other, for example with "
                f"'{withdrawal_command(run.id)}'"
            )
            raise PayoutRefused(
                f"runs {run.name} and {short_id(rival.body.run)} both pay wristband "
                f"{wristband_number(payout.body.card)}. {advice}. {_NO_FILE}"
            )


def withdrawal_command(run_id: bytes) -> str:
    return f"tapmesh payouts cancel {short_id(run_id)} --not-submitted"
