"""The wristband view's state, as tables that a checkpoint saves. Logs are named by their local numbers."""

import struct
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from mesh.core.row_format import RowFormat
from mesh.core.tables import Table, Tables
from mesh.payments.entries.tap_validation import TapRejection
from mesh.payments.views.wristbands.account import ReimbursementClaim
from mesh.payments.views.wristbands.payouts import EntryPosition

POSITION: Final = struct.Struct(">II")
"""A log number and a seq, as a table key."""
_CLAIM_ROW: Final = RowFormat(
    ReimbursementClaim, ("consumed", "tap_id", "amount_minor", "entry_id", "log", "seq", "decision", "kind")
)


class Expiry(NamedTuple):
    """The claim that expires a balance, with all that reports need of its entry."""

    claim: ReimbursementClaim
    amount_minor: int
    time_ms: int


def _open_positions(tables: Tables, name: str) -> Table[dict[EntryPosition, None]]:
    """Open a table of ordered sets of positions."""
    return tables.open(name, decode=_decode_positions, encode=_encode_positions)


def _encode_positions(positions: Iterable[EntryPosition]) -> object:
    return [(position.log, position.seq, position.entry_id) for position in positions]


def _decode_positions(rows: Iterable[Any]) -> dict[EntryPosition, None]:
    return dict.fromkeys(EntryPosition(log=log, seq=seq, entry_id=entry_id) for log, seq, entry_id in rows)


def _encode_claims(claims: Iterable[ReimbursementClaim]) -> object:
    return list(map(_CLAIM_ROW.encode, claims))


def _decode_claims(rows: Iterable[Any]) -> dict[ReimbursementClaim, None]:
    return dict.fromkeys(map(_CLAIM_ROW.decode, rows))


def _encode_expiries(expiries: Iterable[Expiry]) -> object:
    return [(_CLAIM_ROW.encode(expiry.claim), expiry.amount_minor, expiry.time_ms) for expiry in expiries]


def _decode_expiries(rows: Iterable[Any]) -> list[Expiry]:
    return [Expiry(_CLAIM_ROW.decode(claim), amount_minor, time_ms) for claim, amount_minor, time_ms in rows]


class WristbandState:
    def __init__(self, tables: Tables) -> None:
        self.log_numbers: Table[int] = tables.open("log numbers")
        """Local numbers by log id."""
        self.packed: Table[bytes] = tables.open("transactions")
        """Packed transactions by wristband id."""
        self.candidates: Table[bytes] = tables.open("conflict candidates", cached=True)
        """The wristbands that may have a conflict, with their packed transactions as of their last evaluation."""
        self.aborts_by_tap = _open_positions(tables, "aborts by tap")
        self.aborts_by_record = _open_positions(tables, "aborts by record")
        self.aborted_credits = _open_positions(tables, "aborted credits")
        """The positions of ABORTED_CREDIT entries, by wristband id."""
        self.claims = tables.open("reimbursement claims", decode=_decode_claims, encode=_encode_claims)
        """The claims of tills and the decisions of managers, by wristband id."""
        self.expiries = tables.open("expiries", decode=_decode_expiries, encode=_encode_expiries)
        """By wristband id. Most wristbands end with one, so they are kept out of `claims`, which is often searched."""
        self.rejected: Table[TapRejection] = tables.open(
            "rejected entries", decode=TapRejection, encode=lambda reason: reason.value
        )
        """Reasons by `POSITION`."""
        self.voided: Table[bytes] = tables.open("voided sales")
        """The tap id of the voided sale, by the void's entry id prefix."""
        self.awaited_sales: Table[set[bytes]] = tables.open("awaited sales", decode=set, encode=sorted)
        """Wristbands with a void whose sale has not arrived, by the sale's tap id."""
        self.replaces: Table[set[bytes]] = tables.open("replaced wristbands", decode=set, encode=sorted)
        """The old wristbands that each new one replaced."""
        self.virtual_records: Table[bytes] = tables.open("records after reissues")
        """Hash prefix of `record_after_reissue`, by that of the replaced record."""
        self.adjustments = 0
        """Number of aborts, claims and payout entries folded. It invalidates the account cache, and is not saved."""

    def claims_of(self, card: bytes) -> list[ReimbursementClaim]:
        """Return a wristband's claims, including its expiries."""
        claims = list(self.claims.get(card) or ())
        return claims + [expiry.claim for expiry in self.expiries.get(card) or ()]
