"""Names and panel texts of tap operations. docs/spec/tap.md defines their effect on accounts."""

from collections.abc import Collection
from enum import Enum
from typing import Final, NamedTuple

from mesh.core.kinds import Operation, Role
from mesh.messages import Message, _


class Handover(Enum):
    """The goods or cash exchanged for an operation. After a torn tap, only staff know whether that happened."""

    GOODS = "goods"
    CASH = "cash"
    NOTHING = "nothing"


TOP_UPS: Final = frozenset({Operation.ISSUE, Operation.TOP_UP})
SHOWS_NUMBER: Final = frozenset({*TOP_UPS, Operation.REISSUE})
"""The operations whose result shows the wristband's number, which the guest needs after a loss."""
PAYS_GUEST: Final = frozenset({Operation.VOID, Operation.REFUND})
"""The operations of an order whose money goes to the guest, whichever method moves it."""
CASH_DIRECTIONS: Final = {**dict.fromkeys(TOP_UPS, 1), Operation.PAYOUT: -1}
"""The sign with which an operation's amount enters the drawer, unless a bank card pays it."""
WITHOUT_RECEIPT: Final = frozenset({*CASH_DIRECTIONS, Operation.REFUND})
"""The operations that staff enter without a sale, and whose cashier a supplement therefore records."""


class OperationInfo(NamedTuple):
    """`name` appears in JSON output. `instruction` tells staff what to do after the green light."""

    name: str
    amount_text: Message
    handover: Handover
    waiting_title: str
    done_title: str
    instruction: str = ""


OPERATIONS: Final = {
    Operation.ISSUE: OperationInfo(
        "issue", _("issue of {amount}"), Handover.CASH, _("NEW WRISTBAND"), _("READY TO USE")
    ),
    Operation.TOP_UP: OperationInfo("top-up", _("top-up of {amount}"), Handover.CASH, _("TOP-UP"), _("TOPPED UP")),
    Operation.SALE: OperationInfo("sale", _("sale of {amount}"), Handover.GOODS, _("TO PAY"), _("PAID"), _("Serve.")),
    Operation.VOID: OperationInfo(
        "void",
        _("void of {amount}"),
        Handover.NOTHING,
        _("REFUND"),
        _("REFUNDED"),
        _("Refunded to the wristband."),
    ),
    Operation.REFUND: OperationInfo("refund", _("refund of {amount}"), Handover.NOTHING, _("REFUND"), _("REFUNDED")),
    Operation.DEPOSIT_RETURN: OperationInfo(
        "deposit return", _("refund of {amount}"), Handover.NOTHING, _("REFUND"), _("REFUNDED")
    ),
    Operation.PAYOUT: OperationInfo(
        "payout",
        _("payout of {amount}"),
        Handover.CASH,
        _("PAYOUT"),
        _("PAID OUT"),
        _("Hand over this amount in cash."),
    ),
    Operation.REISSUE: OperationInfo(
        "reissue", _("balance transfer of {amount}"), Handover.NOTHING, _("BALANCE TRANSFER"), _("READY TO USE")
    ),
}
REPAYMENT: Final = OperationInfo(
    "sale", _("repayment of {amount}"), Handover.NOTHING, _("REPAYMENT"), _("REPAID"), _("Nothing to hand over.")
)
"""A debit within a refund: the guest pays back a deposit that was returned."""
TOP_UP_VOID: Final = OperationInfo(
    "top-up void", _("top-up void of {amount}"), Handover.NOTHING, _("VOID TOP-UP"), _("VOIDED")
)
"""A payout that takes back all or part of a top-up. No money is returned before its result is shown."""
TICKET_CREDIT: Final = OperationInfo(
    "top-up",
    _("ticket credit of {amount}"),
    Handover.NOTHING,
    _("TICKET CREDIT"),
    _("TOPPED UP"),
    _("Paid with the ticket: take no cash."),
)
BALANCE_SYNC: Final = OperationInfo(
    "reissue", _("balance sync of {amount}"), Handover.NOTHING, _("SYNC BALANCE"), _("READY TO USE")
)
"""A reissue onto the same wristband, which raises its balance to that of its account."""
CREDIT: Final = OperationInfo(
    "refund",
    _("credit without receipt of {amount}"),
    Handover.NOTHING,
    _("CREDIT"),
    _("CREDITED"),
    _("Credit without receipt"),
)
CREW_ALLOWANCE: Final = OperationInfo(
    "refund",
    _("crew allowance of {amount}"),
    Handover.NOTHING,
    _("CREW ALLOWANCE"),
    _("ALLOWANCE ADDED"),
    _("Take no cash."),
)


def signed_operation(operation: Operation, roles: Collection[Role]) -> Operation:
    """Return the operation of the TAP entry. A register that is no till can refund nothing but returned deposits."""
    return Operation.DEPOSIT_RETURN if operation is Operation.REFUND and Role.TILL not in roles else operation


def operation_info(operation: Operation, *, is_refund: bool) -> OperationInfo:
    """Return the texts of an operation. `is_refund` is True if it is part of the refund of a sale."""
    return REPAYMENT if is_refund and operation is Operation.SALE else OPERATIONS[operation]
