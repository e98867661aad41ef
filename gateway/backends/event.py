"""The tap events that backends receive. docs/openapi/webhooks.yaml defines the fields. No I/O.

`amount` is the tap's contribution to `account`, positive for sales made and cash received. The other side of the
posting, `against`, is the wristband or suspense. Summing an account over all taps gives the ledger's total.
"""

from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.logs import LedgerLog
from gateway.settlement.accounting.managed_amounts import ADJUSTMENT, BANK_PAYOUT
from gateway.settlement.accounting.posted_amounts import LOSS, REIMBURSEMENT, AdjustmentReason, PostedAmount, posting_id
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.completed_top_up import decode_completed_top_up
from mesh.payments.entries.manager_adjustment import decode_manager_adjustment
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import CORRECTED, MOVED_AWAY

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MS_MAX: Final = int((datetime(9999, 12, 31, tzinfo=UTC) - _EPOCH).total_seconds()) * 1000
_TYPES: Final = {
    **{int(operation): operation.name.lower() for operation in Operation},
    Operation.DEPOSIT_RETURN: "refund",
    MOVED_AWAY: "reissue",
    CORRECTED: "reissue",
    LOSS: "loss",
    REIMBURSEMENT: "borne",
    BANK_PAYOUT: "bank_payout",
    ADJUSTMENT: "adjustment",
}
_ACCOUNTS: Final = {
    Account.CARD_LIABILITY: "card",
    Account.VENUE_SALES: "sales",
    Account.TOP_UP_CASH: "cash",
    Account.SUSPENSE: "suspense",
    Account.LOSS: "loss",
    Account.MOVED: "moved",
    Account.BORNE_BY_VENUE: "borne",
    Account.BANK_PAYOUTS: "bank",
    Account.DONATIONS: "donations",
    Account.PAID_BY_HAND: "paid_by_hand",
    Account.EXPIRED: "expired",
    Account.TRADER_CORRECTIONS: "traders",
}


@dataclass(frozen=True, slots=True)
class BackendEvent:
    """The current revision of one tap."""

    tap: str
    revision: int
    venue_id: str
    type: str
    account: str
    against: str
    amount: int
    """In the currency's minor unit."""
    bar: str
    time: datetime
    wristband: str
    log: str
    seq: int
    about: str | None
    reason: str | None
    entry: bytes

    @property
    def key(self) -> str:
        """The id under which a backend keeps the highest revision."""
        return self.tap

    def to_json(self) -> dict[str, object]:
        """Return the JSON object, omitting fields that are None."""
        fields = {
            "id": f"{self.tap}.{self.revision}",
            "tap": self.tap,
            "revision": self.revision,
            "venue_id": self.venue_id,
            "type": self.type,
            "account": self.account,
            "against": self.against,
            "amount": self.amount,
            "bar": self.bar,
            "time": format_time(self.time),
            "wristband": self.wristband,
            "log": self.log,
            "seq": self.seq,
            "about": self.about,
            "reason": self.reason,
            "entry": b64encode(self.entry).decode(),
        }
        return {name: value for name, value in fields.items() if value is not None}


def build_event(
    posted: PostedAmount, data: bytes, log: LedgerLog, venue_id: bytes, names: Mapping[int, str]
) -> BackendEvent:
    """Build the event for a posted amount. `data` is its signed entry in `log`, and `names` are by serial."""
    entry = decode_entry(data)
    about, bar = None, "" if posted.operation == LOSS else log.certificate.name
    if posted.operation == ADJUSTMENT:
        is_by_till = entry.kind == Kind.COMPLETED_TOP_UP
        body = (
            decode_completed_top_up(entry.body).as_adjustment() if is_by_till else decode_manager_adjustment(entry.body)
        )
        bar = body.trader if posted.account is Account.TRADER_CORRECTIONS else names.get(body.serial or 0, "")
    if posted.operation == Operation.VOID:
        about = posting_id(posted.wristband, log.context.author.key_id, decode_tap(entry.body).about).hex()
    return BackendEvent(
        tap=posted.id.hex(),
        revision=posted.revision,
        type=_TYPES[posted.operation],
        account=_ACCOUNTS[posted.account],
        against=_ACCOUNTS[posted.holder],
        amount=-posted.debit_minor if posted.account is Account.VENUE_SALES else posted.debit_minor,
        bar=bar,
        time=event_time(entry.time_ms),
        wristband=posted.wristband.hex(),
        log=log.log_id.hex(),
        seq=posted.seq,
        about=about,
        reason=None if posted.reason is AdjustmentReason.NONE else posted.reason.name.lower(),
        entry=data,
        venue_id=venue_id.hex(),
    )


def event_time(time_ms: int) -> datetime:
    """Convert an entry's timestamp, limited to the years that a `datetime` can represent."""
    return _EPOCH + timedelta(milliseconds=min(time_ms, _MS_MAX))


def format_time(time: datetime) -> str:
    return time.isoformat(timespec="milliseconds").removesuffix("+00:00") + "Z"
