"""Find a wristband by what its guest remembers of a top-up: the till, the amount and the time. No I/O.

A crew allowance counts as a top-up here, because it may be all that a volunteer ever got at a till.
Only the money logs of tills are read, so the cost does not grow with the sales of bars.
"""

import heapq
import re
import struct
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, time, tzinfo
from typing import Final

from mesh.core.device_name import folded_name
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import LocalError, PeerError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.messages import _
from mesh.payments.entries.adjustment import decode_adjustment
from mesh.payments.entries.fields import BODY, TIME_MS
from mesh.payments.entries.tap_body import TAP_ID_BYTES, decode_tap, peek_tap
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.sales.postings import CASH_IN_OPERATIONS
from mesh.payments.views.wristbands.allowance import gives_allowance, is_allowance
from mesh.values import replace

WITHIN_MINUTES: Final = 15
MATCHES_SHOWN: Final = 20
_MOMENT: Final = re.compile(r"(?:(?P<date>2\d{3}-\d\d-\d\d)[ T]+)?(?P<hour>\d\d?)[:.h](?P<rest>\d\d(?::\d\d)?)")
_MINUTE_MS: Final = 60_000
_DAY_MS: Final = 24 * 60 * _MINUTE_MS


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
    is_allowance: bool = False


@dataclass(frozen=True, slots=True)
class TopUpMatches:
    best: tuple[TopUpMatch, ...]
    """The nearest to the query's time first or, without one, the latest."""
    has_more: bool


_ROW: Final = struct.Struct(f">{HASH_PREFIX_BYTES}sQQQ{TAP_ID_BYTES}s")
"""A top-up's entry id prefix, seq, time, amount and tap id."""
type _Correction = tuple[int, int, int, bytes]
"""The time, seq and resulting amount of a correction, and the tap id of its top-up."""


@dataclass(frozen=True, slots=True)
class _TillLog:
    """The top-ups of a money log up to `last_seq`. :func:`_look_up` drops malformed ones."""

    last_seq: int = 0
    rows: bytes = b""
    corrections: tuple[_Correction, ...] = ()

    def extended(self, holdings: Holdings, log_id: bytes, last_seq: int) -> _TillLog:
        rows, corrections = [self.rows], list(self.corrections)
        for batch in holdings.batches(log_id, self.last_seq + 1, last_seq):
            for (_version, _log, seq, _previous, time_ms, kind, body), entry_id in zip(
                batch.fields, batch.ids, strict=True
            ):
                with suppress(IndexError, PeerError, struct.error):
                    # A tap that raises a top-up is not a top-up of its own.
                    if kind == Kind.TAP and not (corrections and seq == corrections[-1][1] + 2):
                        tap_id, operation, amount_minor = peek_tap(body)
                        if operation in CASH_IN_OPERATIONS or gives_allowance(operation, tap_id):
                            rows.append(_ROW.pack(entry_id, seq, time_ms, amount_minor, tap_id))
                    elif kind == Kind.ADJUSTMENT and (adjustment := decode_adjustment(body)).top_up:
                        corrections.append((time_ms, seq, adjustment.corrected_minor, adjustment.top_up))
        return _TillLog(last_seq, b"".join(rows), tuple(corrections))


class TopUpIndex:
    """Remembers the top-ups of one replica, so that a further search reads only new entries. Threads may share it."""

    def __init__(self) -> None:
        self._logs: dict[bytes, _TillLog] = {}

    def update(self, holdings: Holdings) -> None:
        for log_id, _till in _till_logs(holdings, None):
            self.read(holdings, log_id)

    def read(self, holdings: Holdings, log_id: bytes) -> _TillLog:
        """Return all top-ups of a log. Those of a forked log or after a gap are read each time."""
        known = _TillLog()
        if holdings.views.trust.contested_from(log_id) is None:
            known = self._logs.get(log_id, known)
            if known.last_seq < (held_seq := holdings.held_seq(log_id)):
                known = self._logs[log_id] = known.extended(holdings, log_id, held_seq)
        return known.extended(holdings, log_id, ENTRY_SEQ_MAX)


