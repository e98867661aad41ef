"""Sums of the sales model's postings over short runs of each money log, so that a report need not read every sale.

The runs are a cache. They need not cover a log, and may overlap. They record entries as signed, so a reader must go
back to the entries wherever a run is missing, or a fork, a duplicate or a tap that is not posted affects it
(:mod:`mesh.payments.views.night.registers`).

A wristband payment counts with its tap. The other payments of a receipt count with its SALE entry.

A refund tap alone does not say what it was for. With a receipt, such as for returned cups, it reduces the sales.
Without one it is a credit, such as an allowance. The receipt may be in another run, so the reader decides.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from functools import lru_cache
from operator import add
from typing import Any, Final, NamedTuple

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Fields, Genesis
from mesh.core.entry import LOG_ID_BYTES
from mesh.core.kinds import Kind, Operation
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.fields import KIND, SEQ
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.sale import SALE
from mesh.payments.entries.supplement import SUPPLEMENT_KINDS, Supplement, decode_supplement
from mesh.payments.entries.tap_body import peek_tap
from mesh.payments.entries.till import NO_FLOAT, TillAction, decode_till
from mesh.payments.views.sales.postings import Posting, SalesAccount, rounding_postings, tap_postings, till_postings
from mesh.payments.views.sales.sale_reader import read_sale

RUN_ENTRIES: Final = 64
"""A run is closed at this length. Longer runs take less space, but more time to split."""
_PAGE_ENTRIES: Final = 2048
_OTHER_METHODS: Final = bytes(method for method in PAYMENT_METHODS if method is not PaymentMethod.WRISTBAND)
_NOTABLE_TENDER: Final = re.compile(
    b"\x83(?:[%b]|%c[\x20-\x3b])" % (re.escape(_OTHER_METHODS), PaymentMethod.WRISTBAND)
)
"""The first CBOR bytes of a tender that is no wristband, or is negative. Searching avoids decoding most other sales."""
_REFUND_OPERATIONS: Final[frozenset[int]] = frozenset({Operation.REFUND, Operation.DEPOSIT_RETURN})
_CONTROL_SIGNS: Final[dict[int, int]] = {Operation.SALE: 1, Operation.VOID: -1}
# Plain integers, because looking up an enum member is slow.
_TAP, _SALE, _TILL = int(Kind.TAP), int(Kind.SALE), int(Kind.TILL)


class Totals(NamedTuple):
    """The sums of some entries of a register."""

    sales_minor: int = 0
    """Sales less refunds, by all payment methods."""
    top_ups_minor: int = 0
    """Top-ups less payouts."""
    cash_minor: int = 0
    """The net cash that went into the drawer."""
    cash_postings: int = 0
    recorded_minor: int = 0
    """Every tap and every other payment, as a positive amount (:mod:`mesh.payments.views.monitoring.money_at_risk`)."""
    control_minor: int = 0
    """Sale taps less void taps, which an acknowledgement states too."""
    other_sales_minor: int = 0
    """The part of `sales_minor` that was not paid with wristbands."""
    credits_minor: int = 0
    """The credits without a receipt, which `sales_minor` deducts. Zero until the reader has matched the refunds."""


def add_up(parts: Iterable[Totals]) -> Totals:
    return Totals(*map(sum, zip(*parts, strict=True)))


class CashCount(NamedTuple):
    """The cash found in a drawer: a float if `z` is 0, or else the count of that Z report."""

    amount_minor: int
    z: int = 0
    signed_expected_minor: int = 0
    is_comparable: bool = True


class RunKeys(NamedTuple):
    """The ids in a run that a reader must compare with those of the register's other runs."""

    nonces: tuple[bytes, ...] = ()
    """The nonces of the sales that count in the run's totals."""
    refunds: tuple[tuple[bytes, int], ...] = ()
    """By tap id, the refund taps (positive) and receipts' refunds to wristbands (negative) that have not cancelled."""

    def join(self, other: RunKeys) -> RunKeys:
        refunds = tuple(net_refunds(self.refunds + other.refunds).items()) if other.refunds else self.refunds
        return RunKeys(self.nonces + other.nonces, refunds)


_NO_KEYS: Final = RunKeys()


def net_refunds(refunds: Iterable[tuple[bytes, int]]) -> dict[bytes, int]:
    """Cancel each refund tap against its receipt. The positive amounts that remain are credits without a receipt.

    >>> net_refunds([(b"cups", 400), (b"allowance", 3000), (b"cups", -400)])
    {b'allowance': 3000}
    """
    net = Counter[bytes]()
    for tap_id, amount_minor in refunds:
        net[tap_id] += amount_minor
    return {tap_id: amount_minor for tap_id, amount_minor in net.items() if amount_minor}


