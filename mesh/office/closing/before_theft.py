"""Find the missing devices that were still in honest hands when a gap's record was read (spec/closing.md, "Taps").

Every register has the key for small chips, so a thief who has one can invent any record. But he cannot have done that
before he had it. A device's cutoff says up to which entry it was in honest hands, whenever it was revoked.

Suppose that a bar read a top-up of 80.00 at 21:00, and that a stolen kiosk's last trusted entry is a heartbeat of
21:30. The kiosk's thief made neither that record nor any before it. A record that was first read at 21:40 stays
suspect, and so does one that is earlier only by an unreliable clock.
"""

from collections.abc import Container, Iterator, Sequence
from functools import cache, cached_property

from mesh.core.log_flags import stated_night
from mesh.payments.entries.fields import TIME_MS
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from mesh.payments.views.adjusting.unposted import UnpostedTaps
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.unreliable_times import Stamp, TimeEvidence
from mesh.payments.views.wristbands.gap_search import is_trusted_but_aborted


class TheftTimes:
    def __init__(self, holdings: Holdings) -> None:
        self._holdings = holdings
        self._views = holdings.views
        self._last_trusted = cache(self._find_last_trusted)

    @cached_property
    def _evidence(self) -> TimeEvidence:
        return TimeEvidence(self._holdings)

    def find_cleared(self, parts: Sequence[UnpostedTaps]) -> set[int]:
        """Return the suspects that cannot have made up the gap which `parts` post."""
        first = parts[0]
        if first.draft.gap is None or not first.suspects:
            return set()
        readings = list(self._readings(first.draft.card, {taps.draft.subject for taps in parts}))
        cleared = set()
        for serial in first.suspects - self._involved(first):
            last = self._last_trusted(serial)
            if last is not None and not all(self._evidence.may_follow(reading, last) for reading in readings):
                cleared.add(serial)
        return cleared

    def _involved(self, taps: UnpostedTaps) -> set[int | None]:
        """Return the devices whose own writes to this wristband are not within their cutoffs."""
        cards = self._views.cards
        untrusted = (tap for tap in cards.account(taps.draft.card).uncounted if not is_trusted_but_aborted(cards, tap))
        authors = {self._views.trust.author(cards.log_id(tap)) for tap in untrusted}
        return authors | {None if taps.device is None else taps.device.serial}

    def _readings(self, card: bytes, records: Container[bytes]) -> Iterator[Stamp]:
        """Yield when trusted entries show that a register has read one of these records."""
        cards = self._views.cards
        account = cards.account(card)
        aborted = (tap for tap in account.uncounted if is_trusted_but_aborted(cards, tap))
        for tap in (*account.counted, *aborted):
            if tap.consumed in records:
                yield self._evidence.stamp(card, tap)
        for position, sealed in cards.sightings.entries(card):
            if record_hash(sealed[:RECORD_BYTES])[:HASH_PREFIX_BYTES] in records:
                yield from self._stamps(cards.log_ids()[position.log], position.seq)

    def _find_last_trusted(self, serial: int) -> Stamp | None:
        trust = self._views.trust
        ends = ((log_id, trust.log_trust(log_id).counted_to) for log_id in trust.logs_of(serial))
        stamps = (stamp for log_id, seq in ends if seq is not None for stamp in self._stamps(log_id, seq))
        return max(stamps, key=lambda stamp: stamp.time_ms, default=None)

    def _stamps(self, log_id: bytes, seq: int) -> Iterator[Stamp]:
        """Yield the time of the trusted entry at this position, if it is stored."""
        for batch in self._holdings.batches(log_id, seq, seq):
            if self._views.trust.counts(log_id, seq, batch.tip_id):
                genesis = self._holdings.geneses[log_id]
                yield Stamp(genesis.certificate, batch.fields[0][TIME_MS], stated_night(genesis), has_restarted=True)
