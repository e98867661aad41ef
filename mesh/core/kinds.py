"""The numbers that name kinds of entry, lanes of replication and roles of devices.

These numbers are on disk and on the wire for ever. An unknown kind is stored, forwarded and counts for nothing, so a
new feature takes a new number and never changes what an old one means.
"""

from enum import Enum, IntEnum
from typing import Final


class Kind(IntEnum):
    """What an entry's body is. Who may write it is decided by the views, never by replication."""

    GENESIS = 0
    FORK_PROOF = 1
    REVOCATION = 2
    """A statement of the venue's authority that a device is trusted no more; anybody may carry it."""
    VENUE_CHANGE = 3
    DEVICE = 4
    """A device certificate, published by a manager so that every reader knows every seal before doors."""
    RECEIPT = 5
    BUNDLE_KEY = 6
    """A generation of the key that courier bundles are encrypted under, sealed for each live device."""
    CARD_KEY = 7
    """The key under which records on small chips are sealed, in a box for each device that sells."""
    CARRIED = 8
    """Which entries a phone took along, said by the device that it took them from; control log."""
    CATALOGUE = 9
    """The price list."""
    STAFF = 10
    """Who sells: names, and what their PINs are known by."""
    FISCAL_MARK = 11
    """The settlement service's signed word for which sales of a register the fiscal API has; in a control log."""
    SUCCESSION = 12
    """The settlement service's signed statement that earlier epochs of its ledger have ended; in a control log."""
    TAP = 16
    ABORT = 17
    CHECK_REQUEST = 18
    """A reader asks the settlement service whether a wristband that reached a limit may go on; in a control log."""
    CHECK_ANSWER = 19
    """The service's signed answer, published by a gateway; in a control log."""
    END = 20
    """What a reader says last before it stops: where its money log ends, and taps whose end nobody saw; control log."""
    BORNE = 21
    """What the venue bears of a copy's purchases, signed by the till that helps the wristband's owner; money log."""
    RULES = 22
    """Which rules of money a selling device knows, said when it first runs them; control log."""
    SALE = 23
    """What was sold, line by line, and how it was paid: behind the TAP that paid it, in one commit; money log."""
    TILL = 24
    """What happened at a register besides sales: who sells now, cash in and out of its drawer, a count; money log."""
    STOCK = 25
    """What was delivered to which bar, or moved away from it; control log."""
    LATENCY = 32
    """How long the stages of a reader's taps took, as histograms; in the telemetry lane."""


class Lane(IntEnum):
    """One log per lane and process start; lanes are replicated in this order."""

    CONTROL = 0
    MONEY = 1
    TELEMETRY = 2


class Role(Enum):
    """What a device may do, as written in its certificate."""

    READER = "reader"
    TILL = "till"
    MANAGER = "manager"
    COURIER = "courier"
    GATEWAY = "gateway"
    SETTLEMENT = "settlement"


SELLING: Final = frozenset({Role.READER, Role.TILL})
"""Whose taps can count."""


class Operation(IntEnum):
    """What a tap did to the card. Each one raises the card's seq by one."""

    ISSUE = 0
    TOP_UP = 1
    SALE = 2
    VOID = 3
    REFUND = 4
    PAYOUT = 5
    REISSUE = 6
