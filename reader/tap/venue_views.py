"""What the merged logs say, as a tap asks it: the terms, whose seals hold, what speaks against a wristband. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Final

from mesh.core.chain import EntryBatch
from mesh.core.currency import Currency
from mesh.core.online_check import CheckRequest
from mesh.entries.wristband_record import NO_PARENT, RECORD_VERSION, WristbandRecord, is_writer, key_id, record_hash
from mesh.views.config.document import VenueConfig
from mesh.views.device_views import DeviceViews
from mesh.views.register.vouchers import Redemption
from mesh.views.wristbands.caps import TillTotals
from mesh.views.wristbands.view import WristbandStanding
from reader.card import BLANK_HASH, BlankWristband, CardView, ValidWristband, card_id, read_card
from reader.tap.ports import TapVenue
from reader.wristbands.authorisation import PresentedWristband
from reader.wristbands.offline_limits import UNKNOWN_SETTLEMENT, OnlineCheckState, SettlementStatus, VelocityTracker
from reader.wristbands.online_checks import OnlineCheckTracker
from reader.wristbands.statement import MiniStatement, mini_statement
from reader.wristbands.terms import VenueTerms

NO_CURRENCY: Final = Currency("?", 2)
"""Before a venue document has come there are no orders, so no amount either."""
ANY_WRITER: Final = b""
"""Who wrote a record under a MAC: every device that sells has the key."""


class VenueViews:
    """Implements `TapVenue` over a device's views."""

    def __init__(
        self,
        views: DeviceViews,
        name_of: Callable[[bytes], str],
        now_us: Callable[[], int] = lambda: 0,
        has_company: Callable[[], bool] = lambda: True,
    ) -> None:
        """`now_us` is a monotonic clock; `has_company` says whether anybody would hear a question now."""
        self._views = views
        self.name_of = name_of
        self._now_us = now_us
        self._has_peers = has_company
        self._velocity = VelocityTracker()
        self._checks = OnlineCheckTracker()
        self._document: VenueConfig | None = None
        self._terms: VenueTerms | None = None
        self._lacks_card_key = False
        """The document came before this device's box with the key for small chips."""

    def locked(self) -> AbstractContextManager[object]:
        return self._views.changing

    def terms(self) -> VenueTerms | None:
        document = self._views.venue.document()
        if document is not self._document or self._lacks_card_key:
            # A tap asks a dozen times; the document changes now and then.
            card_mac_key = None if document is None else self._views.card_mac_key(document)
            self._document, self._terms = document, None if document is None else _terms(document, card_mac_key)
            self._lacks_card_key = card_mac_key is None and document is not None and document.takes_small_chips
        return self._terms

    def keys_by_id(self, key_id: bytes) -> Sequence[bytes]:
        return self._views.devices.sealing_keys(key_id)

    def standing(
        self, card: bytes, record_hash: bytes, parent: bytes, tap_id: bytes, writer: bytes | None
    ) -> WristbandStanding:
        standing = self._views.cards.standing(card, record_hash, parent, tap_id)
        revoked = [] if writer is None else self._revoked_writers(writer)
        if not revoked or self._views.cards.writes(card, record_hash):
            return standing
        return replace(standing, unvouched=revoked[0])

    def account_of(self, presented: PresentedWristband) -> MiniStatement:
        """The last lines of a wristband, for whoever holds it."""
        return mini_statement(presented, self._views.cards, self.name_of, self._writer_name)

    def voucher_uses(self, number: bytes) -> Sequence[Redemption]:
        return self._views.vouchers.uses(number)

    def _writer_name(self, record: WristbandRecord) -> str:
        """The device that a record names by the beginning of its key id; several by chance, at most."""
        encoded, devices = record.encode(), self._views.devices.all()
        names = [device.name for device in devices if is_writer(encoded, key_id(device.log_key))]
        return " or ".join(names) or "an unknown device"

    def _revoked_writers(self, writer: bytes) -> list[str]:
        """Names of the revoked devices among those that a record's writer may be."""
        revocations, devices = self._views.trust.revocations, self._views.devices
        if writer == ANY_WRITER:
            known = [devices.by_serial(serial) for serial in revocations.serials()]
            return ["a device" if one is None else one.name for one in known]
        return [device.name for device in devices.sealing(writer) if device.serial in revocations]

    def on_batch_received(self, run: EntryBatch) -> None:
        """Others' entries came over a link just now."""
        self._velocity.on_batch_received(run, self._now_us())

    def settlement_status(self, card: bytes, record: WristbandRecord) -> SettlementStatus:
        terms, now_us = self.terms(), self._now_us()
        shown = record_hash(record.encode())
        written_at = self._views.cards.writer_of(card, shown)
        account_minor = self._views.cards.account(card).balance_minor
        taps = (
            0 if terms is None else self._velocity.recent_taps(card, record.seq, now_us, terms.limits.velocity_window_s)
        )
        self._velocity.on_read(card, record.seq, now_us)
        return SettlementStatus(
            settled=account_minor >= 0 and written_at is not None and self._views.receipts.covers(*written_at),
            response=self._views.checks.answer(card, shown),
            check_state=self._checks.state(card, shown, now_us, self._views.receipts.own_progress),
            is_reachable=self._has_peers() and not self._checks.is_unresponsive(self._views.checks.count),
            recent_taps=taps,
            account_minor=account_minor,
        )

    def till_totals(self) -> Mapping[int, TillTotals]:
        terms = self.terms()
        return {} if terms is None else self._views.cash.signed(self._views.own_logs, terms.limits.period)

    def on_check_requested(self, request: CheckRequest, tap_id: bytes) -> None:
        self._checks.add(request, tap_id, self._now_us(), self._views.receipts.own_progress)

    def poll_check(self, tap_id: bytes) -> OnlineCheckState | None:
        request = self._checks.awaited(tap_id)
        if request is None:
            return None
        checks = self._views.checks
        answer = checks.answer(request.card, request.record_hash)
        return self._checks.poll(answer, self._now_us(), checks.count, self._views.receipts.own_progress)

    @property
    def currency(self) -> Currency:
        terms = self.terms()
        return NO_CURRENCY if terms is None else terms.currency


