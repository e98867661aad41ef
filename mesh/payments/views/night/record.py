"""What is recorded about one selling device: its money logs, its closes, and the managers' decisions about it."""

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import chain, takewhile
from operator import attrgetter
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Lane
from mesh.core.log_flags import stated_night
from mesh.limits import KNOWN_HEADS_MAX
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.night_mark import NightEvent, NightMark, SignOff, SignOffType
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.closes import Signed
from mesh.payments.views.night.division import Close, WriteOff

_NIGHT: Final = attrgetter("night")
_LOG_AND_SEQ: Final = attrgetter("log_id", "seq")


def merge_heads(heads: Iterable[tuple[bytes, int]]) -> dict[bytes, int]:
    """Return the highest seq of each log."""
    merged: dict[bytes, int] = {}
    for log_id, seq in heads:
        merged[log_id] = max(seq, merged.get(log_id, 0))
    return merged


def close_from(entry: Signed[CloseBody], night: int) -> Close:
    return Close(night, {head.log_id: head.seq for head in entry.body.money}, entry.time_ms, seen=entry.body.seen)


class DeviceRecord:
    """A snapshot. `sign_offs` are those about this device."""

    def __init__(self, views: DeviceViews, device: DeviceCertificate, sign_offs: Sequence[Signed[SignOff]]) -> None:
        self.device, self.sign_offs, self._views = device, sign_offs, views
        self.is_revoked = device.serial in views.trust.revocations
        self.logs = views.closes.money_logs(device.serial)
        self.stated = {log_id: night for log_id in self.logs if (night := stated_night(views.closes.geneses[log_id]))}
        """The night of each money log that states one."""
        self.marks = [mark.body for mark in views.closes.marks(device.serial)]
        self.close_entries = views.closes.closes(device.serial)
        self.closes = sorted([*self._own_closes(), *self._managers_closes()], key=_NIGHT)
        """In the order of their nights."""

    def add_close(self, close: Close) -> None:
        insort(self.closes, close, key=_NIGHT)

    def closes_of(self, night: int) -> Iterator[Close]:
        return takewhile(lambda close: close.night == night, self._closes_since(night))

    def _closes_since(self, night: int) -> list[Close]:
        return self.closes[bisect_left(self.closes, night, key=_NIGHT) :]

    def _own_closes(self) -> Iterator[Close]:
        for entry in self.close_entries:
            if isinstance(mark := self._views.closes.companion(entry), NightMark) and mark.event is NightEvent.CLOSED:
                yield close_from(entry, mark.night)

    def _managers_closes(self) -> Iterator[Close]:
        for entry in self.sign_offs:
            if entry.body.type is SignOffType.CLOSED:
                yield Close(entry.body.night, entry.body.heads, entry.time_ms, by_manager=True)

    @cached_property
    def known(self) -> dict[bytes, int]:
        """The last seq that is known to exist in each money log: the stored ones, oldest first, and then the others."""
        view, serial = self._views.closes, self.device.serial
        closed = chain.from_iterable(close.body.money for close in self.close_entries)
        stopped = filter(None, (end.body.money for end in view.shutdowns(serial)))
        cutoffs = (item for one in self._views.trust.revocations.holding(serial) for item in one.cut.items())
        heads = [
            *((log_id, view.last_seq(log_id)) for log_id in self.logs),
            *dict.fromkeys(map(_LOG_AND_SEQ, chain(closed, stopped))),  # Each close repeats the earlier heads.
            *((log_id, position.seq) for log_id, position in cutoffs),
            *(head for close in self._managers_closes() for head in close.heads.items()),
        ]
        return merge_heads((log_id, seq) for log_id, seq in heads if seq and self._may_be_own_money(log_id))

    def oldest_first(self, log_ids: Iterable[bytes]) -> list[bytes]:
        """Put some of the `known` logs in that order."""
        return sorted(log_ids, key=self._ranks.__getitem__)

    @cached_property
    def _ranks(self) -> dict[bytes, int]:
        return {log_id: rank for rank, log_id in enumerate(self.known)}

    def _may_be_own_money(self, log_id: bytes) -> bool:
        genesis = self._views.closes.geneses.get(log_id)
        return genesis is None or (genesis.lane is Lane.MONEY and genesis.certificate.serial == self.device.serial)

    @cached_property
    def numbers_nights(self) -> bool:
        """False if the device has logs, but none of a release that states its night."""
        geneses = [self._views.closes.geneses[log_id] for log_id in self._views.closes.logs(self.device.serial)]
        return not geneses or any(map(stated_night, geneses))

    @cached_property
    def stated_night(self) -> int:
        """The newest night that the device has said it was in, or 0."""
        own = (mark.night for mark in self.marks if mark.event.is_by_reader)
        return max((*own, *(night for log_id, night in self.stated.items() if self.is_trusted(log_id))), default=0)

    def is_trusted(self, log_id: bytes) -> bool:
        """Return False for a stored money log that lies wholly beyond the device's revocation."""
        return not self.is_revoked or bool(self._views.trust.log_trust(log_id).counted_to)

    def covers(self, heads: Mapping[bytes, int], known: Mapping[bytes, int]) -> bool:
        """Return True unless `known` may have a sale beyond `heads`. A revoked device has nothing more to declare."""
        view = self._views.closes
        return self.is_revoked or not any(
            seq > heads.get(log_id, 0) and (log_id in heads or view.has_sales(log_id) or seq > view.last_seq(log_id))
            for log_id, seq in known.items()
        )

    def close_for(self, night: int, known: Mapping[bytes, int]) -> Close | None:
        """Return the earliest close that covers `known`, which is the device's money of that night.

        The device's own close also ends all earlier nights. A manager closes one night only.
        """
        first = self._first_close(night)
        if first is None or all(first.heads.get(log_id, 0) >= seq for log_id, seq in known.items()):
            return first  # The usual case, in which the closes of all earlier nights can add nothing.
        heads: dict[bytes, int] = {}
        for close in self.closes:
            if close.by_manager and close.night > night:
                continue
            heads |= {log: close.heads[log] for log in known if close.heads.get(log, 0) > heads.get(log, 0)}
            if close.night >= night and self.covers(heads, known):
                return close
        return None

    def has_closed(self, night: int) -> bool:
        """Return True if there is a close for the night, whether or not it covers everything."""
        return self._first_close(night) is not None

    def _first_close(self, night: int) -> Close | None:
        return next((one for one in self._closes_since(night) if one.night == night or not one.by_manager), None)

    def write_off_for(self, night: int, known: Mapping[bytes, int]) -> WriteOff | None:
        """Return a write-off that applies to the night and covers `known`."""
        for entry in self.sign_offs:
            body = entry.body
            is_lost = body.type is SignOffType.LOST and (night <= body.night or entry.id not in self._lapsed)
            is_excused = body.type is SignOffType.WRITTEN_OFF and night == body.night
            if (is_lost or is_excused) and self.covers(body.heads, known):
                return WriteOff(is_lost, body.reason)
        return None

    @cached_property
    def _lapsed(self) -> set[bytes]:
        """The ids of the write-offs for good since which the device has returned."""
        lost = (entry for entry in self.sign_offs if entry.body.type is SignOffType.LOST)
        return {entry.id for entry in lost if self._has_returned(entry.body.heads)}

    def _has_returned(self, heads: Mapping[bytes, int]) -> bool:
        """Return True if the device has sold, started, closed or changed nights beyond a write-off's heads."""
        is_abridged = len(heads) == KNOWN_HEADS_MAX
        return not self.is_revoked and (
            not self.covers(heads, self.known)
            or any(seq > heads.get(log_id, seq if is_abridged else -1) for log_id, seq in self.control_heads().items())
        )

    def control_heads(self) -> dict[bytes, int]:
        """Return the seq of the last entry about nights in each control log, or 0."""
        view, serial = self._views.closes, self.device.serial
        logs = (log_id for log_id in view.logs(serial) if view.geneses[log_id].lane is Lane.CONTROL)
        closes = ((one.log_id, one.seq) for one in self.close_entries)
        marks = ((one.log_id, one.seq) for one in view.marks(serial))
        return merge_heads([*((log_id, 0) for log_id in logs), *closes, *marks])
