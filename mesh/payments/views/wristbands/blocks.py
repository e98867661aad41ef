"""The wristbands that the office has blocked as lost (docs/spec/blocks.md).

Blocks form an observed-remove set: a manager lifts only those that they know of, so another office's block survives.
"""

from collections.abc import Callable, Collection
from contextlib import suppress

from mesh.core.kinds import Role
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.wristband_block import WristbandBlock, decode_wristband_block
from mesh.payments.formats.tap_labels import CONFIRMED_OWNER
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import replacements, with_successors
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.payments.views.wristbands.witnesses import Wristbands
from mesh.replication.trust import TrustView
from mesh.values import replace

type _Row = tuple[bytes, int, bytes, int, bool]
"""An entry's log id, seq and id, and its block's `blocked_ms` and `is_lifted`."""


class BlocksView:
    def __init__(self, trust: TrustView, tables: Tables | None = None) -> None:
        self._trust = trust
        tables = Tables() if tables is None else tables
        self._entries: Table[list[_Row]] = tables.open("blocks", decode=lambda rows: [*map(tuple, rows)], cached=True)
        """By wristband, in order. A season has thousands, which a start must not fold again."""
        self.on_changed: Callable[[bytes], None] = lambda wristband: None
        """Observer of each entry that is added."""

    def fold(self, log_id: bytes, seq: int, entry_id: bytes, roles: Collection[Role], body: bytes) -> None:
        """Add an entry. It is ignored if it is malformed or not from a manager."""
        if Role.MANAGER in roles:
            with suppress(PeerError):
                block = decode_wristband_block(body)
                row = log_id, seq, entry_id, block.blocked_ms, block.is_lifted
                self._entries[block.wristband] = sorted({row, *(self._entries.get(block.wristband) or ())})
                self.on_changed(block.wristband)

    def wristbands(self) -> list[bytes]:
        return sorted(self._entries)

    def history(self, wristband: bytes) -> dict[WristbandBlock, tuple[bytes, int]]:
        """Return the latest state of each of a wristband's blocks, with the log id and seq of its entry."""
        trusted = {
            WristbandBlock(wristband, blocked_ms, is_lifted): (log_id, seq)
            for log_id, seq, entry_id, blocked_ms, is_lifted in self._entries.get(wristband) or ()
            if not self._trust.is_cut_off(log_id, seq, entry_id)
        }
        lifted = {replace(block, is_lifted=False) for block in trusted if block.is_lifted}
        return {block: position for block, position in trusted.items() if block not in lifted}

    def in_force(self, wristband: bytes, cards: Wristbands) -> list[WristbandBlock]:
        """Return a wristband's own blocks, and those that it inherits through replacements without the PIN."""
        blocks = [block for member in _unconfirmed_chain(cards, wristband) for block in self.history(member)]
        lifted_ms = {block.blocked_ms for block in blocks if block.is_lifted}
        return [block for block in blocks if block.blocked_ms not in lifted_ms]

    def blocked_ms(self, wristband: bytes, cards: Wristbands) -> int | None:
        """Return the time of the earliest block in force, if any."""
        return min((block.blocked_ms for block in self.in_force(wristband, cards)), default=None)

    def all_blocked(self, cards: WristbandsView) -> dict[bytes, int]:
        """Return :meth:`blocked_ms` for every blocked wristband, in the order of their ids."""
        replaced = set(self._entries).intersection(cards.reissued_cards())  # Following one computes its account.
        candidates = sorted({*self._entries, *with_successors(cards, replaced, origin=b"")})
        return {card: time_ms for card in candidates if (time_ms := self.blocked_ms(card, cards)) is not None}

    def was_reported(self, wristband: bytes, cards: Wristbands) -> bool:
        return bool(self.history(wristband) or self.in_force(wristband, cards))


def _unconfirmed_chain(cards: Wristbands, wristband: bytes) -> list[bytes]:
    """Return a wristband and its predecessors, back to the last replacement whose owner was confirmed."""
    chain = [wristband]
    for new in chain:
        for old in sorted(cards.replaced_by_reissue(new).difference(chain)):
            reissues = outgoing_reissues(cards.account(old))
            if new in replacements(cards, old, [tap for tap in reissues if not tap.tap_id.startswith(CONFIRMED_OWNER)]):
                chain.append(old)
    return chain
