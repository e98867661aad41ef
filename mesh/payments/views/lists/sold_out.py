"""The products that are sold out (docs/spec/register.md).

Of a product's SOLD_OUT entries, the one with the highest number wins, and then the one that says sold out. Without an
entry, the venue configuration decides, where earlier rules keep the switches. A season has thousands of entries, so
only each product's winner is read, unless a revocation has cut that off.
"""

from collections.abc import Collection
from typing import Final, NamedTuple

from mesh.core.kinds import Role
from mesh.core.row_format import RowFormat
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.fields import UINT32_MAX
from mesh.payments.entries.sold_out import SoldOutSwitch, decode_sold_out
from mesh.payments.views.config.document import VenueConfig, VenueConfigView
from mesh.replication.trust import TrustView

_PRODUCT_BYTES: Final = 4


class SignedSwitch(NamedTuple):
    """Of two switches of one product, the greater wins."""

    product: int
    number: int
    is_sold_out: bool
    log_id: bytes
    seq: int
    entry_id: bytes
    time_ms: int


_ROW: Final = RowFormat(SignedSwitch, ("product", "number", "is_sold_out", "log_id", "seq", "entry_id", "time_ms"))


class SoldOutView:
    def __init__(self, trust: TrustView, config: VenueConfigView, tables: Tables | None = None) -> None:
        self._trust, self._config = trust, config
        tables = Tables() if tables is None else tables
        self._all: Table[SignedSwitch] = tables.open("sold-out switches", decode=_ROW.decode, encode=_ROW.encode)
        """By entry id."""
        self._greatest: Table[SignedSwitch] = tables.open(
            "greatest sold-out switches", decode=_ROW.decode, encode=_ROW.encode, cached=True
        )
        """By product, whether trusted or not."""
        self._in_force: dict[int, SignedSwitch] = {}
        self._trust_version: int | None = None
        """That for which `_in_force` is valid."""
        self._products: tuple[VenueConfig | None, frozenset[int]] | None = None
        """The result of :meth:`products` for `_in_force` and this configuration."""

    def fold(
        self, log_id: bytes, seq: int, entry_id: bytes, roles: Collection[Role], body: bytes, *, time_ms: int
    ) -> None:
        """Add an entry. It is ignored if it is malformed or not from a manager."""
        try:
            switch = decode_sold_out(body)
        except PeerError:
            return
        if Role.MANAGER in roles:
            row = SignedSwitch(switch.product, switch.number, switch.is_sold_out, log_id, seq, entry_id, time_ms)
            key = switch.product.to_bytes(_PRODUCT_BYTES)
            self._all[entry_id] = row
            self._greatest[key] = max(row, self._greatest.get(key) or row)
            self._trust_version = None

    def products(self) -> frozenset[int]:
        """Return the numbers of the products that cannot be ordered."""
        config = self._config.document()
        in_force = self._evaluate()
        if self._products is None or self._products[0] is not config:
            states = dict(() if config is None else config.sold_out_switches)
            states |= {product: row.is_sold_out for product, row in in_force.items()}
            self._products = config, frozenset(product for product, is_sold_out in states.items() if is_sold_out)
        return self._products[1]

    def in_force(self) -> list[SignedSwitch]:
        """Return the winning entry of each product that has one, by product."""
        return sorted(self._evaluate().values())

    def authors(self) -> set[int]:
        """Return the serials of the managers whose entries win, or would without their revocation."""
        return {serial for _, row in self._greatest.items() if (serial := self._trust.author(row.log_id)) is not None}

    def draft(self, product: int, *, is_sold_out: bool, now_ms: int) -> SoldOutSwitch:
        """Return the switch that supersedes the one in force, and earlier ones that a restore or a cutoff hides."""
        current = self._evaluate().get(product)
        number = max(1 if current is None else current.number + 1, now_ms // 1000)
        return SoldOutSwitch(product, min(number, UINT32_MAX), is_sold_out)

    def _evaluate(self) -> dict[int, SignedSwitch]:
        if self._trust_version != self._trust.version:
            rows = [row for _, row in self._greatest.items()]
            if any(map(self._is_cut_off, rows)):
                rows = sorted(row for _, row in self._all.items() if not self._is_cut_off(row))
            self._in_force, self._trust_version = {row.product: row for row in rows}, self._trust.version
            self._products = None
        return self._in_force

    def _is_cut_off(self, row: SignedSwitch) -> bool:
        return self._trust.is_cut_off(row.log_id, row.seq, row.entry_id)
