"""A statement as plain data (docs/spec/statement.md). The JSON, the HTML and the CSV are rendered from it."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from mesh.errors import PeerError
from mesh.office.traders.figures import AppliedAdjustment, Figures, LostCredits, night_amounts, sum_amounts
from mesh.payments.entries.trader import Amounts, Commission
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.format_history import StatementFormat
from mesh.values import replace

WHOLE_EVENT: Final = 0
"""The night of a statement for the whole event."""


class BadStatement(PeerError):
    """A statement is malformed, or its evidence does not support it."""


@dataclass(frozen=True, slots=True)
class LogRange:
    """The stored entries of a money log within a range of seqs. Ids are hexadecimal."""

    log: str
    first_seq: int
    last_seq: int
    digest: str
    """The SHA-256 of the entries' sorted ids."""
    excluded: tuple[str, ...]
    """The id prefixes of the entries that do not count, such as aborted or repeated taps."""


@dataclass(frozen=True, slots=True)
class CloseReference:
    """A register's CLOSE entry, and the number of the night's entries that it names and the statement lacks."""

    log: str
    seq: int
    id: str
    missing: int


@dataclass(frozen=True, slots=True)
class BarNight:
    """One register at one bar in one night: the unit that belongs to a trader."""

    bar: str
    serial: str
    night: int
    day: str
    """The date of its first entry in the office's time zone; empty if it has none."""
    logs: tuple[LogRange, ...]
    close: CloseReference | None
    is_complete: bool
    figures: Figures
    untrusted_minor: int
    """The part of the amount due, before commission, that comes from entries after a cutoff or a fork."""
    cut_off_entries: int
    """The number of taps and receipts that are excluded because they follow a revocation's cutoff."""
    excluded_owed_minor: int
    """What those entries add to the amount that the ledger owes the bar. Refunds make it negative."""
    is_given_up: bool
    """True if the register was written off or revoked, so that the night no longer waits for its entries."""
    inherited_refunds_minor: int
    """The goods and tips that it refunded from sales which it had made for another trader, or for the organiser."""
    adjustments: tuple[AppliedAdjustment, ...] = ()
    """Their sales and top-ups are included in `figures`."""
    unposted_minor: int = 0
    """The register's taps that only wristbands show. Each night in which it may have made them has the whole amount."""
    obsolete_corrections: tuple[str, ...] = ()
    """The ids of its corrections that count a second time."""
    lost_credits: LostCredits | None = None

    @property
    def takings(self) -> Figures:
        """What the statement shows. `figures` has only what follows from the entries in the evidence."""
        return self.figures if self.lost_credits is None else self.lost_credits.apply_to(self.figures)

    @property
    def withheld_minor(self) -> int:
        return 0 if self.lost_credits is None else self.lost_credits.withheld_minor

    @property
    def awaits_takings(self) -> bool:
        return self.lost_credits is not None and self.lost_credits.awaits_takings


@dataclass(frozen=True, slots=True)
class AppliedPayment:
    day: str
    amount_minor: int
    applied_minor: int
    """The part that settles the statement's period."""


@dataclass(frozen=True, slots=True)
class Contents:
    """All that a statement says about the trader's account. Any change needs a new statement."""

    event: str
    seller_name: str | None
    seller_address: str | None
    vat_number: str | None
    currency: Currency
    trader: str
    commission: Commission
    night: int
    corrections_night: int | None
    """The number under which `bars` has sales after the end of the event; None if it has none."""
    is_event_open: bool
    """True for a statement of the whole event before a manager has ended it."""
    bars: tuple[BarNight, ...]
    payments: tuple[AppliedPayment, ...]
    corrections: tuple[AppliedAdjustment, ...] = ()
    """The adjustments that name the trader. Only their `trader_minor` counts here."""
    lost_devices: tuple[str, ...] = ()
    """The names of those that are lost, revoked or copied."""
    has_doubtful_returns: bool = False
    """True if its deposit returns exceed a cap, or are part of more than the event sold."""
    format: StatementFormat = field(default_factory=StatementFormat.latest)
    """How it is rendered. The digest omits this, so that an upgrade alone issues no new statement."""

    @property
    def withheld_minor(self) -> int:
        return sum(bar.withheld_minor for bar in self.bars)

    @property
    def adjustments(self) -> set[AppliedAdjustment]:
        return {*self.corrections, *(one for bar in self.bars for one in bar.adjustments)}

    @property
    def is_provisional(self) -> bool:
        return (
            self.is_event_open
            or self.has_doubtful_returns
            or any(
                not bar.is_complete or bar.unposted_minor or bar.obsolete_corrections or bar.awaits_takings
                for bar in self.bars
            )
        )

    @property
    def amounts(self) -> Amounts:
        total = sum_amounts(amounts_by_night(self.bars, self.commission, self.corrections).values())
        return total._replace(paid=sum(payment.applied_minor for payment in self.payments))


@dataclass(frozen=True, slots=True)
class EarlierStatement:
    number: int
    day: str
    amounts: Amounts


@dataclass(frozen=True, slots=True)
class Statement:
    number: int
    day: str
    signer: str
    previous: EarlierStatement | None
    contents: Contents

    def with_format(self, statement_format: StatementFormat) -> Statement:
        return replace(self, contents=replace(self.contents, format=statement_format))

    @property
    def is_correction(self) -> bool:
        """True if it replaces a statement that differs by more than payments."""
        return self.previous is not None and self.previous.amounts._replace(paid=0) != self.contents.amounts._replace(
            paid=0
        )


def amounts_by_night(
    bars: Iterable[BarNight], commission: Commission, corrections: Iterable[AppliedAdjustment] = ()
) -> dict[int, Amounts]:
    nights, corrected = defaultdict[int, list[Figures]](list), Counter[int]()
    for bar in bars:
        nights[bar.night].append(bar.takings)
    for correction in corrections:
        corrected[correction.night] += correction.trader_minor
    return {
        night: night_amounts(nights[night], commission)._replace(corrections=corrected[night])
        for night in sorted({*nights, *corrected})
    }
