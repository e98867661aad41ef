"""Limits on what a wristband may spend without confirmation from the settlement service.

The offline counters are part of the signed wristband record. These rules apply, in order, to the record to be written:

1. The counters reset with this tap if the record read is settled, or was approved by an online check. A record is
   settled if an acknowledgement covers its tap and the local account is not negative: an acknowledgement proves that
   the service has the tap, not that the tap was funded.
2. An approval lifts the limits for the one tap that it was requested for (:mod:`mesh.payments.formats.approval`).
3. Otherwise a tap that would exceed one of the four limits needs an online check. The ceiling and the tap limit apply
   to the record's counters, and to the account's unsettled debits (:mod:`reader.wristbands.account_usage`).
4. Whatever its record says, a wristband may overdraw its locally known account by at most the ceiling. This admits a
   top-up whose entry has not arrived, and bounds a forged balance. A record that does not fit the known history may not
   overdraw it at all, nor may a wristband with an invalid credit, or one that a stolen key may have written
   (:mod:`reader.wristbands.stolen_keys`). Money that is reserved for another tap cannot be spent.
5. A payout beyond that account needs an online check, because cash is unrecoverable. Only when the device is offline
   do rules 3 and 4 decide alone. Any other payout needs the check or a PIN (:mod:`reader.wristbands.limit_checks`).
6. The void of a top-up adds nothing to the record's counters, but has a payout's limits. Even without an
   acknowledgement here, the service may have the top-up, and may have let a copy spend all of it.
"""

from collections import deque
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from mesh.core.chain import EntryBatch, Fields
from mesh.core.kinds import Kind
from mesh.errors import PeerError
from mesh.limits import VELOCITY_SAMPLES_MAX, VELOCITY_WINDOW_S_MAX
from mesh.payments.device.connection import Connection
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, WristbandRecord, decode_record
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.offline_limits import Limit, OfflineLimits
from mesh.payments.formats.online_check import CheckResponse, CheckVerdict
from mesh.payments.views.replacement_holds import ReplacementHolds
from mesh.values import replace

_US_PER_S: Final = 1_000_000


class Doubt(Enum):
    """A reason to check a tap online that is within all the limits."""

    BLOCKED = "blocked"
    """The service has announced a double spend that is unknown here (spec/check.md, "Block notices")."""
    OUTDATED = "outdated"
    """A standing update says that the record has been replaced."""
    BALANCE = "balance"
    """The entries here do not prove that the money is still in the account."""
    UNAPPROVED = "unapproved"
    """It is a cash payout or a replacement. Only the manager's PIN can stand in for the check."""


type CheckCause = Limit | Doubt


class OnlineCheckState(Enum):
    NOT_YET = "not yet"
    WAITING = "waiting"
    UNANSWERED = "unanswered"
    """The request timed out."""
    UNKNOWN_THERE = "unknown there"
    """The request timed out although the service received it: the service lacks entries for this wristband."""
    ANSWERED = "answered"


