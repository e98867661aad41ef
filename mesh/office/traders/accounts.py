"""Each trader's account: its bars' nights and its payments. Statements and the organiser's overview both use this."""

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import same_device_name
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import Trader, TraderBook
from mesh.office.traders.figures import AppliedAdjustment, amount_due, apply_payments, night_amounts
from mesh.office.traders.lost_tills import find_lost_tills
from mesh.office.traders.statement import WHOLE_EVENT, AppliedPayment, BarNight, Contents, amounts_by_night
from mesh.office.traders.statement_json import contents_digest
from mesh.payments.entries.trader import Commission, Payment
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.deposit_returns import checked_nights, receipts_above_cap, unsold_returns_minor
from mesh.payments.views.night.clock_reports import ClockReports
from mesh.payments.views.night.lost_devices import lost_serials
from mesh.payments.views.night.nights import current_night
from mesh.payments.views.wristbands.caps import CapViolation
from mesh.progress import track
from mesh.values import replace


class UnassignedNamesake(NamedTuple):
    """A register that has takings and no trader, although another of its name has: probably a replacement."""

    register: DeviceCertificate
    night: int
    trader: str


@dataclass(frozen=True, slots=True)
class TraderAccount:
    trader: Trader
    bars: Sequence[BarNight]
    payments: Sequence[Payment]
    corrections: Sequence[AppliedAdjustment] = ()


