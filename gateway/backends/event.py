"""What a backend reads about a tap: names, amounts and times as docs/BACKENDS.md has them. Pure.

An amount is what `account` has by this tap: sales sold, cash taken in. It is counted against the card, or against
suspense. So for each account the sum over all taps is the ledger's.
"""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

from gateway.settlement.ledger import Account
from gateway.settlement.logs import LedgerLog
from gateway.settlement.posted_amounts import LOSS, REIMBURSEMENT, AdjustmentReason, PostedAmount, posting_id
from mesh.core.entry import decode_entry
from mesh.core.kinds import Operation
from mesh.entries.tap_body import decode_tap
from mesh.entries.transaction import CORRECTED, MOVED_AWAY
from mesh.views.config.document import VenueConfig

VERSION: Final = 1
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MS_MAX: Final = int((datetime(9999, 12, 31, tzinfo=UTC) - _EPOCH).total_seconds()) * 1000
_TYPES: Final = {
    **{int(operation): operation.name.lower() for operation in Operation},
    MOVED_AWAY: "reissue",
    CORRECTED: "reissue",
    LOSS: "loss",
    REIMBURSEMENT: "borne",
}
_ACCOUNTS: Final = {
    Account.CARD_LIABILITY: "card",
    Account.VENUE_SALES: "sales",
    Account.TOP_UP_CASH: "cash",
    Account.SUSPENSE: "suspense",
    Account.LOSS: "loss",
    Account.MOVED: "moved",
    Account.BORNE_BY_VENUE: "borne",
}
_REASONS: Final = {
    AdjustmentReason.NONE: None,
    AdjustmentReason.ABORTED: "aborted",
    AdjustmentReason.REVOKED: "revoked",
    AdjustmentReason.CONTESTED: "contested",
    AdjustmentReason.REPEATED: "repeated",
    AdjustmentReason.UNFOUNDED: "unfounded",
}


@dataclass(frozen=True, slots=True)
class BackendEvent:
    """One tap as it is now."""

    tap: str
    revision: int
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

    def to_json(self) -> dict[str, object]:
        """As it stands in a batch; what is None is left out."""
        milliseconds = self.time.isoformat(timespec="milliseconds").removesuffix("+00:00")
        fields = {
            "id": f"{self.tap}.{self.revision}",
            "tap": self.tap,
            "revision": self.revision,
            "type": self.type,
            "account": self.account,
            "against": self.against,
            "amount": self.amount,
            "bar": self.bar,
            "time": f"{milliseconds}Z",
            "wristband": self.wristband,
            "log": self.log,
            "seq": self.seq,
            "about": self.about,
            "reason": self.reason,
            "entry": b64encode(self.entry).decode(),
        }
        return {name: value for name, value in fields.items() if value is not None}


def build_event(worth: PostedAmount, data: bytes, log: LedgerLog) -> BackendEvent:
    """The event for a worth, with the signed entry that it rests on, and the log of that."""
    entry = decode_entry(data)
    about = None
    if worth.operation == Operation.VOID:
        about = posting_id(worth.wristband, log.context.author.key_id, decode_tap(entry.body).about).hex()
    return BackendEvent(
        tap=worth.id.hex(),
        revision=worth.revision,
        type=_TYPES[worth.operation],
        account=_ACCOUNTS[worth.account],
        against=_ACCOUNTS[worth.holder],
        amount=-worth.debit_minor if worth.account is Account.VENUE_SALES else worth.debit_minor,
        bar="" if worth.operation == LOSS else log.certificate.name,
        time=_EPOCH + timedelta(milliseconds=min(entry.time_ms, _MS_MAX)),
        wristband=worth.wristband.hex(),
        log=log.log_id.hex(),
        seq=worth.seq,
        about=about,
        reason=_REASONS[worth.reason],
        entry=data,
    )


def encode_events(document: VenueConfig, events: Sequence[BackendEvent], cut: int = 0) -> bytes:
    """The body of one request. Another `cut` makes other bytes of the same events."""
    batch: dict[str, object] = {
        "version": VERSION,
        "venue": document.name,
        "currency": document.currency.code,
        "decimals": document.currency.exponent,
    }
    if cut:
        batch["cut"] = cut
    batch["events"] = [event.to_json() for event in events]
    return json.dumps(batch, ensure_ascii=False, separators=(",", ":")).encode()
