"""The view of all registers' GIVEAWAY entries, and their totals by cashier and reason."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from struct import Struct
from typing import Final

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.entry import LOG_ID_BYTES
from mesh.core.kinds import Kind
from mesh.core.log_flags import stated_night
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND, SEQ
from mesh.payments.entries.giveaway import Giveaway, GiveawayReason, decode_giveaway
from mesh.payments.views.giveaways.rules import RULES
from mesh.payments.views.lists.staff import cashier_label
from mesh.replication.trust import TrustView

_KEY: Final = Struct(f">IH{LOG_ID_BYTES}s")
"""The cashier, the night that the log states, and its id."""
type _Row = tuple[int, bytes, bytes, int, list[list[int]]]
"""The seq, entry id, reference, supervisor and amounts."""
# Looking up an enum member is slow, and a festival has many deposit returns.
_GIVEAWAY, _REASONS = int(Kind.GIVEAWAY), tuple(GiveawayReason)


class GiveawaysView:
    def __init__(self, trust: TrustView, tables: Tables) -> None:
        self._trust = trust
        self._rows: Table[list[_Row]] = tables.open("giveaways", decode=lambda rows: list(map(tuple, rows)))

    def fold(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of a selling device's money log. A malformed entry is ignored."""
        for fields, entry_id in zip(batch.fields, batch.ids, strict=True):
            if fields[KIND] == _GIVEAWAY:
                with suppress(PeerError):
                    self._add(batch.log_id, fields[SEQ], entry_id, genesis, decode_giveaway(fields[BODY]))

    def _add(self, log_id: bytes, seq: int, entry_id: bytes, genesis: Genesis, giveaway: Giveaway) -> None:
        rows = self._rows.edit(_KEY.pack(giveaway.cashier, stated_night(genesis) or 1, log_id), list)
        amounts = [[int(reason), minor] for reason, minor in giveaway.amounts.items()]
        index = bisect_left(rows, row := (seq, entry_id, giveaway.reference, giveaway.supervisor, amounts))
        if rows[index : index + 1] != [row]:
            rows.insert(index, row)

    def select(self, is_wanted: Callable[[int, int, bytes], bool]) -> Iterator[tuple[bytes, int, Giveaway]]:
        """Yield each trusted giveaway once, after its log id and seq, in the order of cashiers.

        `is_wanted` gets a cashier, the night that a log states, and its id.
        """
        seen = set[bytes]()
        for key in sorted(key for key in self._rows if is_wanted(*_KEY.unpack(key))):
            cashier, _, log_id = _KEY.unpack(key)
            for seq, entry_id, reference, supervisor, pairs in self._rows[key]:
                if not (reference and reference in seen) and self._trust.counts(log_id, seq, entry_id):
                    seen.add(reference)
                    amounts = {_REASONS[reason]: minor for reason, minor in pairs}
                    yield log_id, seq, Giveaway(amounts, cashier, supervisor, reference)

    def of_cashier(self, cashier: int, night: int) -> list[Giveaway]:
        """Return a cashier's giveaways at all registers that were in this night."""
        return [one for *_, one in self.select(lambda number, stated, _: (number, stated) == (cashier, night))]


@dataclass(frozen=True, slots=True)
class GiveawayTotal:
    cashier: str
    """Empty if nobody was signed in."""
    reason: str
    """The name of a `GiveawayReason`, in lower case."""
    count: int
    amount_minor: int
    """Negative for a reversal."""
    approved_minor: int
    supervisors: tuple[str, ...]
    registers: tuple[str, ...]

    @property
    def label(self) -> str:
        return RULES[GiveawayReason[self.reason.upper()]].label


def total_giveaways(giveaways: Iterable[tuple[str, Giveaway]], names: Mapping[int, str]) -> tuple[GiveawayTotal, ...]:
    """Sum giveaways, each given after its register's name. `names` has the cashiers by number."""
    groups = defaultdict[tuple[int, GiveawayReason], list[tuple[int, int, str]]](list)
    for register, giveaway in giveaways:
        for reason, minor in giveaway.amounts.items():
            signed_minor = -minor if reason is GiveawayReason.REVERSAL else minor
            groups[giveaway.cashier, reason].append((signed_minor, giveaway.supervisor, register))
    return tuple(
        GiveawayTotal(
            cashier_label(names, cashier),
            reason.name.lower(),
            len(group),
            sum(minor for minor, _, _ in group),
            sum(minor for minor, supervisor, _ in group if supervisor),
            tuple(sorted({cashier_label(names, supervisor) for _, supervisor, _ in group if supervisor})),
            tuple(sorted({register for _, _, register in group})),
        )
        for (cashier, reason), group in sorted(groups.items())
    )
