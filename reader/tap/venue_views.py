"""What the merged logs say, as a tap asks it: the terms, whose seals hold, what speaks against a wristband. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Final

from mesh.core.chain import Run
from mesh.core.currency import Currency
from mesh.core.online_check import CheckRequest
from mesh.entries.wristband_record import NO_PARENT, RECORD_VERSION, CardRecord, is_writer, key_id, record_hash
from mesh.views.config.document import VenueDocument
from mesh.views.device_views import Views
from mesh.views.register.vouchers import Use
from mesh.views.wristbands.caps import Cash
from mesh.views.wristbands.view import CardStanding
from reader.card import BLANK_HASH, Blank, CardView, Shown, card_id, read_card
from reader.tap.ports import Venue
from reader.wristbands.authorisation import Presented
from reader.wristbands.offline_limits import NOTHING_KNOWN, Asked, Backing, Pace
from reader.wristbands.online_checks import CheckDesk
from reader.wristbands.statement import AccountLines, account_lines
from reader.wristbands.terms import VenueTerms

NO_CURRENCY: Final = Currency("?", 2)
"""Before a venue document has come there are no orders, so no amount either."""
ANYBODY: Final = b""
"""Who wrote a record under a MAC: every device that sells has the key."""


class VenueViews:
    """Implements `Venue` over a device's views."""

    def __init__(
        self,
        views: Views,
        name_of: Callable[[bytes], str],
        now_us: Callable[[], int] = lambda: 0,
        has_company: Callable[[], bool] = lambda: True,
    ) -> None:
        """`now_us` is a monotonic clock; `has_company` says whether anybody would hear a question now."""
        self._views = views
        self.name_of = name_of
        self._now_us = now_us
        self._has_company = has_company
        self._pace = Pace()
        self._checks = CheckDesk()
        self._document: VenueDocument | None = None
        self._terms: VenueTerms | None = None
        self._lacks_card_key = False
        """The document came before this device's box with the key for small chips."""

    def still(self) -> AbstractContextManager[object]:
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
    ) -> CardStanding:
        standing = self._views.cards.standing(card, record_hash, parent, tap_id)
        revoked = [] if writer is None else self._revoked(writer)
        if not revoked or self._views.cards.writes(card, record_hash):
            return standing
        return replace(standing, unvouched=revoked[0])

    def account_of(self, presented: Presented) -> AccountLines:
        """The last lines of a wristband, for whoever holds it."""
        return account_lines(presented, self._views.cards, self.name_of, self._writer_name)

    def voucher_uses(self, number: bytes) -> Sequence[Use]:
        return self._views.vouchers.uses(number)

    def _writer_name(self, record: CardRecord) -> str:
        """The device that a record names by the beginning of its key id; several by chance, at most."""
        encoded, devices = record.encode(), self._views.devices.all()
        names = [device.name for device in devices if is_writer(encoded, key_id(device.log_key))]
        return " or ".join(names) or "an unknown device"

    def _revoked(self, writer: bytes) -> list[str]:
        """Names of the revoked devices among those that a record's writer may be."""
        revocations, devices = self._views.trust.revocations, self._views.devices
        if writer == ANYBODY:
            known = [devices.by_serial(serial) for serial in revocations.serials()]
            return ["a device" if one is None else one.name for one in known]
        return [device.name for device in devices.sealing(writer) if device.serial in revocations]

    def arrived(self, run: Run) -> None:
        """Others' entries came over a link just now."""
        self._pace.arrived(run, self._now_us())

    def backing(self, card: bytes, record: CardRecord) -> Backing:
        terms, now_us = self.terms(), self._now_us()
        shown = record_hash(record.encode())
        written_at = self._views.cards.writer_of(card, shown)
        account_minor = self._views.cards.account(card).balance_minor
        taps = 0 if terms is None else self._pace.taps(card, record.seq, now_us, terms.limits.velocity_window_s)
        self._pace.read(card, record.seq, now_us)
        return Backing(
            settled=account_minor >= 0 and written_at is not None and self._views.receipts.covers(*written_at),
            answer=self._views.checks.answer(card, shown),
            asked=self._checks.state(card, shown, now_us, self._views.receipts.own_progress),
            is_reachable=self._has_company() and not self._checks.is_silent(self._views.checks.count),
            recent_taps=taps,
            account_minor=account_minor,
        )

    def signed(self) -> Mapping[int, Cash]:
        terms = self.terms()
        return {} if terms is None else self._views.cash.signed(self._views.own_logs, terms.limits.period)

    def asked(self, request: CheckRequest, tap_id: bytes) -> None:
        self._checks.ask(request, tap_id, self._now_us(), self._views.receipts.own_progress)

    def check_news(self, tap_id: bytes) -> Asked | None:
        request = self._checks.awaited(tap_id)
        if request is None:
            return None
        checks = self._views.checks
        answer = checks.answer(request.card, request.record_hash)
        return self._checks.news(answer, self._now_us(), checks.count, self._views.receipts.own_progress)

    @property
    def currency(self) -> Currency:
        terms = self.terms()
        return NO_CURRENCY if terms is None else terms.currency


def _terms(document: VenueDocument, card_mac_key: bytes | None) -> VenueTerms:
    return VenueTerms(
        document.event,
        document.card_id_key,
        document.currency,
        document.per_tap_cap_minor,
        document.digest,
        document.stated,
        card_mac_key=card_mac_key,
    )


def present(venue: Venue, slots: tuple[bytes, bytes], uid: bytes, serial: bytes, tap_id: bytes) -> Presented:
    """A wristband as it was read, with everything that is known here about the record it shows.

    `uid` and `serial` are the chip's, as for :func:`reader.card.card_id`; `tap_id` is that of the order at the counter.
    """
    terms = venue.terms()
    view = read_card(slots, venue.keys_by_id, None if terms is None else terms.card_mac_key)
    if terms is None:
        return Presented(b"", view, None)
    card = card_id(terms.card_id_key, uid, serial)
    shown = _record_of_view(view)
    standing, backing = None, NOTHING_KNOWN
    if shown is not None:
        record, parent, writer = shown
        standing = venue.standing(card, record, parent, tap_id, writer)
    if isinstance(view, Shown):
        backing = venue.backing(card, view.record)
    return Presented(card, view, standing, backing, venue.signed())


def _record_of_view(view: CardView) -> tuple[bytes, bytes, bytes | None] | None:
    """(hash of the record shown, its parent, key id of its writer), or `None` where there is no record to ask about."""
    match view:
        case Shown(record=record):
            writer = record.reader if record.version == RECORD_VERSION else ANYBODY
            return record_hash(record.encode()), record.parent, writer
        case Blank():
            return BLANK_HASH, NO_PARENT, None
        case _:
            return None
