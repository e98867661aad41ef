"""The result of a declined tap."""

from dataclasses import dataclass
from enum import Enum

from mesh.messages import sentences
from mesh.payments.formats.online_check import CheckRequest
from mesh.payments.views.wristbands.standing import TapRef
from reader.messages import NOT_CHARGED
from reader.wristbands.decline_text import GO_TO_TILL
from reader.wristbands.offline_limits import CheckCause


class DeclineReason(Enum):
    """Reasons to decline a tap. The values appear in JSON output."""

    NO_VENUE_DOCUMENT = "no_venue_document"
    NOT_THIS_DEVICES_ROLE = "not_this_devices_role"
    UNREADABLE = "unreadable"
    UNKNOWN_WRITER = "unknown_writer"
    UNVOUCHED = "unvouched"
    OVERWRITTEN = "overwritten"
    SLOTS_DISAGREE = "slots_disagree"
    WRONG_EVENT = "wrong_event"
    OTHER_CHIP = "other_chip"
    HELD = "held"
    OLDER_STATE = "older_state"
    COPY = "copy"
    OVER_CAP = "over_cap"
    OVER_TILL_CAP = "over_till_cap"
    NO_BALANCE_YET = "no_balance_yet"
    ISSUED_ALREADY = "issued_already"
    NOT_ENOUGH_BALANCE = "not_enough_balance"
    BALANCE_TOO_HIGH = "balance_too_high"
    WORN_OUT = "worn_out"
    ALLOWANCE_USED_UP = "allowance_used_up"
    SPENT_ELSEWHERE = "spent_elsewhere"
    NOT_WRITTEN = "not_written"
    REPLACED = "replaced"
    LOST = "lost"
    PAID_OUT = "paid_out"
    NOTHING_TO_PAY_OUT = "nothing_to_pay_out"
    NOTHING_TO_CORRECT = "nothing_to_correct"
    USED_SINCE = "used_since"
    CHECK_NEEDED = "check_needed"
    """An online check is in progress, and the order stays armed."""
    CHECK_REFUSED = "check_refused"
    CHECK_UNANSWERED = "check_unanswered"
    NOT_IN_THE_BOOKS = "not_in_the_books"
    CANNOT_SAVE = "cannot_save"
    LOCKED = "locked"
    UNKEYED = "unkeyed"
    NOT_PERSONALISED = "not_personalised"
    TICKET_USED = "ticket_used"
    DUPLICATE_CREDIT = "duplicate_credit"
    TICKET_UNCONFIRMED = "ticket_unconfirmed"


@dataclass(frozen=True, slots=True)
class TapRefusal:
    """A decline, with messages for staff and for the guest (`attendee`)."""

    reason: DeclineReason
    explanation: str
    attendee: str = GO_TO_TILL
    taps: tuple[TapRef, ...] = ()
    """The signed taps that are evidence for the decline."""
    check: CheckRequest | None = None
    """The online check to send now."""
    charge_status: str = NOT_CHARGED
    """The effect on the guest's money. Empty if `explanation` already covers it."""
    detail: str = ""
    """Evidence or advice for the operator. It goes to the log and to JSON, and is never shown on a screen."""
    cause: CheckCause | None = None
    """Why the tap needs an online check, if it is declined for want of one."""

    @property
    def staff(self) -> str:
        return sentences(self.explanation, self.charge_status)