class Accounts:
    """The accounts of some traders, or by default of all and of the organiser's own bars."""

    def __init__(self, reader: BarNightReader, book: TraderBook, names: Collection[str] | None = None) -> None:
        self._reader = reader
        self._book = book
        self._last_night = current_night(reader.nights).number
        self._lost_serials = lost_serials(reader.holdings.views, reader.nights, ClockReports(reader.holdings))
        self._lost_tills = find_lost_tills(reader.holdings, book)
        self._above_cap = receipts_above_cap(reader.holdings.views)
        self._checked_nights = checked_nights(reader.holdings.views)
        self._has_unsold_returns = bool(unsold_returns_minor(reader.holdings.views))
        self.own_bars: list[BarNight] = []
        """The organiser's. Incomplete if only some traders were read."""
        self.namesakes: list[UnassignedNamesake] = []
        self._bars_by_trader = defaultdict[str, list[BarNight]](list)
        for register in track(reader.registers, "Reading sales"):
            if names is None or self._may_belong_to(register, names):
                self._add_register(register)
        self.traders = [
            TraderAccount(
                trader=trader,
                bars=sorted(self._bars_by_trader[trader.name], key=lambda bar: bar.night),
                payments=book.payments(trader),
                corrections=self._corrections(trader),
            )
            for trader in book.traders()
            if names is None or trader.name in names
        ]

    def contents(self, account: TraderAccount, config: VenueConfig, night: int = WHOLE_EVENT) -> Contents:
        """Return the present contents of the account's statement for a night, or for the whole event."""
        bars = tuple(bar for bar in account.bars if night in {WHOLE_EVENT, bar.night})
        corrections = tuple(
            correction for correction in account.corrections if night in {WHOLE_EVENT, correction.night}
        )
        newest_night = max([night, *(bar.night for bar in bars), *(correction.night for correction in corrections)])
        extends_past_event = newest_night > self._last_night
        lost = (bar.bar for bar in bars if int(bar.serial) in self._lost_serials or bar.untrusted_minor)
        contents = Contents(
            event=config.name,
            seller_name=config.seller_name,
            seller_address=config.seller_address,
            vat_number=config.vat_number,
            currency=config.currency,
            trader=account.trader.name,
            commission=account.trader.commission,
            night=night,
            corrections_night=self._last_night + 1 if extends_past_event else None,
            is_event_open=night == WHOLE_EVENT and self._reader.holdings.views.closes.last_night() is None,
            bars=bars,
            payments=_payments_for(account, night),
            corrections=corrections,
            lost_devices=tuple(dict.fromkeys(lost)),
        )
        contents = self._keep_final(account.trader, contents)
        if self._checked_returns_minor(bars) and self._has_doubtful_returns(account):
            return replace(contents, has_doubtful_returns=not self._was_issued_as_final(account.trader, contents))
        return contents

    def _has_doubtful_returns(self, account: TraderAccount) -> bool:
        if any(self._pays_above_cap(account, excess) for excess in self._above_cap):
            return True
        amounts = night_amounts([bar.figures for bar in account.bars], account.trader.commission)
        return self._has_unsold_returns and amounts.deposits_returned > amounts.deposits_charged

    def _pays_above_cap(self, account: TraderAccount, excess: CapViolation) -> bool:
        """A revocation ends the doubt only if its cutoff takes the excess out of the account."""
        serial = excess.device.serial
        period_of = partial(self._reader.holdings.views.renewals.count, serial)
        bars = [bar for bar in account.bars if int(bar.serial) == serial]
        if serial not in self._reader.holdings.views.trust.revocations:
            return bool(bars)
        in_period = [bar for bar in bars if period_of(bar.night) == excess.period]
        return self._checked_returns_minor(in_period) > excess.cap_minor

    def _checked_returns_minor(self, bars: Sequence[BarNight]) -> int:
        figures = [bar.figures for bar in bars if bar.night in self._checked_nights]
        return night_amounts(figures, Commission()).deposits_returned

    def _keep_final(self, trader: Trader, contents: Contents) -> Contents:
        """A final statement of a release that withheld nothing stands, until more than its payments change."""
        bars = tuple(replace(bar, lost_credits=None) if bar.awaits_takings else bar for bar in contents.bars)
        earlier = replace(contents, bars=bars, lost_devices=())
        return earlier if earlier != contents and self._was_issued_as_final(trader, earlier) else contents

    def _was_issued_as_final(self, trader: Trader, contents: Contents) -> bool:
        issued = self._book.statements(trader, contents.night)
        if not issued or contents.is_provisional:
            return False
        payments = contents.payments
        digests = (contents_digest(replace(contents, payments=payments[:count])) for count in range(len(payments) + 1))
        return issued[-1].digest in digests

    def _may_belong_to(self, register: DeviceCertificate, traders: Collection[str]) -> bool:
        bars = ("", *self._book.bars.history(register.name))  # The empty name is for sales at no bar.
        holders = (self._likely_holder(register, night.number, bar) for night in self._reader.nights for bar in bars)
        return any(holder in traders for holder in holders)

    def _add_register(self, register: DeviceCertificate) -> None:
        """Give each of its bar nights to the trader who had that bar then, or else to the organiser."""
        # A rejected credit posts nothing, but the trader answers for what its till took for it.
        lost = {(till.night, till.bar): till.credits for till in self._lost_tills.values() if till.device == register}
        for bar, bar_night in self._reader.read(register, partial(self._holder, register), required=lost):
            holder = self._holder(register, bar_night.night, bar)
            if holder:
                lost_credits = lost.get((bar_night.night, bar))
                self._bars_by_trader[holder].append(replace(bar_night, lost_credits=lost_credits))
                continue
            self.own_bars.append(bar_night)
            has_unassigned_takings = holder is None and bool(bar_night.figures.lines)
            likely_holder = self._likely_holder(register, bar_night.night, bar)
            if has_unassigned_takings and likely_holder:  # This only warns: no money moves without an assignment.
                night = min(bar_night.night, self._last_night)
                self.namesakes.append(UnassignedNamesake(register, night, likely_holder))

    def _corrections(self, trader: Trader) -> list[AppliedAdjustment]:
        return [
            AppliedAdjustment.of(adjustment)
            for adjustment in self._reader.adjustments
            if adjustment.body.trader_minor and self._book.get(adjustment.body.trader) == trader
        ]

    def _holder(self, register: DeviceCertificate, night: int, bar: str) -> str | None:
        """Corrections after the event belong to the trader of the last night."""
        return self._book.holder(register.serial, night, self._last_night, bar)

    def _likely_holder(self, register: DeviceCertificate, night: int, bar: str) -> str | None:
        """Return the holder, or for an unassigned register the trader of another with its name."""
        holder = self._holder(register, night, bar)
        if holder is not None:
            return holder
        namesakes = (other for other in self._reader.registers if same_device_name(other.name, register.name))
        for namesake in namesakes:
            if trader := self._holder(namesake, night, bar):
                return trader
        return None


def _payments_for(account: TraderAccount, night: int) -> tuple[AppliedPayment, ...]:
    """Return the payments with a part that settles this night or the whole event (spec/statement.md, "Amounts")."""
    shares = apply_payments([payment.amount_minor for payment in account.payments], _due_by_night(account))
    applied = []
    for payment, by_night in zip(account.payments, shares, strict=True):
        applied_minor = payment.amount_minor if night == WHOLE_EVENT else by_night.get(night, 0)
        if applied_minor:
            applied.append(AppliedPayment(payment.day.isoformat(), payment.amount_minor, applied_minor))
    return tuple(applied)


def _due_by_night(account: TraderAccount) -> dict[int, int]:
    """Return what is due before payments, for each night with takings or corrections."""
    with_takings = (bar for bar in account.bars if bar.figures.lines or bar.takings.lines)
    totals = amounts_by_night(with_takings, account.trader.commission, account.corrections)
    if not totals:
        # An advance needs a night too, so that the nights sum to the event.
        first_night = account.bars[0].night if account.bars else 1
        return {first_night: 0}
    return {night: amount_due(total) for night, total in totals.items()}
