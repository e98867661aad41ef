"""Groupings of postings. Reports take their sums from here, and add up no entries themselves."""

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from itertools import chain, groupby
from operator import attrgetter
from typing import Any, Final

from msgspec import Struct

from mesh.payments.views.sales.journal import JournalRecord
from mesh.payments.views.sales.postings import LINE_KINDS, Posting, Postings

type Tally = Mapping[Posting, int]
"""The number of times that each posting occurs."""
_QUARTER_HOUR_MS: Final = 900_000
"""Every time zone's offset is a multiple of this."""


class SalesTotal(Struct):
    """The sum of some order lines. `net_minor` is None if none of them states VAT."""

    quantity: int = 0
    gross_minor: int = 0
    net_minor: int | None = None

    @property
    def vat_minor(self) -> int:
        return 0 if self.net_minor is None else self.gross_minor - self.net_minor

    @property
    def without_vat_minor(self) -> int:
        """Like `net_minor`, but the gross amount if no VAT is stated."""
        return self.gross_minor - self.vat_minor

    def add(self, quantity: int, gross_minor: int, net_minor: int | None) -> None:
        """Add lines. Those that state no VAT are net in full."""
        vat_minor = self.vat_minor + (0 if net_minor is None else gross_minor - net_minor)
        self.quantity += quantity
        self.gross_minor += gross_minor
        if net_minor is not None or self.net_minor is not None:
            self.net_minor = self.gross_minor - vat_minor

    def credit(self, posting: Posting, times: int = 1) -> None:
        """Add a posting of revenue, which is a credit."""
        net_minor = None if posting.net_minor is None else -posting.net_minor * times
        self.add(posting.quantity * times, -posting.amount_minor * times, net_minor)


def postings_of(records: Iterable[JournalRecord]) -> Iterator[Posting]:
    return chain.from_iterable(map(attrgetter("postings"), records))


def tally(records: Iterable[JournalRecord]) -> Counter[Posting]:
    return Counter(postings_of(records))


def group_by_hour[Key: Hashable](
    records: Iterable[JournalRecord], hour_of: Callable[[int], Key]
) -> dict[Key, list[JournalRecord]]:
    """Group records by `hour_of`, which maps Unix time in milliseconds to a local hour."""
    hours: defaultdict[Key, list[JournalRecord]] = defaultdict(list)
    for quarter, group in groupby(records, lambda record: record.time_ms // _QUARTER_HOUR_MS):
        hours[hour_of(quarter * _QUARTER_HOUR_MS)] += group
    return dict(hours)


def sum_lines[Key: Hashable](postings: Tally, key: Callable[[Posting], Key]) -> dict[Key, SalesTotal]:
    """Sum the postings of receipt lines by `key`, in the order of their first appearance."""
    totals: defaultdict[Key, SalesTotal] = defaultdict(SalesTotal)
    for posting, times in postings.items():
        if posting.account in LINE_KINDS:
            totals[key(posting)].credit(posting, times)
    return dict(totals)


def merge_postings(postings: Tally) -> Postings:
    """Return one posting for each account, payment method, VAT rate and reason, without products or quantities."""
    totals = defaultdict[Any, SalesTotal](SalesTotal)
    key = attrgetter("account", "method", "rate", "reason", "is_tender")
    for posting, times in postings.items():
        totals[key(posting)].credit(posting, times)
    return tuple(
        Posting(
            account,
            -total.gross_minor,
            method,
            0,
            total.net_minor and -total.net_minor,
            rate,
            reason=reason,
            is_tender=is_tender,
        )
        for (account, method, rate, reason, is_tender), total in totals.items()
    )


def vat_by_rate(postings: Iterable[Posting] | Tally) -> dict[int | None, SalesTotal]:
    """Sum receipt lines, deposits included, by VAT rate in hundredths of a percent. None is for lines without one."""
    return sum_lines(Counter(postings), attrgetter("rate"))


def sum_totals(totals: Iterable[SalesTotal]) -> SalesTotal:
    result = SalesTotal()
    for total in totals:
        result.add(total.quantity, total.gross_minor, total.net_minor)
    return result
