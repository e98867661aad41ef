"""Ties each approval that this reader requests to one order, and releases it if that order ends without its tap."""

from collections.abc import Callable, Iterable

from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import CREDITS, HASH_PREFIX_BYTES
from mesh.payments.formats.approval import Approval, tap_digest
from mesh.payments.formats.online_check import CheckRequest
from mesh.values import replace
from reader.orders.intent import Basket
from reader.tap import phases
from reader.tap.state import TapState
from reader.wristbands.authorisation import PresentedWristband
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus


def approval_for(request: CheckRequest, basket: Basket, presented: PresentedWristband, device: bytes) -> Approval:
    """Return the approval that an order needs. `device` is this device's key id."""
    is_reissue = basket.operation is Operation.REISSUE
    attempt = (presented.replaced if is_reissue else presented.settlement).next_attempt
    record = request.record_hash[:HASH_PREFIX_BYTES]
    return Approval(request.card, record, device, tap_digest(basket.tap_id), attempt, _debit_minor(basket), is_reissue)


def for_order(presented: PresentedWristband, basket: Basket, state: TapState) -> PresentedWristband:
    """Drop any check that another order requested, and count the torn debits that may be on a copy of this chip."""
    torn = (intent for intent in state.torn_intents if intent.card == presented.card)
    debits = [intent.amount_minor for intent in torn if intent.operation not in CREDITS]
    settlement = _without_other_checks(presented.settlement, basket).with_unfinished(debits)
    return replace(presented, settlement=settlement, replaced=_without_other_checks(presented.replaced, basket))


def _without_other_checks(settlement: SettlementStatus, basket: Basket) -> SettlementStatus:
    approval = settlement.approval
    if approval is None or (approval.is_for(basket.tap_id) and approval.amount_minor == _debit_minor(basket)):
        return settlement
    return replace(settlement, approval=None, response=None, check_state=OnlineCheckState.NOT_YET)


def _debit_minor(basket: Basket) -> int:
    """Return what an approval must reserve. A reissue credits the presented wristband, but debits the old one."""
    is_credit = basket.operation in CREDITS and basket.operation is not Operation.REISSUE
    return 0 if is_credit else basket.amount_minor


class OutstandingApprovals:
    """The approvals that this reader has requested, and neither used nor released."""

    def __init__(self, approvals: Iterable[Approval]) -> None:
        self._approvals = list(approvals)

    def add(self, approval: Approval) -> list[Approval]:
        """Add a request. Return the earlier ones for the same tap, which must be released."""
        superseded = self._take(lambda other: other.tap == approval.tap)
        if approval.amount_minor:
            self._approvals.append(approval)
        return superseded

    def on_committed(self, tap_id: bytes) -> None:
        """Forget the tap's approval without a release, which could overtake the tap's entry."""
        self._take(lambda approval: approval.is_for(tap_id))

    def take_abandoned(self, state: TapState) -> list[Approval]:
        """Remove and return those that no order or torn tap can use any more."""
        return self._take(lambda approval: not any(map(approval.is_for, _taps_in_progress(state))))

    def _take(self, matches: Callable[[Approval], bool]) -> list[Approval]:
        taken = list(filter(matches, self._approvals))
        self._approvals = [approval for approval in self._approvals if approval not in taken]
        return taken


def _taps_in_progress(state: TapState) -> list[bytes]:
    tap_ids = [state.tap_id, *(opened.intent.tap_id for opened in state.open_intents)]
    match state.phase:
        case phases.IntentPending(draft=draft):
            tap_ids.append(draft.tap_id)
        case phases.Aborting(armed=Basket() as armed):
            tap_ids.append(armed.tap_id)  # It is charged next, with what was known when the wristband was read.
        case _:
            pass
    return tap_ids