def parse_moment(text: str, field: str) -> datetime | time:
    """Parse a local time with an optional date, or raise a `LocalError` that names the `field`."""
    if match := _MOMENT.fullmatch(text.strip()):
        clock = f"{match['hour']:0>2}:{match['rest']}"
        with suppress(ValueError):
            return datetime.fromisoformat(f"{match['date']} {clock}") if match["date"] else time.fromisoformat(clock)
    message = _("{field} {text} is not a time: write it like 21:14 or '2031-07-04 21:14'")
    raise LocalError(message.format(field=field, text=repr(text)))


def find_top_ups(
    holdings: Holdings, query: TopUpQuery, limit: int = MATCHES_SHOWN, index: TopUpIndex | None = None
) -> TopUpMatches:
    """Return up to `limit` matching top-ups, including those that issued a wristband. Raise `LocalError`."""
    index, wanted_minor = index or TopUpIndex(), query.amount_minor
    logs = [(log_id, till, index.read(holdings, log_id)) for log_id, till in _till_logs(holdings, query.till)]
    corrections = sorted((*correction, till) for _, till, log in logs for correction in log.corrections)
    corrected = {(till, tap_id): amount_minor for _, _, amount_minor, tap_id, till in corrections}
    count = limit + 1
    while True:
        candidates = (
            (rank, entry_id, log_id, seq, till, tap_id)
            for log_id, till, log in logs
            for entry_id, seq, time_ms, amount_minor, tap_id in _ROW.iter_unpack(log.rows)
            if wanted_minor in (None, amount_minor) or wanted_minor == corrected.get((till, tap_id))
            if (rank := _rank(time_ms, query)) is not None
        )
        best = heapq.nsmallest(count, candidates)  # A common amount has 100,000 candidates.
        matches = [
            replace(match, corrected_minor=corrected.get((till, tap_id)))
            for _, entry_id, log_id, seq, till, tap_id in best
            if (match := _look_up(holdings, log_id, seq, entry_id)) is not None
        ]
        if len(matches) > limit or len(best) < count:
            return TopUpMatches(tuple(matches[:limit]), len(matches) > limit)
        count *= 2  # Some were malformed.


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
    raise LocalError(f"no till named {name!r} is known here (known tills: {known})")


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
        except ValueError, OverflowError, OSError:  # A device can sign any time.
            return None
        ahead_ms = (_ms_of_day(local) - _ms_of_day(at)) % _DAY_MS
        distance_ms = min(ahead_ms, _DAY_MS - ahead_ms)
    return distance_ms if distance_ms <= query.within_minutes * _MINUTE_MS else None


def _ms_of_day(clock: time) -> int:
    return (60 * clock.hour + clock.minute) * _MINUTE_MS + 1000 * clock.second


def _look_up(holdings: Holdings, log_id: bytes, seq: int, id_prefix: bytes) -> TopUpMatch | None:
    """Return None for an entry that no account lists, such as a malformed one."""
    batch = next((one for one in holdings.batches(log_id, seq, seq) if one.ids[0].startswith(id_prefix)), None)
    if batch is None:
        return None
    try:
        card = decode_record(decode_tap(batch.fields[0][BODY]).written[:RECORD_BYTES]).card
    except PeerError:
        return None
    account, till = holdings.views.cards.account(card), holdings.geneses[log_id].certificate.name
    for tap in (*account.counted, *account.uncounted):
        if tap.entry_id == id_prefix:
            time_ms, is_valid = batch.fields[0][TIME_MS], tap in account.counted
            return TopUpMatch(card, till, time_ms, tap.amount_minor, is_valid, is_allowance=is_allowance(tap))
    return None