@dataclass(frozen=True, slots=True)
class SettlementStatus:
    """This device's knowledge of what the settlement service has confirmed about a wristband's record."""

    settled: bool = False
    response: CheckResponse | None = None
    check_state: OnlineCheckState = OnlineCheckState.NOT_YET
    is_reachable: bool = True
    """True if an online check is worth waiting for: it can be sent, and the last one did not time out."""
    connection: Connection = Connection.ONLINE
    """Whether a path to the service is known. It can only restrict, so :attr:`is_offline` ignores it."""
    recent_taps: int = 0
    """Earlier taps within the velocity window."""
    account_minor: int | None = None
    """The account balance according to the entries stored here; None if it was not looked up."""
    unsettled_minor: int = 0
    unsettled_taps: int = 0
    """The sum and number of the account's known debits that are not settled."""
    unsettled_in_record_minor: Callable[[], int] = field(default=lambda: 0, compare=False, repr=False)
    """Looks up the part of `unsettled_minor` that the record's balance provably includes, which only approvals need."""
    reserved_minor: int = 0
    """The part of the account that taps in progress may still debit."""
    has_other_history: bool = False
    """True if the record shows more than the account, and a copy may be the cause."""
    is_blocked_elsewhere: bool = False
    """True if the service has announced a double spend that is unknown here. Every debit then needs a check."""
    is_overdrawn_elsewhere: bool = False
    """True if the service has announced an overdraft that this device cannot see. The same applies."""
    presumed_verdict: CheckVerdict | None = None
    """SPENT or HELD if a standing update says that the record is outdated. Every tap then needs a check."""
    approval: Approval | None = None
    """The request that `response` and `check_state` belong to."""
    next_attempt: int = 0
    """The `attempt` for a new request."""
    exact_minor: Callable[[], int | None] = field(default=lambda: None, compare=False, repr=False)
    """Looks up the account's balance for a payout; None if a write to the wristband is unexplained."""
    movable_minor: Callable[[], int] = field(default=lambda: 0, compare=False, repr=False)
    """Looks up what the account has at least, whatever those writes were."""
    deducted_minor: int = 0
    """The part of the record's balance that was adjusted or cancelled, and that no tap may take."""
    credited_top_ups: Collection[bytes] = frozenset()
    """The tap ids of the unfinished top-ups that a manager has credited."""
    refunded_taps: Callable[[], Collection[bytes]] = frozenset
    """Looks up the records written by the payments that a manager has refunded, fully or in part."""
    holds: ReplacementHolds = field(default_factory=ReplacementHolds)
    """What must stay until a manager has decided about a previous wristband."""
    inherits_from: Callable[[bytes], bool] = field(default=lambda old: False, compare=False, repr=False)
    """Looks up whether it has replaced another wristband, so that a refund to that one reaches this account."""
    omits_sales: bool = False
    """True if this device is behind a metered uplink, so that `account_minor` lacks other sites' sales."""
    may_be_forged: bool = False
    """True if the balance may come from a missing device that has the MAC key."""
    needs_ledger: bool = False
    """True if every cash payout and replacement needs an online check. Only a stall, which sees every tap, has none."""
    later_balance: Callable[[], tuple[bytes, int] | None] = field(default=lambda: None, compare=False, repr=False)
    """Looks up the record and amount for a replacement, if taps that follow this record are known by now."""
    may_be_paid_by_bank: Callable[[], bool] = field(default=lambda: False, compare=False, repr=False)
    """Looks up whether the office can make payout runs now, which only payouts and reissues need."""
    duplicate_minor: int = 0
    """The part of the balance that is a ticket's duplicate credit, and that no manager has charged yet."""
    held_on_chip_minor: Callable[[int], int] = field(default=lambda held_minor: held_minor, compare=False, repr=False)
    """Looks up how much of a hold on the account the record shows. A replacement's chip lacks what was held back."""
    shares_credit: Callable[[], bool] = field(default=lambda: False, compare=False, repr=False)
    """Looks up whether it has either side of such a duplicate. A till that lacks this side may pay out the other."""
    may_have_duplicate: Callable[[int], bool] = field(default=lambda balance_minor: False, compare=False, repr=False)
    """Looks up whether a record's balance may include a duplicate that is unknown here, which only payouts need."""
    has_excess_return: Callable[[], bool] = field(default=lambda: False, compare=False, repr=False)
    """Looks up whether a reader that is above its cap has credited a deposit, which only payouts need."""
    has_stale_correction: Callable[[], bool] = field(default=lambda: False, compare=False, repr=False)
    """Looks up whether a manager's correction may count twice, which only payouts need."""
    likely_allowance_minor: Callable[[], int] = field(default=lambda: 0, compare=False, repr=False)
    possible_allowance_minor: Callable[[], int] = field(default=lambda: 0, compare=False, repr=False)
    """Look up the crew allowance, for a sale and for a payout (:mod:`reader.wristbands.own_money`)."""

    def with_unfinished(self, debits_minor: Sequence[int]) -> SettlementStatus:
        """Include this reader's torn debits, which are committed without another check if their copy returns."""
        return replace(
            self,
            unsettled_minor=self.unsettled_minor + sum(debits_minor),
            unsettled_taps=self.unsettled_taps + len(debits_minor),
            reserved_minor=self.reserved_minor + sum(debits_minor),
        )

    @property
    def held_minor(self) -> int:
        """The part of the account that no purchase may take."""
        return self.duplicate_minor + self.holds.from_purchases_minor

    @property
    def available_minor(self) -> int | None:
        """The part of the known account that is not reserved."""
        return None if self.account_minor is None else self.account_minor - self.reserved_minor

    @property
    def guards_balance(self) -> bool:
        """True if only an approval, or the manager's PIN, lets a till take the balance off the wristband."""
        return self.needs_ledger or self.may_be_paid_by_bank()

    @property
    def is_approved(self) -> bool:
        return self.response is not None and self.response.verdict is CheckVerdict.ALLOWED

    @property
    def is_offline(self) -> bool:
        """True if checks cannot reach the service, so that a missing response says nothing about the wristband."""
        if self.response is not None or self.check_state is OnlineCheckState.UNKNOWN_THERE:
            return False
        return self.check_state is OnlineCheckState.UNANSWERED or not self.is_reachable

    @property
    def is_unanswerable(self) -> bool:
        """True if the service cannot be reached, or lacks the entries to decide."""
        return self.is_offline or (self.response is None and self.check_state is OnlineCheckState.UNKNOWN_THERE)