class Run(NamedTuple):
    """Consecutive entries of a log. A supplement is in the same run as the entry that it describes."""

    first_seq: int
    last_seq: int
    totals: Totals | None
    """None for an entry that arrived before its predecessor, which may be its supplement."""
    keys: RunKeys = _NO_KEYS
    cash_count: CashCount | None = None
    """The last entry, if it is a float or a count. No other entry of a run is."""


type Movement = tuple[int, Totals, RunKeys, CashCount | None]
"""The seq of one entry, followed by the last three fields of its run."""


def read_movements(entries: Iterable[Fields], genesis: Genesis, root: VenueRoot) -> Iterator[Movement]:
    """Yield the entries of one log that move or count money. Invalid ones are skipped, but taps are not validated."""
    latest: Supplement | None = None
    described_seq = -1
    for _, _, seq, _, _, kind, body in entries:
        supplement = latest if seq == described_seq else None
        try:
            if kind == _TAP:
                tap_id, operation, amount_minor = peek_tap(body)
                if amount_minor <= AMOUNT_MINOR_MAX:
                    keys = RunKeys(refunds=((tap_id, amount_minor),)) if operation in _REFUND_OPERATIONS else _NO_KEYS
                    yield seq, _tap_totals(operation, amount_minor, supplement), keys, None
            elif kind == _SALE:
                if supplement is not None or _NOTABLE_TENDER.search(body):
                    SALE.read_valid(body, genesis, root)
                    _, nonce, _, _, taps, postings, _ = read_sale(body)
                    rounding = rounding_postings(0 if supplement is None else supplement.rounding_minor)
                    refunds = tuple((tap_id, amount_minor) for tap_id, amount_minor in taps if amount_minor < 0)
                    yield seq, _receipt_totals(postings + rounding), RunKeys((nonce,), refunds), None
            elif kind == _TILL:
                yield _till_movement(seq, body, supplement)
            elif kind in SUPPLEMENT_KINDS:
                latest, described_seq = decode_supplement(body, kind), seq + 1
        except PeerError, IndexError:
            continue


@lru_cache(maxsize=4096)
def _tap_totals(operation: int, amount_minor: int, supplement: Supplement | None) -> Totals:
    postings = tap_postings(operation, amount_minor, supplement)
    return Totals(
        _debit(postings, SalesAccount.WRISTBANDS),
        -_debit(postings, SalesAccount.TOP_UPS) - _debit(postings, SalesAccount.PAYOUTS),
        *_cash(postings),
        amount_minor,
        _CONTROL_SIGNS.get(operation, 0) * amount_minor,
    )


def _receipt_totals(postings: Sequence[Posting]) -> Totals:
    paid = [
        posting.amount_minor
        for posting in postings
        if posting.is_tender and posting.method is not PaymentMethod.WRISTBAND
    ]
    return Totals(sum(paid), 0, *_cash(postings), sum(map(abs, paid)), 0, sum(paid))


def _till_movement(seq: int, body: bytes, supplement: Supplement | None) -> Movement:
    till = decode_till(body)
    amount_minor, cash_count = till.amount_minor + (0 if supplement is None else supplement.excess_minor), None
    if till.closing is not None:
        cash_count = CashCount(amount_minor, till.closing.z, till.closing.expected_minor, till.note != NO_FLOAT)
    elif till.what is TillAction.FLOAT:
        cash_count = CashCount(amount_minor)
    return seq, Totals(0, 0, *_cash(till_postings(till.what, amount_minor))), _NO_KEYS, cash_count


def _debit(postings: Iterable[Posting], account: SalesAccount) -> int:
    return sum(posting.amount_minor for posting in postings if posting.account is account)


def _cash(postings: Iterable[Posting]) -> tuple[int, int]:
    amounts = [posting.amount_minor for posting in postings if posting.account is SalesAccount.DRAWER]
    return sum(amounts), sum(map(bool, amounts))


def _encode_page(page: list[Run]) -> list[object]:
    return [
        (first_seq, last_seq, _encode_totals(totals), keys.nonces, keys.refunds, _encode_count(cash_count))
        for first_seq, last_seq, totals, keys, cash_count in page
    ]


def _decode_page(rows: Any) -> list[Run]:
    return [
        Run(first_seq, last_seq, _decode_totals(totals), _decode_keys(nonces, refunds), _decode_count(cash_count))
        for first_seq, last_seq, totals, nonces, refunds, cash_count in rows
    ]


def _decode_keys(nonces: Iterable[bytes], refunds: Iterable[Any]) -> RunKeys:
    return RunKeys(tuple(nonces), tuple(map(tuple, refunds)))


