"""Whether an archive still has all of the event's books (docs/spec/closing.md, "The office's verdict").

A night's sales and top-ups do not show that. Suppose that guests are owed 403.30 when the last night is archived, and
that the bank then pays them. Every night's figures stay as they were, but the archive still owes 403.30. So the office
notes where each log ended in the archive, and looks at what the logs have gained since.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from mesh.core.chain import Fields
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.till import NOT_COUNTED, TillAction, decode_till
from mesh.payments.views.night.holdings import Holdings

_HOUSEKEEPING_KINDS: Final = frozenset(
    {
        # The ledger's confirmations
        Kind.ACK_BATCH,
        Kind.FISCAL_MARK,
        Kind.RECEIPT,
        Kind.STANDINGS,
        Kind.SUCCESSION,
        # Keys, staff and deliveries
        Kind.BACKEND_REQUEST,
        Kind.BUNDLE_KEY,
        Kind.CARD_KEY,
        Kind.CARRIED,
        Kind.CHIP_KEY,
        Kind.DEVICE,
        Kind.STAFF,
        Kind.SUPERVISORS,
        # Starts, shutdowns and retirements. A manager's other sign-offs come with a WRITE_OFF.
        Kind.ALLOWANCE_NOTICE,
        Kind.END,
        Kind.RULES,
        Kind.SIGN_OFF,
        Kind.UNFINISHED_DEPOSITS,
        # The archive's own announcement, and the closes with which running registers answer it
        Kind.CLOSE,
        Kind.NIGHT_END,
        Kind.NIGHT_MARK,
        # Statements only repeat what the books say.
        Kind.ADJUSTED_STATEMENT,
        Kind.TRADER_STATEMENT,
    }
)
"""The entries that keep arriving while the devices are packed away. Any other kind outdates the archive, so
one that is forgotten here costs another archive, and never a false "Finished"."""


@dataclass(frozen=True, slots=True)
class FinalArchive:
    """An archive that was written after the end of the event, when every night was complete."""

    location: str
    """The path of its file, relative to the event's directory if it is in there."""
    heads: Mapping[bytes, int]
    """The last seq that it has of each money and control log."""

    @classmethod
    def of(cls, location: str, holdings: Holdings) -> FinalArchive:
        logs = (log_id for log_id, genesis in holdings.geneses.items() if genesis.lane is not Lane.TELEMETRY)
        return cls(location, {log_id: holdings.held_seq(log_id) for log_id in logs})

    def is_current(self, holdings: Holdings) -> bool:
        return not any(self._lacks_entries(holdings, log_id) for log_id in holdings.geneses)

    def _lacks_entries(self, holdings: Holdings, log_id: bytes) -> bool:
        lane = holdings.geneses[log_id].lane
        archived_seq = max(0, self.heads.get(log_id, 0))  # A new log's genesis is only a restart.
        held_seq = holdings.held_seq(log_id)
        if lane is Lane.TELEMETRY or held_seq <= archived_seq:
            return False
        later = holdings.batches(log_id, archived_seq + 1, held_seq)
        return not all(_is_housekeeping(fields) for batch in later for fields in batch.fields)


def _is_housekeeping(fields: Fields) -> bool:
    if fields[KIND] != Kind.TILL:
        return fields[KIND] in _HOUSEKEEPING_KINDS
    # A register that closes by itself ends its shift without a count, and signs its cashier out.
    with suppress(PeerError):
        till = decode_till(fields[BODY])
        return till.what is TillAction.SIGN_IN or (till.what is TillAction.CLOSE and till.note == NOT_COUNTED)
    return False
