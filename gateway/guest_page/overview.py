"""Words a statement and its claims for the guest. No I/O."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime, tzinfo
from functools import lru_cache
from typing import Final, Literal, NamedTuple

from babel.dates import format_date

from gateway.guest_page.claims import WristbandClaims
from gateway.guest_page.holds import advise_on, find_holds, will_be_paid
from gateway.guest_page.ledger_reader import LedgerState
from gateway.guest_page.statement import Statement
from mesh.messages import _, sentences
from mesh.office.payouts.selection import Decision
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.formats.currency import Currency
from mesh.payments.views.wristbands.movement_text import describe_movement
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout
from mesh.payments.views.wristbands.terms import Term, deducted_minor

_TIME_MS_MAX: Final = 253_370_764_800_000
"""The start of the year 9999. A device with a wrong clock may have signed a time that `datetime` cannot represent."""
_TERM_LABELS: Final = {
    Term.MISSING_TAPS: _("Transactions that have not arrived yet"),
    Term.PAID_BEFORE: _("Already paid out for your previous wristband"),
    Term.CREW_ALLOWANCE: _("Unspent crew allowance, which is not paid out"),
}
_OTHER_TERMS: Final = _("Other adjustments")
"""The remaining terms would tell whoever has the access code about other people's wristbands, or about our checks."""


class Notice(NamedTuple):
    light: Literal["plain", "green", "amber", "red"]
    headline: str
    text: str


class HistoryRow(NamedTuple):
    what: str
    when: str
    where: str
    amount: str


