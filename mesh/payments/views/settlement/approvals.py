"""The approvals that reserve money in wristbands' accounts.

An approval is *outstanding* until it is released, or its tap is known, whether valid or not. It is *open* if it is
outstanding and the settlement service has granted it. That outlasts a revocation: a lost till may have paid it out.
Order and duplicates of entries do not matter.
"""

from collections.abc import Iterable, Iterator
from collections.abc import Set as AbstractSet
from contextlib import suppress

from mesh.core.certificate import DeviceCertificate
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.approval_release import may_release
from mesh.payments.entries.transaction import Transaction
from mesh.payments.formats.approval import Approval, decode_release, parse_approval
from mesh.payments.formats.online_check import CARD_BYTES, decode_check_request, decode_check_response
from mesh.payments.views.settlement.online_checks import OnlineChecksView
from mesh.payments.views.wristbands.view import WristbandsView


def is_used(approval: Approval, transactions: Iterable[Transaction]) -> bool:
    return any(approval.is_used_by(txn.author, txn.tap_id) for txn in transactions)


class ApprovalsView:
    """The approvals for more than 0. `own_logs` is not copied, so the caller can add to it later."""

    def __init__(
        self, checks: OnlineChecksView, cards: WristbandsView, own_logs: AbstractSet[bytes], tables: Tables
    ) -> None:
        self._checks, self._cards, self._own_logs = checks, cards, own_logs
        self._is_released: Table[dict[bytes, bool]] = tables.open("approvals")
        """By wristband id and subject."""
        self._requested: Table[bool] = tables.open("own approval requests")
        """The wristband id and subject of each that this device has requested and not released."""

    def fold_request(self, log_id: bytes, body: bytes) -> None:
        """Add a CHECK_REQUEST. Those of other devices reserve nothing until they are granted."""
        if log_id not in self._own_logs:
            return
        with suppress(PeerError):
            request = decode_check_request(body)
            if self._add(request.card, request.record_hash):
                self._requested[request.card + request.record_hash] = True

    def fold_response(self, body: bytes) -> None:
        """Add a CHECK_ANSWER, after the online checks view has verified it."""
        with suppress(PeerError):
            response = decode_check_response(body)
            if self._checks.has_response(response.card, response.record_hash):
                self._add(response.card, response.record_hash)

    def fold_release(self, author: DeviceCertificate, body: bytes) -> None:
        """Add an APPROVAL_RELEASE. An invalid one is ignored."""
        with suppress(PeerError):
            approval = decode_release(body)
            if may_release(author, approval):
                self._is_released.edit(approval.card, dict)[approval.subject] = True
                self._requested.pop(approval.card + approval.subject)

    def _add(self, card: bytes, subject: bytes) -> bool:
        """Note a check. Return True if it is for an approval that may reserve money, and is not released."""
        approval = parse_approval(card, subject)
        if approval is None or not approval.amount_minor:
            return False
        return not self._is_released.edit(card, dict).setdefault(subject, False)

    def known(self, card: bytes) -> list[Approval]:
        """Return a wristband's approvals in any state."""
        parsed = (parse_approval(card, subject) for subject in sorted(self._is_released.get(card) or ()))
        return [approval for approval in parsed if approval is not None]

    def is_released(self, approval: Approval) -> bool:
        return (self._is_released.get(approval.card) or {}).get(approval.subject, False)

    def is_own(self, approval: Approval) -> bool:
        """Return True if this device requested the approval, and it is not released."""
        return approval.card + approval.subject in self._requested

    def open(self, card: bytes) -> list[Approval]:
        outstanding = self._outstanding(self.known(card))
        return [approval for approval in outstanding if self._is_granted(approval)]

    def all_open(self) -> list[Approval]:
        """Return the open approvals of all wristbands, ordered by wristband id."""
        return [approval for card in sorted(self._is_released) for approval in self.open(card)]

    def released_unused(self, devices: AbstractSet[bytes]) -> list[Approval]:
        """Return these key ids' released approvals that no known tap uses. A release hides whether one was granted."""
        if not devices:
            return []
        known = (approval for card in sorted(self._is_released) for approval in self.known(card))
        released = (approval for approval in known if approval.device in devices and self.is_released(approval))
        return [approval for approval in released if not self._is_used(approval)]

    def own_outstanding(self) -> tuple[Approval, ...]:
        """Return this device's outstanding approvals, granted or not."""
        parsed = (parse_approval(key[:CARD_BYTES], key[CARD_BYTES:]) for key in sorted(self._requested))
        return tuple(self._outstanding(approval for approval in parsed if approval is not None))

    def _outstanding(self, approvals: Iterable[Approval]) -> Iterator[Approval]:
        return (approval for approval in approvals if not self.is_released(approval) and not self._is_used(approval))

    def _is_used(self, approval: Approval) -> bool:
        account = self._cards.account(approval.card)
        return is_used(approval, (*account.counted, *account.uncounted))

    def _is_granted(self, approval: Approval) -> bool:
        response = self._checks.answer(approval.card, approval.subject)
        return response is not None and approval.is_granted(response.verdict, response.allowed_minor)