UNKNOWN_SETTLEMENT: Final = SettlementStatus()


def reset_offline_counters(record: WristbandRecord, previous: WristbandRecord | None, period: int) -> WristbandRecord:
    """Return `record` with counters that include only its own tap. `previous` is None for a blank wristband."""
    if previous is None:
        return replace(record, period=period)
    own_debit = max(0, previous.balance - record.balance)
    return replace(record, offline_spent=own_debit, allowance_seq=previous.seq, period=period)


def exceeded_limit(record: WristbandRecord, limits: OfflineLimits, recent_taps: int) -> Limit | None:
    """Return the first limit that writing this record would exceed (spec/check.md, "Limits")."""
    if record.offline_spent > limits.ceiling_minor:
        return Limit.CEILING
    if record.seq - record.allowance_seq > limits.taps_max:
        return Limit.TAPS
    if record.period + limits.periods < limits.period:
        return Limit.PERIOD
    if recent_taps + 1 > limits.velocity_taps_max:
        return Limit.VELOCITY
    return None


def _exceeded_account_limit(
    amount_minor: int, settlement: SettlementStatus, limits: OfflineLimits
) -> CheckCause | None:
    """Return the first limit that a debit would exceed together with the account's unsettled debits."""
    if settlement.is_blocked_elsewhere:
        return Doubt.BLOCKED
    if settlement.is_overdrawn_elsewhere:
        return Doubt.BALANCE
    if settlement.unsettled_minor + amount_minor > limits.ceiling_minor:
        return Limit.CEILING
    if settlement.unsettled_taps + 1 > limits.taps_max:
        return Limit.TAPS
    return None


def exceeds_account(
    amount_minor: int, balance_minor: int, settlement: SettlementStatus, limits: OfflineLimits, *, is_cash: bool
) -> bool:
    """Return True if a debit from a record with this balance needs an online check under rule 4 or 5.

    A debit may exceed the account, because a top-up's entry may be missing (spec/check.md, "Limits of the account").
    Here the record shows 100.00, the account has 10.00, and the ceiling is 30.00. These two rules admit a sale of up to
    40.00, but a payout of only 10.00 at a connected till. Rule 3 applies separately.

    >>> limits = OfflineLimits(3000, taps_max=30, velocity_taps_max=12, velocity_window_s=600, periods=1, period=0)
    >>> known = SettlementStatus(account_minor=1000)
    >>> [exceeds_account(amount, 10000, known, limits, is_cash=False) for amount in (4000, 4001)]
    [False, True]
    >>> [exceeds_account(amount, 10000, known, limits, is_cash=True) for amount in (1000, 1001)]
    [False, True]
    """
    if settlement.may_be_forged and settlement.omits_sales and not settlement.is_offline:
        return True  # It may hide sales at other sites without leaving a double spend for the ledger to announce.
    available_minor = settlement.available_minor
    if available_minor is None or amount_minor <= available_minor:
        return False
    if settlement.has_other_history or settlement.may_be_forged:  # The excess need not be a top-up in transit.
        return True
    if is_cash and not settlement.is_offline:
        return True
    overdraft_minor = amount_minor - available_minor
    unreserved_on_chip_minor = balance_minor - settlement.reserved_minor
    return overdraft_minor > limits.ceiling_minor or amount_minor > unreserved_on_chip_minor


def approved_minor(response: CheckResponse, balance_minor: int, settlement: SettlementStatus) -> int:
    """Return what an ALLOWED response lets a tap debit from a record with this balance.

    The service may have decided with or without the unsettled debits, so each must be deducted here, but only once
    (spec/check.md, "Approved amount").

    Suppose that a guest topped up 100.00 elsewhere and spent 5.00 here. The local account is -5.00, which says nothing.
    The record's 95.00 includes that sale, and so is approved. If a copy made the sale, the record shows 100.00, and the
    sale is deducted from that or from the service's amount, whichever is less.
    """
    account_minor = settlement.account_minor
    if account_minor is None or not settlement.unsettled_minor:
        return response.allowed_minor
    known_minor = account_minor - settlement.reserved_minor
    may_lack_credits = balance_minor > account_minor or settlement.omits_sales
    if may_lack_credits:
        confirmed_minor = min(response.allowed_minor, balance_minor) - _unsettled_beyond_record_minor(settlement)
        known_minor = max(known_minor, confirmed_minor)
    return max(0, min(response.allowed_minor, known_minor))