@dataclass(frozen=True, slots=True)
class Wording:
    """Builds untranslated messages whose amounts and times are already formatted for `language`."""

    currency: Currency
    language: str
    zone: tzinfo | None
    contact: str = ""
    """Says how to reach the organiser."""

    def number(self, amount_minor: int) -> str:
        """Format an amount without its sign and currency."""
        return self.currency.format_plain(abs(amount_minor))

    def freshness(self, statement: Statement, ledger: LedgerState, now_ms: int) -> str:
        time = self._time(min(ledger.newest_ms, now_ms), with_zone=True)
        if statement.has_gaps:
            note = _("Some of this wristband's transactions have not arrived yet, so the balance may change.")
        elif not ledger.is_complete:
            note = _("Not all bars have sent their final figures, so recent transactions may be missing.")
        else:
            note = _("All bars had closed and reported by then. Any later transactions are not included.")
        return sentences(_("Last update from the bars: {time}.").format(time=time), note)

    def history(self, statement: Statement) -> list[HistoryRow]:
        """Return the rows, newest first. They sum to the balance."""
        dated = [(one.time_ms, describe_movement(one), one.place, one.delta_minor) for one in statement.movements]
        dated += [
            (payout.time_ms, _("Donation") if _is_donation(payout) else _("Bank transfer"), "", -payout.debit_minor)
            for payout in statement.payouts
            if payout.debit_minor
        ]
        dated.sort(key=lambda row: row[0])
        rows = [HistoryRow(what, self._time(ms), where, self._signed(delta)) for ms, what, where, delta in dated]
        undated = Counter[str]()
        for term, amount_minor in statement.terms.items():
            # The rows above make up the posted balance, and what is held back has a notice instead.
            if term not in {Term.POSTED, Term.UNDECIDED_CHARGE}:
                undated[_TERM_LABELS.get(term, _OTHER_TERMS)] += amount_minor
        rows += [HistoryRow(what, "", "", self._signed(delta)) for what, delta in undated.items() if delta]
        return rows[::-1]

    def notices(self, claims: WristbandClaims) -> list[Notice]:
        statement = claims.statement
        payouts = [self._payout_notice(claims, payout) for payout in reversed(claims.standing)]
        holds = dict.fromkeys(self._hold_notice(minor, advise_on(why)) for why, minor in find_holds(claims).items())
        notices = [*self._wristband_notices(statement), *holds, *self._claim_notices(claims), *payouts]
        if not notices and not statement.own_minor:
            return [Notice("plain", _("Nothing to claim"), _("There is no money left on this wristband."))]
        return notices

    def _hold_notice(self, amount_minor: int, text: str) -> Notice:
        return Notice("amber", _("{amount} is held back").format(amount=self.currency.format(amount_minor)), text)

    def _wristband_notices(self, statement: Statement) -> Iterator[Notice]:
        if allowance_minor := deducted_minor(statement.terms, Term.CREW_ALLOWANCE):
            allowance = _("You have a further {amount} for purchases. It is spent first, and is not paid out.")
            amount = self.currency.format(allowance_minor)
            yield Notice("plain", _("Crew allowance"), allowance.format(amount=amount))
        if statement.unconfirmed_minor:
            unconfirmed = _("The wristband shows a credit of {amount}. It counts once the organiser has confirmed it.")
            amount = self.currency.format(statement.unconfirmed_minor)
            yield Notice("amber", _("Top-up not confirmed yet"), unconfirmed.format(amount=amount))
        if statement.held_back_minor:
            held = _("{amount} was already spent with a previous wristband. The organiser decides who pays for that.")
            amount = self.currency.format(statement.held_back_minor)
            yield self._hold_notice(statement.held_back_minor, held.format(amount=amount))
        if statement.is_replaced:
            text: str = _("Its balance was moved to a new wristband, which has its own access code.")
            if statement.own_minor:
                text = sentences(text, _("To get the amount that is left here, contact the organiser."))
            yield Notice("amber", _("This wristband was replaced"), text)
        elif statement.is_blocked:
            text = _("Its balance may change, and is paid only after a check. Contact the organiser.")
            yield Notice("amber", _("This wristband is blocked"), text)

    def not_sent_notice(self) -> Notice:
        text = _(
            "It came too late: this wristband has no balance to claim any more. If in doubt, contact the organiser."
        )
        return Notice("red", _("Your claim was not sent"), sentences(text, self.contact))

    def _claim_notices(self, claims: WristbandClaims) -> Iterator[Notice]:
        yield from self._unused_notices(claims)
        if rejected := claims.rejected:
            text = _("The organiser has rejected the claim of {time}. If it was yours, contact the organiser.")
            text = text.format(time=self._time(rejected[-1].time_ms))
            yield Notice("red", _("Claim rejected"), sentences(text, self.contact))
        if not claims.statement.may_be_owed:
            return
        if claims.open:
            yield self._received_notice(claims)
            if claims.are_competing:
                text = _("If they differ, nothing is paid until they have been checked. Contact the organiser.")
                yield Notice("amber", _("This wristband has several claims"), text)
        elif claims.returned and claims.decision((returned := claims.returned[-1].body).claim) is not Decision.REJECTED:
            text = _("The transfer of {amount} did not reach the account. Check your bank details and claim again.")
            text = text.format(amount=self.currency.format(returned.amount_minor))
            yield Notice("red", _("Transfer returned"), sentences(text, _name_account(claims, returned.claim)))

    def _unused_notices(self, claims: WristbandClaims) -> Iterator[Notice]:
        """Tell this browser if the latest payout is for another claim than its own."""
        if (own := claims.own) is None or not claims.standing:
            return
        payout = claims.standing[-1]
        paid = claims.find(payout.body.claim)
        if paid is None or paid.time_ms < own.time_ms:
            text = _(
                "It came too late: {amount} had already been approved for an earlier claim. Your new one is saved, "
                "but can be used only if the money has not gone to the bank yet. Contact the organiser now."
            ).format(amount=self.currency.format(payout.body.amount_minor))
            yield Notice("red", _("Your latest claim was not used"), sentences(text, self.contact))
        elif not claims.have_same_account(paid, own):
            text = _(
                "Another claim was paid, or your change came too late. Contact the organiser if the money does not "
                "reach you."
            )
            yield Notice("amber", _("Your latest claim was not used"), sentences(text, self.contact))

    def _received_notice(self, claims: WristbandClaims) -> Notice:
        claim = claims.own or claims.open[-1]
        if claim.is_donation:
            headline, text = _("Donation received"), _("Thank you. The balance will be donated after the event.")
        else:
            headline = _("Claim received")
            text = _("The balance will be transferred after the event. Open this page again to see the progress.")
        account = _name_account(claims, claim.id)
        if claims.predates_return(claim):
            headline = _("To be paid again")
            origin = _("The last transfer came back, and the organiser will try again.")
        elif claims.decision(claim.id) is Decision.CHOSEN:
            origin = _("The organiser has confirmed the claim of {time}.")
        elif not claim.browser:
            origin = _("Entered by the organiser on {time}.")
        elif claims.own is None:
            account = ""
            origin = _("Submitted from another browser on {time}. If that was not you, contact the organiser.")
        else:
            origin = _("Submitted on {time}.")
        promise = text if will_be_paid(claims) else ""
        return Notice("plain", headline, sentences(promise, origin.format(time=self._time(claim.time_ms)), account))

    def _payout_notice(self, claims: WristbandClaims, payout: SignedPayout) -> Notice:
        values = {"amount": self.currency.format(payout.body.amount_minor), "time": self._time(payout.changed_ms)}
        account = _name_account(claims, payout.body.claim)
        if payout.state is PayoutState.IN_DOUBT:
            text = _("The organiser is checking a payment of {amount}, which may already have been made.")
            return Notice("amber", _("Payment being checked"), sentences(text.format(**values), account))
        if claims.is_stopped(payout):
            text = _("{amount} was approved, but the claim has changed since. The organiser checks it before paying.")
            return Notice("amber", _("Payment being checked"), text.format(**values))
        if _is_donation(payout):
            return Notice("green", _("Donated"), _("Thank you for donating {amount}.").format(**values))
        if payout.state is PayoutState.PENDING:
            text = _("The organiser has approved {amount} and is preparing the transfer.")
            return Notice("plain", _("Being paid"), sentences(text.format(**values), account))
        text = _("The transfer of {amount} was released to the bank on {time}. It may take a few days to arrive.")
        return Notice("green", _("Transfer sent"), sentences(text.format(**values), account))

    def _signed(self, amount_minor: int) -> str:
        return ("\N{MINUS SIGN}" if amount_minor < 0 else "+") + self.number(amount_minor)

    def _time(self, time_ms: int, *, with_zone: bool = False) -> str:
        local = datetime.fromtimestamp(min(time_ms, _TIME_MS_MAX) / 1000, UTC).astimezone(self.zone)
        text = f"{_format_day(local.date(), self.language)}, {local:%H:%M}"
        return f"{text} {local.tzname()}" if with_zone else text


@lru_cache(maxsize=256)
def _format_day(day: date, language: str) -> str:
    return format_date(day, "d. MMM" if language == "de" else "d MMM", locale=language)


def _is_donation(payout: SignedPayout) -> bool:
    return payout.body.method is PayoutMethod.DONATION


def _name_account(claims: WristbandClaims, claim_id: bytes) -> str:
    ending, claim = claims.visible_ending(claim_id), claims.find(claim_id)
    if ending and claim and claims.resembles_rejected(claim):
        return _("The rejected claim was for a different account.")
    return ending and _("The account number ends in {digits}.").format(digits=ending)
