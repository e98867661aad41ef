"""The ways to move money that the histories must reach. A new kind or reason is required until it is exempted here."""

from collections.abc import Iterator
from enum import Enum
from typing import Final

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.bank_payout import ReversalReason, decode_payout_reversal
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import decode_sale
from mesh.payments.entries.supplement import decode_supplement
from mesh.payments.entries.tap_body import decode_tap
from tests.simulators.people.station import Station

_NO_MONEY: Final = """
    FORK_PROOF BUNDLE_KEY CARD_KEY CHIP_KEY CARRIED CATALOGUE STAFF SUPERVISORS FISCAL_MARK SUCCESSION ACK_BATCH RULES
    DOUBLE_SPEND TILL STOCK NIGHT_END PRINT LATENCY HEARTBEAT HEALTH CLOCKS CONFIRMATION FIRST_NIGHT REISSUE_OVERRIDE
    TRADER_STATEMENT ADJUSTED_STATEMENT BACKEND_PROGRESS BACKEND_REQUEST ALLOWANCE_NOTICE STANDINGS METERED RELEASE
    STOCK_COUNT UNATTRIBUTED UNFINISHED_DEPOSITS SOLD_OUT
"""
"""The kinds that change no balance and no amount due."""


def _name(member: Enum) -> str:
    return f"{type(member).__name__}.{member.name}"


REQUIRED: Final = frozenset(
    _name(member)
    for table in (Kind, Reason, Operation, PaymentMethod, ReversalReason, CaseAction)
    for member in table
    if member is not PaymentMethod.GIVEN and (table is not Kind or member.name not in _NO_MONEY.split())
)


def reached(office: Station) -> set[str]:
    """Return what the office's logs have of those."""
    return set(map(_name, _members(office))) & REQUIRED


def _members(office: Station) -> Iterator[Enum]:
    cards = office.cards
    yield from (one.body.reason for one in cards.adjustments() if any(one.body.amounts) or one.body.posts_taps)
    yield from (one.body.action for card in cards.cards() for one in cards.account(card).decisions)
    for log_id in office.geneses:
        for seq in range(office.held_seq(log_id) + 1):
            for entry in map(decode_entry, office.process.store_of(log_id).read_at(log_id, seq)):
                yield Kind(entry.kind)
                match entry.kind:
                    case Kind.TAP:
                        yield decode_tap(entry.body).operation
                    case Kind.SALE:
                        yield from (PaymentMethod(tender.kind) for tender in decode_sale(entry.body).tenders)
                    case Kind.SUPPLEMENT | Kind.TICKET_SUPPLEMENT:
                        yield decode_supplement(entry.body).method
                    case Kind.PAYOUT_REVERSAL:
                        yield decode_payout_reversal(entry.body).reason
