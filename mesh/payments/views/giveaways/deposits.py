"""The deposits that each register has charged and returned, by its receipts (spec/check.md, "Deposit returns").

An order counts with its net deposits, however it was paid, so exchanging a cup counts as nothing. Receipts count
whether or not they are trusted, so that a fork resets no cap.
"""

import re
from bisect import bisect_left, insort
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import takewhile
from struct import Struct
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.core.log_flags import stated_bar_tag, stated_night
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.sale import NONCE_BYTES, SALE, LineKind, OrderLine

_DEPOSIT_KINDS: Final = bytes([LineKind.CUP_OUT, LineKind.CUP_BACK])
_DEPOSIT_LINE: Final = re.compile(b"\x89[%b]" % _DEPOSIT_KINDS)
"""The first CBOR bytes of such a line. Searching for them avoids decoding most other sales."""
_SALE: Final = int(Kind.SALE)
_ROW: Final = Struct(f">{NONCE_BYTES}s{NONCE_BYTES}sq")
"""The nonces of an order and of one of its receipts, and that receipt's net deposits."""


def net_deposits_minor(lines: Sequence[OrderLine]) -> int:
    """Return the deposits charged, less those returned."""
    return sum(line.gross_minor for line in lines if line.kind in _DEPOSIT_KINDS)


class DepositTotals(NamedTuple):
    """The sums of one register at one bar in one night."""

    genesis: Genesis
    night: int
    returned_minor: int
    """The net returns of the orders that have any. No other order lowers this."""
    excess_minor: int
    """All deposits returned, less all charged."""


class DepositsView:
    """Folding is idempotent and independent of order."""

    def __init__(self, root: VenueRoot, tables: Tables) -> None:
        self._root = root
        self._geneses: dict[bytes, Genesis] = {}
        self._totals: Table[list[int]] = tables.open("deposit totals", cached=True)
        self._rows: Table[list[bytes]] = tables.open("deposit receipts")
        """Sorted, in sixteen shards for each key of the totals."""

    def open_log(self, genesis: Genesis) -> None:
        if genesis.lane is Lane.MONEY and genesis.certificate.roles & SELLING:
            self._geneses[_key(genesis)] = genesis

    def fold(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of a selling device's money log. An invalid receipt is ignored."""
        for fields in batch.fields:
            if fields[KIND] == _SALE and _DEPOSIT_LINE.search(fields[BODY]):
                with suppress(PeerError):
                    sale = SALE.read_valid(fields[BODY], genesis, self._root)
                    if net_minor := net_deposits_minor(sale.order.lines):
                        self._add(_key(genesis), sale.nonce, sale.about, net_minor)

    def totals(self) -> Iterator[DepositTotals]:
        for key, genesis in self._geneses.items():
            returned_minor, excess_minor = self._totals.get(key) or (0, 0)
            yield DepositTotals(genesis, stated_night(genesis) or 1, returned_minor, excess_minor)

    def further_returns_minor(
        self, device: DeviceCertificate, night: int, nonce: bytes, about: bytes, net_minor: int
    ) -> int:
        """Return what a receipt would add to `returned_minor`: nothing if it is already recorded."""
        order = _order_of(nonce, about, net_minor)
        prefix = _night_key(device, night)
        shards = (_shard(key, order) for key in self._geneses if key.startswith(prefix))
        rows = sorted(row for shard in shards for row in self._rows.get(shard) or ())
        return 0 if _ROW.pack(order, nonce, net_minor) in rows else _further_returns(rows, order, net_minor)

    def _add(self, key: bytes, nonce: bytes, about: bytes, net_minor: int) -> None:
        order = _order_of(nonce, about, net_minor)
        rows = self._rows.edit(_shard(key, order), list)
        row = _ROW.pack(order, nonce, net_minor)
        if row not in rows:
            returned_minor, excess_minor = self._totals.get(key) or (0, 0)
            self._totals[key] = [returned_minor + _further_returns(rows, order, net_minor), excess_minor - net_minor]
            insort(rows, row)


def _order_of(nonce: bytes, about: bytes, net_minor: int) -> bytes:
    """Refunding what a sale charged is no return. Voiding a return is an order of its own, and so frees nothing."""
    return about if about and net_minor < 0 else nonce


def _further_returns(rows: Sequence[bytes], order: bytes, net_minor: int) -> int:
    receipts = takewhile(lambda row: row.startswith(order), rows[bisect_left(rows, order) :])
    before_minor: int = sum(minor for _, _, minor in map(_ROW.unpack, receipts))
    return min(0, before_minor) - min(0, before_minor + net_minor)


def _key(genesis: Genesis) -> bytes:
    return _night_key(genesis.certificate, stated_night(genesis) or 1) + stated_bar_tag(genesis)


def _night_key(device: DeviceCertificate, night: int) -> bytes:
    return device.log_key + night.to_bytes(2)


def _shard(key: bytes, order: bytes) -> bytes:
    return key + bytes([order[0] >> 4])
