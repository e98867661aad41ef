"""Each trader's account: its bars' nights and its payments. Statements and the organiser's overview both use this."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import product
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import same_device_name
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import Trader, TraderBook
from mesh.office.traders.figures import AppliedAdjustment, amount_due, apply_payments
from mesh.office.traders.statement import WHOLE_EVENT, AppliedPayment, BarNight, Contents, amounts_by_night
from mesh.payments.entries.trader import Payment
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.night.nights import current_night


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
        self._reader, self._book = reader, book
        self._last_night = current_night(reader.nights).number
        self.own_bars: list[BarNight] = []
        """The organiser's. Incomplete if only some traders were read."""
        self.namesakes: list[UnassignedNamesake] = []
        bars = defaultdict[str, list[BarNight]](list)
        for register in reader.registers:
            places = product((one.number for one in reader.nights), ("", *book.bars.history(register.name)))
            if names is None or any(self._likely_holder(register, *place) in names for place in places):
                for name, bar in reader.read(register, partial(self._holder, register)):
                    holder = self._holder(register, bar.night, name)
                    likely = self._likely_holder(register, bar.night, name)
                    (bars[holder] if holder else self.own_bars).append(bar)
                    if holder is None and bar.figures.lines and likely:
                        self.namesakes.append(UnassignedNamesake(register, min(bar.night, self._last_night), likely))
        self.traders = [
            TraderAccount(
                trader,
                sorted(bars[trader.name], key=lambda bar: bar.night),
                book.payments(trader),
                self._corrections(trader),
            )
            for trader in book.traders()
            if names is None or trader.name in names
        ]

    def contents(self, account: TraderAccount, config: VenueConfig, night: int = WHOLE_EVENT) -> Contents:
        """Return the present contents of the account's statement for a night, or for the whole event."""
        bars = tuple(bar for bar in account.bars if night in {WHOLE_EVENT, bar.night})
        corrections = tuple(one for one in account.corrections if night in {WHOLE_EVENT, one.night})
        last = max([night, *(bar.night for bar in bars), *(one.night for one in corrections)])
        return Contents(
            event=config.name,
            seller_name=config.seller_name,
            seller_address=config.seller_address,
            vat_number=config.vat_number,
            currency=config.currency,
            trader=account.trader.name,
            commission=account.trader.commission,
            night=night,
            corrections_night=self._last_night + 1 if last > self._last_night else None,
            is_event_open=night == WHOLE_EVENT and self._reader.holdings.views.closes.last_night() is None,
            bars=bars,
            payments=_payments_for(account, night),
            corrections=corrections,
        )

    def _corrections(self, trader: Trader) -> list[AppliedAdjustment]:
        corrections = (one for one in self._reader.adjustments if one.body.trader_minor)
        return [AppliedAdjustment.of(one) for one in corrections if self._book.get(one.body.trader) == trader]

    def _holder(self, register: DeviceCertificate, night: int, bar: str) -> str | None:
        """Corrections after the event belong to the trader of the last night."""
        return self._book.holder(register.serial, night, self._last_night, bar)

    def _likely_holder(self, register: DeviceCertificate, night: int, bar: str) -> str | None:
        if (holder := self._holder(register, night, bar)) is not None:
            return holder
        namesakes = (one for one in self._reader.registers if same_device_name(one.name, register.name))
        return next(filter(None, (self._holder(one, night, bar) for one in namesakes)), None)


def _payments_for(account: TraderAccount, night: int) -> tuple[AppliedPayment, ...]:
    with_takings = (bar for bar in account.bars if bar.figures.lines)
    totals = amounts_by_night(with_takings, account.trader.commission, account.corrections)
    due = {one: amount_due(total) for one, total in totals.items()}
    first_night = account.bars[0].night if account.bars else 1
    shares = apply_payments([payment.amount_minor for payment in account.payments], due or {first_night: 0})
    return tuple(
        AppliedPayment(payment.day.isoformat(), payment.amount_minor, applied_minor)
        for payment, by_night in zip(account.payments, shares, strict=True)
        if (applied_minor := payment.amount_minor if night == WHOLE_EVENT else by_night.get(night, 0))
    )