def _unsettled_beyond_record_minor(settlement: SettlementStatus) -> int:
    """Return the unsettled debits that both the service's amount and the record's balance may lack."""
    if settlement.has_other_history or settlement.may_be_forged:  # The record's balance proves nothing.
        return settlement.unsettled_minor
    return settlement.unsettled_minor - settlement.unsettled_in_record_minor()


def limit_blocking_debit(
    record: WristbandRecord, amount_minor: int, settlement: SettlementStatus, limits: OfflineLimits, *, is_cash: bool
) -> CheckCause | None:
    """Apply rules 3 to 6 to a debit that would write `record`."""
    limit = exceeded_limit(record, limits, settlement.recent_taps)
    if limit is not None:
        return limit
    cause = _exceeded_account_limit(amount_minor, settlement, limits)
    if cause is not None:
        return cause
    balance_before_minor = record.balance + amount_minor
    if exceeds_account(amount_minor, balance_before_minor, settlement, limits, is_cash=is_cash):
        return Doubt.BALANCE
    return None


def limit_blocking_top_up(
    record: WristbandRecord, amount_minor: int, settlement: SettlementStatus, limits: OfflineLimits
) -> CheckCause | None:
    """Return what would keep even the first cent of a top-up from being spent offline.

    `record` includes the top-up, and older money is spent first. With a ceiling of 30.00, a guest who has spent 20.00
    offline can spend 10.00 more. A top-up is then declined if the wristband already has 10.00, but not if it has 9.99.
    """
    older_minor = record.balance - amount_minor - settlement.deducted_minor
    smallest_sale_minor = older_minor + 1  # A smaller one would not use the top-up.
    if record.offline_spent + smallest_sale_minor > limits.ceiling_minor:
        return Limit.CEILING
    after_next_tap = replace(record, seq=record.seq + 1)
    limit = exceeded_limit(after_next_tap, limits, recent_taps=0)
    if limit is not None:
        return limit
    if settlement.account_minor is not None:
        # A top-up raises an overdrawn account too, but perhaps not far enough for any sale under rule 4.
        topped_up = replace(settlement, account_minor=settlement.account_minor + amount_minor, is_reachable=False)
        if exceeds_account(1, record.balance, topped_up, limits, is_cash=False):
            return Doubt.BALANCE
    return _exceeded_account_limit(smallest_sale_minor, settlement, limits)


@dataclass(frozen=True, slots=True)
class _Sighting:
    at_us: int
    seq: int
    is_reading: bool


@dataclass(slots=True)
class VelocityTracker:
    """Sliding window of taps per wristband, for the velocity limit. Times are monotonic; a restart empties it.

    The growth of a wristband's sequence number between two reads here counts its taps anywhere, even offline.
    Replicated taps from before the first read are added individually. Only the last entry of a received batch is
    used, because a backlog was not created at the time when it arrives.
    """

    _sightings: dict[bytes, list[_Sighting]] = field(default_factory=dict)
    _expiry_queue: deque[tuple[int, bytes]] = field(default_factory=deque)

    def on_read(self, card: bytes, seq: int, now_us: int) -> None:
        self._add(card, _Sighting(now_us, seq, is_reading=True))

    def on_batch_received(self, batch: EntryBatch, now_us: int) -> None:
        tap = _written_record(batch.fields[-1])
        if tap is not None:
            self._add(tap.card, _Sighting(now_us, tap.seq, is_reading=False))

    def recent_taps(self, card: bytes, seq: int, now_us: int, window_s: int) -> int:
        """Count the known taps within the window of a wristband whose sequence number is now `seq`."""
        recent = [
            sighting for sighting in self._sightings.get(card, ()) if sighting.at_us > now_us - window_s * _US_PER_S
        ]
        first_read = min((sighting.seq for sighting in recent if sighting.is_reading), default=seq)
        before = {sighting.seq for sighting in recent if not sighting.is_reading and sighting.seq <= first_read}
        return max(0, seq - first_read) + len(before)

    def _add(self, card: bytes, sighting: _Sighting) -> None:
        self._sightings.setdefault(card, []).append(sighting)
        self._expiry_queue.append((sighting.at_us, card))
        too_old = sighting.at_us - VELOCITY_WINDOW_S_MAX * _US_PER_S
        while self._expiry_queue[0][0] <= too_old or len(self._expiry_queue) > VELOCITY_SAMPLES_MAX:
            _, oldest = self._expiry_queue.popleft()
            sightings = self._sightings[oldest]
            del sightings[0]
            if not sightings:
                del self._sightings[oldest]


def _written_record(fields: Fields) -> WristbandRecord | None:
    """Return the record written by a TAP entry, or None for any other entry."""
    if fields[5] != Kind.TAP:
        return None
    try:
        return decode_record(decode_tap(fields[6]).written[:RECORD_BYTES])
    except PeerError:
        return None
