"""A wristband's balance before and after a manager's decision that is not signed yet."""

from collections.abc import Mapping
from typing import cast

from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.carry import carry_over, without_carry_over
from mesh.payments.views.wristbands.reissues import find_predecessors
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.statement import wristband_statement
from mesh.payments.views.wristbands.witnesses import Wristbands, WristbandSource


def preview_balance(source: WristbandSource, card: bytes, drafts: Mapping[bytes, WristbandAccount]) -> tuple[int, int]:
    """Return the balance now, and with these accounts in place of the current ones."""
    drafted = source._replace(cards=cast("Wristbands", _DraftedWristbands(source.cards, drafts)))
    return wristband_statement(source, card).signed_minor, wristband_statement(drafted, card).signed_minor


class _DraftedWristbands:
    def __init__(self, cards: Wristbands, drafts: Mapping[bytes, WristbandAccount]) -> None:
        self._cards, self._drafts = cards, drafts

    def __getattr__(self, name: str) -> object:
        return getattr(self._cards, name)

    def account(self, card: bytes) -> WristbandAccount:
        return carry_over(cast("Wristbands", self), card)

    def own_account(self, card: bytes) -> WristbandAccount:
        return without_carry_over(self._drafts.get(card) or self._cards.own_account(card))

    def predecessors(self, card: bytes) -> list[WristbandAccount]:
        replaces = {member: self._cards.replaced_by_reissue(member) for member in with_predecessors(self._cards, card)}
        return list(find_predecessors(card, self.account, replaces))
