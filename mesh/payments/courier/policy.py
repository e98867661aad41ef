"""The courier policy for payments: revocations travel first, then checks, standing updates and money. No I/O."""

from collections.abc import Sequence
from dataclasses import dataclass

from mesh.core.chain import Genesis
from mesh.core.kinds import Lane
from mesh.core.log_flags import is_acknowledgement_log, is_standings_log
from mesh.courier.policy import Amount
from mesh.courier.snapshot import Check, LogSnapshot, Tier
from mesh.payments.courier.key_chunks import is_manager_log, key_chunks
from mesh.payments.courier.keyring import Keyring
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.money_at_risk import sum_money_at_risk
from mesh.payments.views.monitoring.priority_entries import KEY_KINDS, URGENT_KINDS
from mesh.replication.frontier import LogState


@dataclass(frozen=True, slots=True)
class PaymentPolicy:
    """An implementation of `mesh.courier.policy.Policy`. Amounts are in minor units of the currency."""

    views: DeviceViews
    keys: Keyring

    def classify(self, log: LogState, *, is_suspect: bool) -> LogSnapshot:
        with self.views.changing:
            self.views.receipts.verify(log.log_id)
            settled_seq, entries = self.views.receipts.safe_seq(log.log_id), self.views.priority_entries.of(log.log_id)
            check = self._newest_check(log.log_id)
        kinds = URGENT_KINDS - KEY_KINDS if is_manager_log(log.genesis) else URGENT_KINDS  # Key chunks have the rest.
        urgent = frozenset(entry.seq for entry in entries if entry.kind in kinds and not is_suspect)
        tier = _tier_of(log.genesis)
        return LogSnapshot(log, tier, settled_seq, is_suspect, key_chunks(log, entries), urgent, check=check)

    def _newest_check(self, log_id: bytes) -> Check | None:
        request = self.views.priority_entries.newest_request(log_id)
        if request is None:
            return None
        seq, subject = request
        return Check(seq, self.views.priority_entries.response_to(subject))

    def amount_at_risk(self, entries: Sequence[bytes]) -> Amount:
        money = sum_money_at_risk(entries)
        return Amount(money.amount_minor, money.oldest_ms)


def _tier_of(genesis: Genesis) -> Tier:
    if genesis.lane is not Lane.CONTROL:
        return Tier.TAPS if genesis.lane is Lane.MONEY else Tier.TELEMETRY
    if is_standings_log(genesis):
        return Tier.STANDINGS
    if is_acknowledgement_log(genesis):
        return Tier.ACKNOWLEDGEMENTS
    return Tier.CONFIGURATION if is_manager_log(genesis) else Tier.CONTROL