def _encode_totals(totals: Totals | None) -> tuple[int, ...] | None:
    if totals is None:
        return None
    return (
        totals.sales_minor,
        totals.top_ups_minor,
        totals.cash_minor,
        totals.cash_postings,
        totals.recorded_minor,
        totals.control_minor,
        totals.other_sales_minor,
    )


def _decode_totals(row: Sequence[int] | None) -> Totals | None:
    if row is None:
        return None
    sales, top_ups, cash, cash_postings, recorded, control, other_sales = row
    return Totals(
        sales_minor=sales,
        top_ups_minor=top_ups,
        cash_minor=cash,
        cash_postings=cash_postings,
        recorded_minor=recorded,
        control_minor=control,
        other_sales_minor=other_sales,
    )


def _encode_count(count: CashCount | None) -> tuple[int, ...] | None:
    if count is None:
        return None
    return count.amount_minor, count.z, count.signed_expected_minor, count.is_comparable


def _decode_count(row: Sequence[int] | None) -> CashCount | None:
    if row is None:
        return None
    amount_minor, z, signed_expected_minor, is_comparable = row
    return CashCount(
        amount_minor=amount_minor, z=z, signed_expected_minor=signed_expected_minor, is_comparable=bool(is_comparable)
    )


class RunningTotalsView:
    """The runs of the selling devices' money logs. `own_logs` are left out, so that a tap does no work here."""

    def __init__(self, root: VenueRoot, own_logs: AbstractSet[bytes], tables: Tables) -> None:
        self._root, self._own_logs = root, own_logs
        self._pages: Table[list[Run]] = tables.open("running totals", encode=_encode_page, decode=_decode_page)
        """By log id and the page number of the runs' last seqs."""

    def fold(self, batch: EntryBatch, genesis: Genesis) -> None:
        log_id, entries, first_seq = batch.log_id, batch.fields, batch.first_seq
        if log_id in self._own_logs:
            return
        if first_seq and entries[0][KIND] not in SUPPLEMENT_KINDS and not self._covers(log_id, first_seq - 1):
            self._add(log_id, Run(first_seq, first_seq, None))
            entries, first_seq = entries[1:], first_seq + 1
        parts, keys = list[Totals](), _NO_KEYS
        for seq, totals, entry_keys, cash_count in read_movements(entries, genesis, self._root):
            parts.append(totals)
            if entry_keys is not _NO_KEYS:
                keys = keys.join(entry_keys)
            if cash_count is not None or seq - first_seq >= RUN_ENTRIES - 1:
                self._add(log_id, Run(first_seq, seq, add_up(parts), keys, cash_count))
                first_seq, parts, keys = seq + 1, [], _NO_KEYS
        last_seq = next((fields[SEQ] for fields in reversed(entries) if fields[KIND] not in SUPPLEMENT_KINDS), -1)
        if first_seq <= last_seq:
            self._add(log_id, Run(first_seq, last_seq, add_up(parts), keys))

    def runs(self) -> dict[bytes, list[Run]]:
        """Return each log's runs, ordered by their first seqs."""
        by_log: defaultdict[bytes, list[Run]] = defaultdict(list)
        for key, page in self._pages.items():
            by_log[key[:LOG_ID_BYTES]] += page
        return {log_id: sorted(runs, key=lambda run: run[:2]) for log_id, runs in by_log.items()}

    def _covers(self, log_id: bytes, seq: int) -> bool:
        """Return True if a run ends at `seq`, which shows that the entry there is no supplement."""
        return any(run.last_seq == seq for run in reversed(self._pages.get(_page_key(log_id, seq)) or ()))

    def _add(self, log_id: bytes, run: Run) -> None:
        page = self._pages.edit(_page_key(log_id, run.last_seq), list)
        for index in reversed(range(len(page))):
            known = page[index]
            if known.first_seq <= run.first_seq and run.last_seq <= known.last_seq:
                return
            if known.last_seq + 1 == run.first_seq:
                if (joined := _join(known, run)) is not None:
                    page[index] = joined
                    return
                break
        page.append(run)


def _page_key(log_id: bytes, seq: int) -> bytes:
    return log_id + (seq // _PAGE_ENTRIES).to_bytes(4, "big")


def _join(first: Run, second: Run) -> Run | None:
    is_too_long = second.last_seq - first.first_seq >= RUN_ENTRIES
    if first.totals is None or second.totals is None or first.cash_count is not None or is_too_long:
        return None
    totals = Totals(*map(add, first.totals, second.totals, strict=True))
    return Run(first.first_seq, second.last_seq, totals, first.keys.join(second.keys), second.cash_count)