def _terms(document: VenueConfig, card_mac_key: bytes | None) -> VenueTerms:
    return VenueTerms(
        document.event,
        document.card_id_key,
        document.currency,
        document.per_tap_cap_minor,
        document.digest,
        document.stated,
        card_mac_key=card_mac_key,
    )


def inspect_wristband(
    venue: TapVenue, slots: tuple[bytes, bytes], uid: bytes, serial: bytes, tap_id: bytes
) -> PresentedWristband:
    """A wristband as it was read, with everything that is known here about the record it shows.

    `uid` and `serial` are the chip's, as for :func:`reader.card.card_id`; `tap_id` is that of the order at the counter.
    """
    terms = venue.terms()
    view = read_card(slots, venue.keys_by_id, None if terms is None else terms.card_mac_key)
    if terms is None:
        return PresentedWristband(b"", view, None)
    card = card_id(terms.card_id_key, uid, serial)
    shown = _record_of_view(view)
    standing, backing = None, UNKNOWN_SETTLEMENT
    if shown is not None:
        record, parent, writer = shown
        standing = venue.standing(card, record, parent, tap_id, writer)
    if isinstance(view, ValidWristband):
        backing = venue.settlement_status(card, view.record)
    return PresentedWristband(card, view, standing, backing, venue.till_totals())


def _record_of_view(view: CardView) -> tuple[bytes, bytes, bytes | None] | None:
    """(hash of the record shown, its parent, key id of its writer), or `None` where there is no record to ask about."""
    match view:
        case ValidWristband(record=record):
            writer = record.reader if record.version == RECORD_VERSION else ANY_WRITER
            return record_hash(record.encode()), record.parent, writer
        case BlankWristband():
            return BLANK_HASH, NO_PARENT, None
        case _:
            return None
