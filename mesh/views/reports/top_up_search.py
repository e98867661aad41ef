"""Find a wristband by what its guest remembers of a top-up: the till, the amount and the time. No I/O.

Only the money logs of tills are read, so the cost does not grow with the sales of bars.
"""

from __future__ import annotations

import heapq
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, time, tzinfo
from typing import Final, TypeAlias

from mesh.core.device_name import folded_name
from mesh.core.kinds import Kind, Lane, Role
from mesh.entries.adjustment import decode_adjustment
from mesh.entries.fields import BODY, KIND, SEQ, TIME_MS
from mesh.entries.tap_body import decode_tap, peek_tap
from mesh.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.errors import LocalError, PeerError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.views.night.holdings import Holdings
from mesh.views.sales.journal import CASH_IN_OPERATIONS

WITHIN_MINUTES: Final = 15
MATCHES_SHOWN: Final = 20
_MOMENT: Final = re.compile(r"(?:(?P<date>2\d{3}-\d\d-\d\d)[ T]+)?(?P<hour>\d\d?)[:.h](?P<rest>\d\d(?::\d\d)?)")
_MINUTE_MS: Final = 60_000
_DAY_MS: Final = 24 * 60 * _MINUTE_MS


class NoSuchTill(LocalError):
    """No till of this name has a stored log."""


@dataclass(frozen=True, slots=True)
class TopUpQuery:
    """The facts that a top-up must match. None matches anything."""

    till: str | None = None
    amount_minor: int | None = None
    at: datetime | time | None = None
    """A moment, or a time on any day, by the till's clock."""
    within_minutes: int = WITHIN_MINUTES
    zone: tzinfo | None = None
    """The time zone of `at`, unless that has its own. None is the machine's."""


@dataclass(frozen=True, slots=True)
class TopUpMatch:
    card: bytes
    """The wristband's id."""
    till: str
    time_ms: int
    amount_minor: int
    is_valid: bool
    """False if the top-up was cancelled or is untrusted, so that the account does not include it."""
    corrected_minor: int | None = None
    """The amount after its last correction: 0 if it was voided, and None if it has none."""


@dataclass(frozen=True, slots=True)
class TopUpMatches:
    best: tuple[TopUpMatch, ...]
    """The nearest to the query's time first or, without one, the latest."""
    has_more: bool


@dataclass(frozen=True, slots=True, order=True)
class _Candidate:
    rank: int
    entry_id: bytes
    time_ms: int
    till: str
    body: bytes
    tap_id: bytes
    amount_minor: int


_Corrections: TypeAlias = dict[tuple[str, bytes], tuple[int, int, int]]
"""By till and top-up: the time, seq and resulting amount of its last correction."""


def parse_moment(text: str, field: str) -> datetime | time:
    """Parse a local time with an optional date, or raise a `LocalError` that names the `field`."""
    if match := _MOMENT.fullmatch(text.strip()):
        clock = f"{match['hour']:0>2}:{match['rest']}"
        with suppress(ValueError):
            return datetime.fromisoformat(f"{match['date']} {clock}") if match["date"] else time.fromisoformat(clock)
    raise LocalError(f"{field} {text!r} is not a time: write it like 21:14 or '2031-07-04 21:14'")


def find_top_ups(holdings: Holdings, query: TopUpQuery, limit: int = MATCHES_SHOWN) -> TopUpMatches:
    """Return up to `limit` matching top-ups, including those that issued a wristband. Raise :class:`NoSuchTill`."""
    corrections: _Corrections = {}
    logs = _till_logs(holdings, query.till)
    top_ups = [found for log_id, till in logs for found in _scan(holdings, log_id, till, query, corrections)]
    corrected = {key: amount_minor for key, (_, _, amount_minor) in corrections.items()}
    wanted_minor = query.amount_minor
    candidates = [
        found
        for found in top_ups
        if wanted_minor is None or wanted_minor in {found.amount_minor, corrected.get((found.till, found.tap_id))}
    ]
    heapq.heapify(candidates)
    matches: list[TopUpMatch] = []
    while candidates and len(matches) <= limit:
        found = heapq.heappop(candidates)
        if (match := _look_up(holdings, found)) is not None:
            matches.append(replace(match, corrected_minor=corrected.get((found.till, found.tap_id))))
    return TopUpMatches(tuple(matches[:limit]), len(matches) > limit)


