"""The part of an event that a report covers: all of it, one night, or the corrections after its end."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import Final, Literal

from msgspec import Struct

from mesh.errors import LocalError
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.terms import ScopeKind

CORRECTIONS: Final = "corrections"
type NightChoice = int | Literal["corrections"]
"""The value of `--night`."""


class NoSuchNight(LocalError):
    """The requested night has not begun."""


def select_night(nights: Sequence[Night], choice: NightChoice) -> Night:
    """Return the chosen night, or raise :class:`NoSuchNight`."""
    if choice == CORRECTIONS:
        if not nights[-1].is_corrections:
            raise NoSuchNight("there are no corrections: no transaction after the end of the event has synced")
        return nights[-1]
    if not 1 <= choice <= len(nights):
        latest = sum(not night.is_corrections for night in nights)
        raise NoSuchNight(f"night {choice} has not begun: the latest is night {latest}")
    return nights[choice - 1]


class NightIndex:
    """Finds the night of a money entry."""

    def __init__(self, nights: Sequence[Night]) -> None:
        self.newest = max(night.number for night in nights if not night.is_corrections)
        spans = sorted(
            (span.start, night.number, log_id) for night in nights for log_id, span in night.spans.items() if span
        )
        self._first_seqs: defaultdict[bytes, list[int]] = defaultdict(list)
        self._numbers: defaultdict[bytes, list[int]] = defaultdict(list)
        for first_seq, number, log_id in spans:
            self._first_seqs[log_id].append(first_seq)
            self._numbers[log_id].append(number)

    def __contains__(self, log_id: bytes) -> bool:
        return log_id in self._numbers

    def night_of(self, log_id: bytes, seq: int) -> int:
        """Return the number of an entry's night. A log that no night lists counts in the newest."""
        if (numbers := self._numbers.get(log_id)) is None:
            return self.newest
        return numbers[0] if len(numbers) == 1 else numbers[max(0, bisect_right(self._first_seqs[log_id], seq) - 1)]

    def boundaries(self, log_id: bytes) -> list[int]:
        """Return the last seq of each of a log's nights but the final one. Most logs have none."""
        return [first_seq - 1 for first_seq in self._first_seqs.get(log_id, [])[1:]]


class Scope(Struct, frozen=True):
    """The whole event, unless `night` has a number. :func:`find_scope` returns one."""

    kind: ScopeKind = ScopeKind.EVENT
    night: int | None = None
    night_of: Callable[[bytes, int], int] | None = None
    """See :meth:`NightIndex.night_of`."""

    @property
    def title(self) -> str:
        return {ScopeKind.EVENT: "whole event", ScopeKind.NIGHT: f"night {self.night}"}.get(self.kind, CORRECTIONS)

    def fields(self) -> dict[str, str | int | None]:
        """Return the keys that a JSON report includes."""
        return {"scope": self.kind.value, "night": self.night}

    def mark_rows(self, table: Iterable[Sequence[str | int]]) -> Iterable[Sequence[str | int]]:
        """Append the column "night" to the CSV table of one night, so that several such files can be combined."""
        if self.night is None:
            return table
        cell = CORRECTIONS if self.kind is ScopeKind.CORRECTIONS else self.night
        return ((*row, cell if index else "night") for index, row in enumerate(table))


WHOLE_EVENT: Final = Scope()


def scope_kind(night: Night) -> ScopeKind:
    return ScopeKind.CORRECTIONS if night.is_corrections else ScopeKind.NIGHT


def with_nights(scope: Scope, views: DeviceViews) -> Scope:
    """Return a scope that knows the night of each entry, even for the whole event."""
    return scope if scope.night_of else Scope(night_of=NightIndex(find_nights(views)).night_of)


def find_scope(views: DeviceViews, choice: NightChoice | None) -> Scope:
    """Return the scope of the chosen night, or of the whole event for None. Raises :class:`NoSuchNight`."""
    if choice is None:
        return WHOLE_EVENT
    nights = find_nights(views)
    night = select_night(nights, choice)
    return Scope(scope_kind(night), night.number, NightIndex(nights).night_of)
