"""The tap machine's read access to a device's views: settings, signing keys and evidence against wristbands."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Final

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Role
from mesh.messages import _, join_with_word
from mesh.payments.device.connection import Connection
from mesh.payments.entries.card_refund import CardRefund
from mesh.payments.entries.wristband_record import (
    NO_PARENT,
    RECORD_VERSION,
    WristbandRecord,
    is_writer,
    key_id,
    record_hash,
)
from mesh.payments.formats.approval import ATTEMPTS, parse_approval
from mesh.payments.formats.chip_keys import ChipKeys
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.online_check import WHOLE_WRISTBAND, CheckRequest, CheckVerdict
from mesh.payments.formats.wristband_id import card_id
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.stale_adjustments import has_stale_correction
from mesh.payments.views.payable import excess_return_minor
from mesh.payments.views.register.vouchers import Redemption
from mesh.payments.views.replacement_holds import replacement_holds
from mesh.payments.views.ticket_tills import may_have_unseen_duplicate
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.payments.views.tickets.duplicates import held_duplicates, shares_credit
from mesh.payments.views.wristbands.adjustments import credited_top_ups
from mesh.payments.views.wristbands.caps import TillTotals
from mesh.payments.views.wristbands.carry import inherits_from
from mesh.payments.views.wristbands.outdated import presumed_verdict
from mesh.payments.views.wristbands.refunds import refunds_by_tap
from mesh.payments.views.wristbands.standing import WristbandStanding
from mesh.values import replace
from reader.card import BLANK_HASH, BlankWristband, ValidWristband, read_card
from reader.tap.ports import TapVenue
from reader.wristbands.account_usage import (
    deducted_minor,
    is_excess_suspect,
    shortfall_after,
    unsettled_debits,
    unsettled_in_record_minor,
    usable_after,
)
from reader.wristbands.authorisation import PresentedWristband
from reader.wristbands.interrupted_credits import InterruptedCredits, find_interrupted_credits
from reader.wristbands.offline_limits import UNKNOWN_SETTLEMENT, OnlineCheckState, SettlementStatus, VelocityTracker
from reader.wristbands.online_checks import OnlineCheckTracker
from reader.wristbands.own_money import likely_allowance_minor, possible_allowance_minor
from reader.wristbands.replacement import later_balance
from reader.wristbands.statement import MiniStatement, mini_statement
from reader.wristbands.stolen_keys import may_be_forged, missing_signer
from reader.wristbands.terms import VenueTerms
from reader.wristbands.unlogged_records import (
    balance_at_reader,
    held_on_chip_minor,
    is_unposted_write,
    unexplained_records,
)

NO_CURRENCY: Final = Currency("?", 2)
"""Placeholder until the venue configuration arrives. No order is accepted before then."""


class VenueViews:
    """The production implementation of :class:`TapVenue`."""

    def __init__(
        self,
        views: DeviceViews,
        name_of: Callable[[bytes], str],
        now_us: Callable[[], int] = lambda: 0,
        has_peers: Callable[[], bool] = lambda: True,
        *,
        is_metered: bool = False,
        is_stall: bool = False,
        connection: Callable[[], Connection] = lambda: Connection.ONLINE,
    ) -> None:
        """`now_us` is a monotonic clock. `has_peers` tells whether an online check could be sent now.

        `connection` tells whether it would then reach the ledger.
        """
        self._views = views
        self.name_of = name_of
        self._now_us = now_us
        self._has_peers = has_peers
        self._connection = connection
        self._is_metered = is_metered
        self._is_stall = is_stall
        self._velocity = VelocityTracker()
        self._checks = OnlineCheckTracker()
        self._document: VenueConfig | None = None
        self._terms: VenueTerms | None = None
        self._lacks_card_key = False
        """True while the configuration allows small chips but their MAC key has not arrived."""

    def locked(self) -> AbstractContextManager[object]:
        return self._views.changing

    def terms(self) -> VenueTerms | None:
        config, chip_keys = self._views.venue.document(), self._views.own_chip_keys()
        has_new_keys = self._terms is not None and chip_keys is not self._terms.chip_keys
        if config is not self._document or self._lacks_card_key or has_new_keys:
            # Cached, because one tap reads the terms a dozen times.
            card_mac_key = None if config is None else self._views.card_mac_key(config)
            self._terms = None if config is None else venue_terms(config, card_mac_key, chip_keys)
            self._document = config
            self._lacks_card_key = card_mac_key is None and config is not None and config.takes_small_chips
        return self._terms

    def keys_by_id(self, key_id: bytes) -> Sequence[bytes]:
        return self._views.devices.sealing_keys(key_id)

    def standing(
        self, card: bytes, record_hash: bytes, parent: bytes, tap_id: bytes, writer: bytes | None
    ) -> WristbandStanding:
        standing = self._views.cards.standing(card, record_hash, parent, tap_id)
        if self._views.blocks.in_force(card, self._views.cards):
            standing = replace(standing, is_lost=True)
        signer = None if writer is None else missing_signer(self._views, card, record_hash, writer)
        return standing if signer is None else replace(standing, unvouched=signer)

    def account_of(self, presented: PresentedWristband) -> MiniStatement:
        return mini_statement(presented, self._views.cards, self.name_of, partial(writer_name, self._views))

    def usable_after(self, read: WristbandRecord | None, written: WristbandRecord) -> int:
        card = written.card
        held_minor = self._duplicate_minor(card) + replacement_holds(self._views, card).from_purchases_minor
        return usable_after(self._views.cards, read, written, held_minor)

    def _duplicate_minor(self, card: bytes) -> int:
        return sum(duplicate.open_minor for duplicate in held_duplicates(self._views.tickets, card))

    def shortfall_after(self, read: WristbandRecord, written: WristbandRecord) -> int:
        return shortfall_after(self._views.cards, read, written)

    def is_unposted_write(self, card: bytes, record_hash: bytes) -> bool:
        return is_unposted_write(self._views.cards, card, record_hash)

    def unexplained_records(self, card: bytes, on_chip: Sequence[bytes], *, is_torn: bool) -> Sequence[bytes]:
        records = unexplained_records(self._views.cards, card, on_chip, self._views.own_logs)
        if is_torn and not records:
            return on_chip[:1]  # The office needs a torn top-up's place, to tell whether another till entered it again.
        return records

    def voucher_uses(self, number: bytes) -> Sequence[Redemption]:
        return self._views.vouchers.uses(number)

    def ticket_credit(self, ticket: bytes) -> TicketCredit:
        return self._views.tickets.credit(ticket)

    def interrupted_credits(self, card: bytes) -> InterruptedCredits:
        return find_interrupted_credits(self._views, card)

    def card_refunds_due(self, serial: int) -> Sequence[CardRefund]:
        return [due.refund for due in self._views.card_refunds.due(serial)]

    def _may_be_paid_by_bank(self) -> bool:
        """A payout run can be signed only after the event has ended, and exported only with a ledger."""
        has_ended = self._views.closes.last_night() is not None
        return has_ended and any(Role.SETTLEMENT in device.roles for device in self._views.devices.all())

    def on_batch_received(self, batch: EntryBatch) -> None:
        self._velocity.on_batch_received(batch, self._now_us())

    def settlement_status(self, card: bytes, record: WristbandRecord | None) -> SettlementStatus:
        if record is None:
            verdict = self._presumed_verdict(card, 0, BLANK_HASH)
            return SettlementStatus(connection=self._current_connection(), presumed_verdict=verdict)
        cards = self._views.cards
        digest = record_hash(record.encode())
        written_at = cards.writer_of(card, digest)
        account_minor = cards.account(card).balance_minor
        is_settled = self._views.receipts.covers
        is_acknowledged = written_at is not None and is_settled(*written_at)
        # An acknowledgement proves that the service has a tap, not that it was funded (spec/check.md, "Renewal").
        is_funded = account_minor >= 0
        status = SettlementStatus(
            settled=is_acknowledged and is_funded,
            is_reachable=self._has_peers() and not self._checks.is_unresponsive(self._views.checks.count),
            connection=self._current_connection(),
            recent_taps=self._count_recent_taps(card, record),
            account_minor=account_minor,
            unsettled_in_record_minor=partial(unsettled_in_record_minor, cards, record, is_settled),
            is_blocked_elsewhere=self._is_blocked_elsewhere(card),
            is_overdrawn_elsewhere=self._is_metered and self._announced_verdict(card) is CheckVerdict.OVERDRAWN,
            presumed_verdict=self._presumed_verdict(card, record.seq, digest),
            has_other_history=record.balance > account_minor and is_excess_suspect(cards, record),
            exact_minor=lambda: balance_at_reader(cards, record).exact_minor,
            movable_minor=lambda: balance_at_reader(cards, record).available_minor,
            holds=replacement_holds(self._views, card),
            inherits_from=partial(inherits_from, cards, card),
            deducted_minor=deducted_minor(cards, record),
            credited_top_ups=credited_top_ups(cards.account(card)),
            refunded_taps=lambda: refunds_by_tap(cards.account(card)),
            omits_sales=self._is_metered,
            may_be_forged=may_be_forged(self._views, record),
            needs_ledger=not self._is_stall,
            later_balance=partial(later_balance, self._views, record),
            may_be_paid_by_bank=self._may_be_paid_by_bank,
            duplicate_minor=self._duplicate_minor(card),
            held_on_chip_minor=partial(held_on_chip_minor, cards, record),
            shares_credit=partial(shares_credit, self._views.tickets, card),
            may_have_duplicate=partial(may_have_unseen_duplicate, self._views, card),
            has_stale_correction=partial(has_stale_correction, self._views, card),
            has_excess_return=lambda: excess_return_minor(self._views, card) > 0,
        )
        if self._views.has_allowances():
            status = replace(
                status,
                likely_allowance_minor=partial(likely_allowance_minor, cards, record),
                possible_allowance_minor=partial(possible_allowance_minor, cards, record),
            )
        status = self._with_approvals(status, card, digest)
        unsettled = unsettled_debits(cards, card, is_settled)
        return replace(status, unsettled_minor=sum(unsettled), unsettled_taps=len(unsettled))

    def _current_connection(self) -> Connection:
        """The last link may have ended since the site was reviewed."""
        return self._connection() if self._has_peers() else Connection.NO_NETWORK

    def _presumed_verdict(self, card: bytes, seq: int, digest: bytes) -> CheckVerdict | None:
        account = self._views.cards.account(card)
        verdicts = (presumed_verdict(standing, seq, digest, account) for standing in self._views.standings.of(card))
        return next((verdict for verdict in verdicts if verdict is not None), None)

    def _is_blocked_elsewhere(self, card: bytes) -> bool:
        """Return True if the ledger has announced a double spend that is unknown here.

        Acknowledgements can arrive without the other copy's taps, through this zone's own uplink or a full phone.
        """
        return self._announced_verdict(card) is CheckVerdict.HELD and not self._views.cards.account(card).conflicts

    def _announced_verdict(self, card: bytes) -> CheckVerdict | None:
        notice = self._views.checks.answer(card, WHOLE_WRISTBAND)
        return None if notice is None else notice.verdict

    def _count_recent_taps(self, card: bytes, record: WristbandRecord) -> int:
        terms, now_us = self.terms(), self._now_us()
        window_s = 0 if terms is None else terms.limits.velocity_window_s
        taps = self._velocity.recent_taps(card, record.seq, now_us, window_s)
        self._velocity.on_read(card, record.seq, now_us)
        return taps

    def _with_approvals(self, status: SettlementStatus, card: bytes, digest: bytes) -> SettlementStatus:
        """Add what other devices have reserved, and this reader's check of the record with this hash."""
        approvals = self._views.approvals
        if known := approvals.known(card):
            # An open approval reserves its amount at every reader (spec/check.md, "Approvals").
            elsewhere = (granted for granted in approvals.open(card) if not approvals.is_own(granted))
            reserved_minor = sum(granted.amount_minor for granted in elsewhere)
            status = replace(status, reserved_minor=reserved_minor, next_attempt=len(known) % ATTEMPTS)
        request = self._checks.request_for(card, digest)
        if request is None:
            return status
        approval = parse_approval(card, request.record_hash)
        if approval is None or approvals.is_released(approval):
            return status
        state = self._checks.state(card, digest, self._now_us(), self._views.receipts.own_progress)
        response = self._views.checks.answer(card, approval.subject)
        return replace(status, approval=approval, response=response, check_state=state)

    def till_totals(self) -> Mapping[int, TillTotals]:
        terms = self.terms()
        return {} if terms is None else self._views.cash.signed(self._views.own_logs, terms.limits.period)

    def on_check_requested(self, request: CheckRequest, tap_id: bytes) -> None:
        self._checks.add(request, tap_id, self._now_us(), self._views.receipts.own_progress)

    def on_connected(self) -> None:
        self._checks.on_connected()

    def poll_check(self, tap_id: bytes) -> OnlineCheckState | None:
        request = self._checks.awaited(tap_id)
        if request is None:
            return None
        checks = self._views.checks
        response = checks.answer(request.card, request.record_hash)
        return self._checks.poll(response, self._now_us(), checks.count, self._views.receipts.own_progress)

    @property
    def currency(self) -> Currency:
        terms = self.terms()
        return NO_CURRENCY if terms is None else terms.currency