def _till_logs(holdings: Holdings, name: str | None) -> list[tuple[bytes, str]]:
    """Return the id and the till's name of each money log to search."""
    logs = [
        (log_id, genesis.certificate.name)
        for log_id, genesis in holdings.geneses.items()
        if genesis.lane is Lane.MONEY and Role.TILL in genesis.certificate.roles
    ]
    if name is None:
        return logs
    if named := [(log_id, till) for log_id, till in logs if folded_name(till) == folded_name(name.strip())]:
        return named
    known = ", ".join(sorted({till for _, till in logs})) or "none"
    raise NoSuchTill(f"no till named {name!r} is known here (known tills: {known})")


def _scan(
    holdings: Holdings, log_id: bytes, till: str, query: TopUpQuery, corrections: _Corrections
) -> Iterator[_Candidate]:
    """Yield the top-ups near the query's time, and add to `corrections`. :func:`_look_up` drops malformed ones."""
    correction_seq = 0  # A tap that raises a top-up is not a top-up of its own.
    for batch in holdings.batches(log_id, 1, ENTRY_SEQ_MAX):
        for fields, entry_id in zip(batch.fields, batch.ids, strict=True):
            kind, seq, time_ms, body = fields[KIND], fields[SEQ], fields[TIME_MS], fields[BODY]
            with suppress(IndexError, PeerError):
                if kind == Kind.TAP and seq != correction_seq:
                    tap_id, operation, amount_minor = peek_tap(body)
                    if operation in CASH_IN_OPERATIONS and (rank := _rank(time_ms, query)) is not None:
                        yield _Candidate(rank, entry_id, time_ms, till, body, tap_id, amount_minor)
                elif kind == Kind.ADJUSTMENT and (adjustment := decode_adjustment(body)).top_up:
                    key, correction = (till, adjustment.top_up), (time_ms, seq, adjustment.corrected_minor)
                    corrections[key], correction_seq = max(correction, corrections.get(key, correction)), seq + 2


def _rank(time_ms: int, query: TopUpQuery) -> int | None:
    """Return a sort key that is lower for a better match, or None if the time is too far from the query's."""
    at = query.at
    if at is None:
        return -time_ms
    zone = at.tzinfo or query.zone
    if isinstance(at, datetime):
        distance_ms = abs(time_ms - round(at.replace(tzinfo=zone).timestamp() * 1000))
    else:
        try:
            local = datetime.fromtimestamp(time_ms / 1000, zone).time()
        except (ValueError, OverflowError, OSError):  # A device can sign any time.
            return None
        ahead_ms = (_ms_of_day(local) - _ms_of_day(at)) % _DAY_MS
        distance_ms = min(ahead_ms, _DAY_MS - ahead_ms)
    return distance_ms if distance_ms <= query.within_minutes * _MINUTE_MS else None


def _ms_of_day(clock: time) -> int:
    return (60 * clock.hour + clock.minute) * _MINUTE_MS + 1000 * clock.second


def _look_up(holdings: Holdings, candidate: _Candidate) -> TopUpMatch | None:
    """Return None for an entry that no account lists, such as a malformed one."""
    try:
        card = decode_record(decode_tap(candidate.body).written[:RECORD_BYTES]).card
    except PeerError:
        return None
    account = holdings.views.cards.account(card)
    for tap in (*account.counted, *account.uncounted):
        if candidate.entry_id.startswith(tap.entry_id):
            return TopUpMatch(card, candidate.till, candidate.time_ms, tap.amount_minor, tap in account.counted)
    return None
