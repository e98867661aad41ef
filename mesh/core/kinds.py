"""Entry kinds, replication lanes, device roles and wristband operations.

These values are stored and sent on the wire, and never change meaning. An entry of an unknown kind is stored and
forwarded but has no effect, so a new feature takes a new number.
"""

from enum import Enum, IntEnum
from typing import Final


class Kind(IntEnum):
    """The type of an entry's body. The views, not replication, decide who may write each kind."""

    GENESIS = 0
    FORK_PROOF = 1
    REVOCATION = 2
    """The venue authority's signed revocation of a device. Any device may publish it."""
    VENUE_CHANGE = 3
    DEVICE = 4
    """A device certificate, published by a manager so that readers can verify wristband signatures offline."""
    RECEIPT = 5
    """A settlement acknowledgement (not a customer receipt)."""
    BUNDLE_KEY = 6
    """The encryption key for courier bundles, encrypted for each eligible device."""
    CARD_KEY = 7
    """The MAC key for wristband records on small chips, encrypted for each selling device."""
    CARRIED = 8
    """The entries that this device handed to a courier's phone; control lane."""
    CATALOGUE = 9
    """The price list."""
    STAFF = 10
    """Cashiers' names and PIN hashes."""
    FISCAL_MARK = 11
    """The settlement service's acknowledgement of sales submitted to the fiscal API; control lane."""
    SUCCESSION = 12
    """The settlement service's signed statement that earlier epochs of its ledger have ended; control lane."""
    ACK_BATCH = 13
    """The settlement service's acknowledgement of many logs under one signature; control lane."""
    DOUBLE_SPEND = 14
    """A proof that two taps consumed the same wristband record. Any device may publish it; control lane."""
    TAP = 16
    ABORT = 17
    CHECK_REQUEST = 18
    """A reader's request for an online check of a wristband that reached an offline limit; control lane."""
    CHECK_ANSWER = 19
    """The settlement service's signed response to an online check, published by a gateway; control lane."""
    END = 20
    """A reader's shutdown record: the head of its money log and its unresolved taps; control lane."""
    BORNE = 21
    """The venue's reimbursement of purchases made with a cloned wristband, signed by a till; money lane."""
    RULES = 22
    """The version of the payment rules that a selling device supports, published once; control lane."""
    SALE = 23
    """An order's lines and payments, committed together with the TAP that precedes it; money lane."""
    TILL = 24
    """A shift or cash drawer event: cashier change, cash in or out, or a count; money lane."""
    STOCK = 25
    """Stock delivered to or removed from bars; control lane."""
    SUPPLEMENT = 26
    """Further facts about the next TAP, SALE or TILL entry, such as cash rounding; money lane."""
    CLOSE = 27
    """A selling device's last entry of a night: the heads of all its money logs; control lane."""
    NIGHT_END = 28
    """A gateway's or manager's statement that a night has been archived; control lane."""
    WRITE_OFF = 29
    """A write-off as earlier releases read it; control lane."""
    CASE_DECISION = 30
    """A manager's decision to unblock, credit or write off a double spend; control lane."""
    PRINT = 31
    """A customer receipt was printed, as the original or as a numbered copy; money lane."""
    LATENCY = 32
    """Histograms of a reader's tap latency by stage; telemetry lane."""
    HEARTBEAT = 33
    """A running device's sign of life, with its links and the state of its uplink; telemetry lane."""
    APPROVAL_RELEASE = 34
    """The statement of a manager, or of the device that asked, that an approval will not be used; control lane."""
    ADJUSTMENT = 35
    """The top-up that the next tap corrects, or the reason for a credit without a receipt; money lane."""
    CARD_REFUND = 36
    """The refund to a bank card after the void of a top-up: that it is due, or its outcome; money lane."""
    REISSUE_OVERRIDE = 37
    """A manager's PIN allowed a till to replace a wristband without its access code; money lane."""
    CASE_RULING = 38
    """A CASE_DECISION that exempts the guest's own taps on a disputed branch; control lane."""
    TOP_UP_CREDIT = 39
    """A manager's credit for top-ups whose entries are lost or untrusted; control lane."""
    ABORTED_CREDIT = 40
    """The wristband of the torn credit that the preceding ABORT names; money lane."""
    CONFIRMATION = 41
    """A device's confirmation that bars have certain blocks, revocations or decisions; telemetry lane."""
    NIGHT_MARK = 42
    """The number of a night that was entered, opened, closed or archived, or that ended the event; control lane."""
    SIGN_OFF = 43
    """A manager's close, write-off or retirement of a device, with the log heads that it covers; control lane."""
    HEALTH = 44
    """A device's current faults, such as a full disk or dead letters; telemetry lane."""
    CLOCKS = 45
    """How the clocks that a device has read differ from its own, for the next HEARTBEAT; telemetry lane."""
    BANK_PAYOUT = 46
    """A manager's payout of a wristband's balance by bank transfer, or its donation; control lane."""
    PAYOUT_RELEASE = 47
    """A manager's release of a payout run to the bank; control lane."""
    PAYOUT_REVERSAL = 48
    """The cancellation of a bank payout, or its return by the bank; control lane."""
    CHIP_KEY = 53
    """A master key of keyed wristbands, encrypted for each entitled reader and till; control lane."""
    TRADER = 50
    """A manager's assignment of bars to a trader, with the commission; control lane."""
    TRADER_PAYMENT = 51
    """A manager's record of a payment to or from a trader, or its cancellation; control lane."""
    TRADER_STATEMENT = 52
    """The number and totals of a statement that a manager issued to a trader; control lane."""
    MANAGER_ADJUSTMENT = 54
    """A manager's transfer between a wristband, a bar or trader, and the venue, with its reason; control lane."""
    SIGHTING = 55
    """A wristband record that a till read and could not explain; control lane."""
    DEVICE_RETURN = 58
    """A manager's statement that a revoked device is back in safe hands, or its withdrawal; control lane."""
    ADJUSTED_STATEMENT = 62
    """A TRADER_STATEMENT whose totals include managers' corrections; control lane."""
    SUPERVISORS = 63
    """The supervisors of the STAFF entry that follows; control lane."""
    GIVEAWAY = 64
    """The value that the following entries give away, with its cashier and supervisor; money lane."""
    FIRST_NIGHT = 65
    """The first night of a device that is enrolled during the event; control lane."""
    TICKET_LIST = 66
    """A manager's list of hashed ticket codes and their credit; control lane."""
    TICKET_LOAD = 67
    """A till is about to write a ticket's credit to a wristband, or to void that; money lane."""
    TICKET_SUPPLEMENT = 68
    """A SUPPLEMENT whose top-up or void is paid by a ticket's credit; money lane."""
    TICKET_ACK = 69
    """A till's acknowledgement of TICKET_LIST entries; telemetry lane."""
    PAYOUT_CORRECTION = 70
    """A manager's statement of what became of a released payout, which supersedes earlier ones; control lane."""
    BACKEND_PROGRESS = 71
    """How far a device has delivered each log to a backend; telemetry lane."""
    BACKEND_REQUEST = 72
    """A manager's request to retry the deliveries to a backend, or to remove it; control lane."""
    TAKINGS = 73
    """A manager's statement of the cash and card payments that really arrived; control lane."""
    ALLOWANCE_NOTICE = 74
    """A till knows that the event has crew allowances; control lane."""
    WRISTBAND_BLOCK = 76
    """The office's block of a lost wristband, or the lifting of that block; control lane."""
    MANAGER_REFUND = 77
    """A MANAGER_ADJUSTMENT that refunds a purchase, which it names; control lane."""
    STANDINGS = 78
    """The settlement service's update of the wristbands whose standing has changed; control lane."""
    KEPT_TOP_UP = 79
    """Staff have kept the guest's payment for a torn top-up; money lane."""
    METERED = 80
    """The process that writes this log does not download other sites' sales; telemetry lane."""
    RELEASE = 81
    """The releases that the process that writes this log and its settlement services run; telemetry lane."""
    OVERRIDE = 82
    """A manager's PIN stood in for the ledger's approval of a tap, or for the owner's proof; money lane."""
    COMPLETED_TOP_UP = 83
    """A till credits a torn top-up whose payment was kept; control lane."""
    ABORTED_WRITE = 84
    """The record and amount of the torn tap that the following ABORT cancels; money lane."""
    STOCK_COUNT = 85
    """The stock that was counted at bars, and how far their registers had got; control lane."""
    UNATTRIBUTED = 86
    """The count of a trader's lost till, or the expiry of the debt to unknown guests; control lane."""
    UNFINISHED_DEPOSITS = 87
    """The returned deposits in a torn refund that an END entry lists; control lane."""
    SOLD_OUT = 88
    """A manager's statement that a product is sold out, or back on sale; control lane."""


