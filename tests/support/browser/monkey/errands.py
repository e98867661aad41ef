"""What staff set out to do. Touches alone would seldom get as far as refunding part of a split payment.

A string is a pattern for the label of a button.
"""

from typing import NamedTuple

from tests.support.browser.monkey.rig import NEW_WRISTBAND, RECORD_BYTES, Post


class Type(NamedTuple):
    digits: str


class Tap(NamedTuple):
    wristband: str
    tear_after_bytes: int | None = None


class Event(NamedTuple):
    """An action of the rig that needs no argument."""

    name: str


RESTART, RELOAD, PAUSE = Event("restart"), Event("reload"), Event("pause")

_EXACT_CASH = r"\d+\.\d\d"
_SPLIT_SALE = ("Beer", "Beer", "Pay", "Split", Type("15"), "OK", Tap("rich"), _EXACT_CASH)
_NEWEST_SALE = ("More", "Receipts", r"\d .*")

_SELLING = (
    (
        RESTART,
        "Fries",
        "Pay",
        "20",
        PAUSE,
        "Receipt",
        "Done",
        RESTART,
        "Fries",
        "Pay",
        Tap("rich"),
        "Beer",
        "Pay",
        Tap("poor"),
    ),
    ("Beer", "Pay", Tap("poor"), "Charge .* and split", Tap("poor"), "Card", "Yes"),
    (*_SPLIT_SALE, *_NEWEST_SALE, "Refund 1 Beer", "Cash"),
    (*_SPLIT_SALE, "More", "Void last sale", "Cash", RESTART),
    (
        "Cider",
        "Fries",
        "Pay",
        Tap("other"),
        *_NEWEST_SALE,
        "Refund 1 Fries",
        Tap("other"),
        "More",
        "Receipts",
        ".*Cider.*",
        "Refund (all|the rest)",
        Tap("other"),
    ),
    (*_SPLIT_SALE, "More", "Void last sale", "Cash", Tap("rich")),
    ("Fries", "Pay", Tap("rich"), "More", "Void last sale", Tap("rich")),
    (
        PAUSE,
        "Beer",
        "More",
        "Discount",
        "On the house",
        "−",
        "Staff",
        "Beer",
        "Pay",
        Tap("rich"),
        "Cup back",
        "Refund",
        "Cash",
    ),
    ("Beer", "Pay", Tap("other", RECORD_BYTES), "Cancel", "Resume", Tap("other")),
    ("Beer", "Pay", "Split", Type("5"), "OK", "Cancel"),
    ("More", "Discount", "Spilled", PAUSE, "Fries", "Pay", "Cash", "Other", Tap("other")),
    ("2×", "Cider", "Eat in", "Pay", "Cash", "Other", Type("5"), "OK", RESTART, "Cancel all"),
)
_TOPPING_UP = (
    ("More", "Top up", "20", Tap("poor", 20), RESTART, Tap("poor")),
    ("More", "Top up", "10", "Card", "Yes", Tap("other"), "Receipt", "Done", "Void", "Void last top-up", Tap("other")),
    ("More", "Top up", "30", Tap("rich"), "Void", "Correct the amount", Type("3"), "OK", Tap("rich")),
    ("More", "Wristbands", "Credit without receipt", Type("4"), "OK", "Goodwill", Tap("poor"), Tap("poor")),
    ("More", "Wristbands", "Payout", Tap("other"), Tap("other"), PAUSE),
    ("More", "Top up", "10", Tap("rich", RECORD_BYTES), "Cancel", Tap("rich")),
)
ERRANDS = {Post.BAR: _SELLING, Post.TILL: _TOPPING_UP, Post.BAR_AND_TILL: _SELLING + _TOPPING_UP}
OPEN_DRAWER = ("More", "Cash drawer", "Open drawer", Type("100"), "OK")
LAST_GUEST = {
    Post.BAR: ("Fries", "Pay", "Card", "Yes"),
    Post.TILL: ("More", "Top up", "10", "Card", "Yes", Tap(NEW_WRISTBAND)),
}
LAST_GUEST[Post.BAR_AND_TILL] = LAST_GUEST[Post.BAR]
