"""CBOR messages for downloading from the settlement service, as specified in docs/spec/settlement.md. No I/O.

::

    changes  = [epoch, instance(8), next, more, checks, [change, ...]]        GET /v1/changes
    change   = [log_id(16), [[seq, id], ...], number, priority, essential]
    request  = [bytes_wanted, [[log_id(16), [seq, id], [[seq, id], ...]], ...]]     POST /v1/entries
    response = [[log_id(16), count, blob], ...]

Every decoder raises a `PeerError` for invalid input.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from gateway.settlement_api import BadSettlementMessage, parse_epoch, parse_int, parse_log_heads, parse_position
from mesh import limits
from mesh.core.certificate import DeviceCertificate
from mesh.core.codec import Value, decode_array, encode
from mesh.core.entry import LOG_ID_BYTES, Position
from mesh.core.kinds import Role
from mesh.replication.priority import Priority

INSTANCE_BYTES: Final = 8
CHANGES_PER_PAGE_MAX: Final = 4096
RANGES_PER_DOWNLOAD_MAX: Final = 256
SMALL_ENTRY_BYTES: Final = 200
"""Converts a download's size into the number of entries worth requesting and reading."""
_NUMBER_MAX: Final = 2**53


@dataclass(frozen=True, slots=True)
class LogChange:
    """A log's heads after its latest change, which has the ledger-wide sequence number `number`."""

    log_id: bytes
    heads: tuple[Position, ...]
    number: int
    priority: Priority
    is_essential: bool
    """True for what even a metered link downloads: control logs without acknowledgements, and the client's own logs."""


@dataclass(frozen=True, slots=True)
class ChangePage:
    """The logs that changed after a cursor, in transfer order."""

    epoch: bytes
    instance: bytes
    """Changes whenever the ledger is opened. It may have been rolled back by then, so earlier cursors are void."""
    next_since: int
    more: bool
    last_check: int
    """The cursor after the newest online check response."""
    logs: tuple[LogChange, ...]


@dataclass(frozen=True, slots=True)
class WantedRange:
    """The chain that ends at `target`, after the highest of the `known` positions that is on it."""

    log_id: bytes
    target: Position
    known: tuple[Position, ...]

    @property
    def likely_first_seq(self) -> int:
        """The start of the range, unless the log has forked."""
        return 1 + max((known.seq for known in self.known if known.seq < self.target.seq), default=-1)

    def before(self, seq: int) -> WantedRange:
        """Return the range without the known positions from `seq` on."""
        return WantedRange(self.log_id, self.target, tuple(known for known in self.known if known.seq < seq))


@dataclass(frozen=True, slots=True)
class DownloadRequest:
    bytes_wanted: int
    ranges: Sequence[WantedRange]


def encode_changes(page: ChangePage) -> bytes:
    logs: list[Value] = [
        [log.log_id, _encode_positions(log.heads), log.number, int(log.priority), log.is_essential] for log in page.logs
    ]
    return encode([page.epoch, page.instance, page.next_since, page.more, page.last_check, logs])


def decode_changes(body: bytes) -> ChangePage:
    match decode_array(body, bytes_max=limits.UPSTREAM_BATCH_BYTES_MAX):
        case [bytes(epoch), bytes(instance), since, bool(more), check, list(logs)] if (
            len(instance) == INSTANCE_BYTES and len(logs) <= CHANGES_PER_PAGE_MAX
        ):
            next_since, last_check = parse_int(since, _NUMBER_MAX), parse_int(check, _NUMBER_MAX)
            changes = tuple(map(_parse_change, logs))
            return ChangePage(parse_epoch(epoch), instance, next_since, more, last_check, changes)
        case _:
            raise BadSettlementMessage("changes must be [epoch, instance(8), next, more, checks, [change, ...]]")


def _parse_change(item: object) -> LogChange:
    match item:
        case [log_id, heads, number, priority, bool(is_essential)]:
            log, rank = parse_log_heads([log_id, heads]), Priority(parse_int(priority, Priority.QUARANTINE))
            return LogChange(log.log_id, log.heads, parse_int(number, _NUMBER_MAX), rank, is_essential)
        case _:
            raise BadSettlementMessage("a change must be [log_id(16), heads, number, priority, essential]")


def encode_download_request(request: DownloadRequest) -> bytes:
    ranges: list[Value] = [
        [wanted.log_id, [wanted.target.seq, wanted.target.id], _encode_positions(wanted.known)]
        for wanted in request.ranges
    ]
    return encode([request.bytes_wanted, ranges])


def decode_download_request(body: bytes) -> DownloadRequest:
    match decode_array(body, bytes_max=limits.UPSTREAM_BATCH_BYTES_MAX):
        case [bytes_wanted, list(ranges)] if 1 <= len(ranges) <= RANGES_PER_DOWNLOAD_MAX:
            return DownloadRequest(parse_int(bytes_wanted, limits.BATCH_BYTES_MAX), list(map(_parse_range, ranges)))
        case _:
            raise BadSettlementMessage(f"a download request must be [bytes, 1 to {RANGES_PER_DOWNLOAD_MAX} ranges]")


def _parse_range(item: object) -> WantedRange:
    match item:
        case [bytes(log_id), target, list(known)] if (
            len(log_id) == LOG_ID_BYTES and len(known) <= limits.LOCATOR_IDS_MAX
        ):
            return WantedRange(log_id, parse_position(target), tuple(map(parse_position, known)))
        case _:
            raise BadSettlementMessage(f"a range must be [log_id(16), head, up to {limits.LOCATOR_IDS_MAX} positions]")


def _encode_positions(positions: Sequence[Position]) -> Value:
    return [[position.seq, position.id] for position in positions]


def is_limited_to_essential(device: DeviceCertificate) -> bool:
    """True for a device that is only a courier. The ledger serves it essential logs, and so nobody's sales."""
    return device.roles == {Role.COURIER}