APPLICATION_KINDS: Final = range(1000, 2**16)
"""The kinds that applications of :mod:`mesh.node` define for themselves. `Kind` never uses them."""
MAP_KIND: Final = APPLICATION_KINDS.start - 1
"""A write to one of their replicated maps."""
LIBRARY_KINDS: Final = range(MAP_KIND, APPLICATION_KINDS.stop)
DOCUMENT_KIND: Final = 997
"""An edit to one of their documents, or a part of it."""
RETIREMENT_KIND: Final = 990
"""Their authority's signed statement that a member has left on good terms; control lane."""
KEY_GRANT_KIND: Final = 998
"""Their authority's signed distribution of a secret for folders and phones; control lane."""


def is_read_by_applications(kind: int) -> bool:
    return kind in LIBRARY_KINDS or kind == DOCUMENT_KIND


class Lane(IntEnum):
    """A replication priority class, lowest value first. Each process writes its own log in each lane."""

    CONTROL = 0
    MONEY = 1
    TELEMETRY = 2


class Role(Enum):
    """A permission in a device's certificate. A reader takes payments, and a till is a top-up station."""

    READER = "reader"
    TILL = "till"
    MANAGER = "manager"
    COURIER = "courier"
    GATEWAY = "gateway"
    SETTLEMENT = "settlement"


SELLING: Final = frozenset({Role.READER, Role.TILL})
"""The roles that may sign taps."""


class Operation(IntEnum):
    """The effect of a tap. Every operation increments the wristband's sequence number."""

    ISSUE = 0
    TOP_UP = 1
    SALE = 2
    VOID = 3
    REFUND = 4
    PAYOUT = 5
    REISSUE = 6
    DEPOSIT_RETURN = 7