def writer_name(views: DeviceViews, record: bytes) -> str:
    """Name the device that wrote an encoded record. Records hold only a key id prefix, so several may match."""
    names = [device.name for device in views.devices.all() if is_writer(record, key_id(device.log_key))]
    return join_with_word(_("or"), names) or _("an unknown device")


def venue_terms(config: VenueConfig, card_mac_key: bytes | None, chip_keys: ChipKeys | None) -> VenueTerms:
    return VenueTerms(
        config.event,
        config.card_id_key,
        config.currency,
        config.per_tap_cap_minor,
        config.digest,
        config.stated,
        card_mac_key=card_mac_key,
        cash_rounding_minor=config.cash_rounding_minor,
        chip_keys=chip_keys,
    )


def inspect_wristband(
    venue: TapVenue, slots: tuple[bytes, bytes], uid: bytes, serial: bytes, tap_id: bytes
) -> PresentedWristband:
    """Decode a wristband's slots and look up all that this device knows about its record.

    `uid` and `serial` identify the chip (:func:`reader.card.card_id`). `tap_id` is that of the current order.
    """
    terms = venue.terms()
    view = read_card(slots, venue.keys_by_id, None if terms is None else terms.card_mac_key)
    if terms is None:
        return PresentedWristband(b"", view, None)
    card = card_id(terms.card_id_key, uid, serial)
    standing, settlement = None, UNKNOWN_SETTLEMENT
    if isinstance(view, BlankWristband):
        standing = venue.standing(card, BLANK_HASH, NO_PARENT, tap_id, None)
        settlement = venue.settlement_status(card, None)
    elif isinstance(view, ValidWristband):
        writer = view.record.reader if view.record.version == RECORD_VERSION else None
        standing = venue.standing(card, record_hash(view.record.encode()), view.record.parent, tap_id, writer)
        settlement = venue.settlement_status(card, view.record)
    return PresentedWristband(card, view, standing, settlement, venue.till_totals)
