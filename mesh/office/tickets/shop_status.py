"""What the statuses in a ticket shop's list mean, in English, German and French."""

import re
from enum import Enum, auto
from typing import Final

from mesh.office.spreadsheets.columns import words_of


class Status(Enum):
    PAID = auto()
    UNPAID = auto()
    """Pending or expired. An order that was paid becomes pending again when its guest adds to it."""
    CANCELLED = auto()
    REFUNDED = auto()
    BLOCKED = auto()
    TEST = auto()
    VOID = auto()
    """The organiser has chosen it as having no credit. That does not say where the money is."""
    UNDECIDED = auto()
    """Chosen neither as paid nor as void. Like a pending order, it adds nothing and withdraws nothing."""


_PAID: Final = re.compile(
    r"(?:paid|bezahlt|payee?|completed?)(?: in full)?(?: (?:by|via|with|in|on|per|mit|am|par|en|le))?(?: \d+ \d+ \d+)?"
    r"(?: (?:cash|(?:credit )?card|(?:bank )?transfer|paypal|online|bar|(?:kredit)?karte|uberweisung|especes|carte))?"
)
"""A whole status, which may say when or how. "Paid back" and "paid (chargeback)" do not match."""
_OTHER_SIGN: Final = re.compile(r"[^\w\s().,:!/'\u2019\u2013✓✔✅\ufe0f-]")
"""A sign such as "?" or a cross may reverse the word beside it."""
_QUALIFIER: Final = re.compile("partial|partiel|partly|in part|en partie|teil")
_STATUS_WORDS: Final = {
    **dict.fromkeys("canceled cancelled storniert annule annulee".split(), Status.CANCELLED),
    **dict.fromkeys("refunded erstattet rembourse remboursee".split(), Status.REFUNDED),
    **dict.fromkeys(
        "pending approval expired unpaid ausstehend freigabe abgelaufen offen unbezahlt en approbation expire".split(),
        Status.UNPAID,
    ),
}
"""By a status's first word, as in "canceled (paid fee)"."""


def known_status(status: str) -> Status | None:
    words = words_of(status)
    if "?" in status or _QUALIFIER.search(words):
        return None
    is_paid = _PAID.fullmatch(words) and not _OTHER_SIGN.search(status)
    return Status.PAID if is_paid else _STATUS_WORDS.get(words.partition(" ")[0])
