"""Chooses the signed statements that a downloading device relays from the ledger to the mesh. No I/O.

Whoever uploads a sale or an online check also publishes the ledger's statement about it, and that reaches the other
sites through the ledger. If every site published it too, each would download a copy from all the others. Statements
about downloaded entries therefore wait for `UPLOADER_GRACE_S`, and are published only if the uploader has not done so.
"""

import math
from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import islice
from typing import Final

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import is_standings_log
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.formats.online_check import decode_check_request, decode_check_response
from mesh.replication.frontier import Frontier
from mesh.replication.priority import Priority, initial_priority

UPLOADER_GRACE_S: Final = (15.0, 25.0)
"""Longer than an acknowledgement batch may wait. Each device picks a time in this range, so that one goes first."""
_REMOTE_CHECKS_MAX: Final = 4096


def _may_need_acknowledgement(genesis: Genesis) -> bool:
    """False for the logs that change all the time, and whose acknowledgements nobody publishes."""
    return initial_priority(genesis) is not Priority.BACKGROUND and not is_standings_log(genesis)


class StatementSchedule:
    """The statements that one ledger owes this device. `now` is in monotonic seconds."""

    def __init__(self, frontier: Frontier, grace_s: float) -> None:
        self._frontier, self._grace_s = frontier, grace_s
        self._changed: dict[bytes, float] = {}
        """The stored logs whose acknowledgements are to be fetched, and from when."""
        self._unknown: dict[bytes, None] = {}
        """Changed logs that are not stored here, and need no acknowledgement until they are."""
        self._log_count = 0
        self._remote_checks: dict[bytes, None] = {}
        self._responses: list[tuple[float, bytes]] = []

    @property
    def pending(self) -> int:
        return len(self._changed) + len(self._responses)

    def on_changed(self, log_ids: Iterable[bytes]) -> None:
        for log_id in log_ids:
            if (log := self._frontier.logs.get(log_id)) is None:
                self._unknown[log_id] = None
            elif _may_need_acknowledgement(log.genesis):
                self._changed.setdefault(log_id, -math.inf)

    def on_uploaded(self, log_id: bytes) -> None:
        if log_id in self._changed:
            self._changed[log_id] = -math.inf

    def on_downloaded(self, batch: EntryBatch, now: float) -> None:
        log = self._frontier.logs.get(batch.log_id)
        if log is not None and log.genesis.lane is Lane.MONEY:
            self._changed[batch.log_id] = now + self._grace_s
        for body in (fields[BODY] for fields in batch.fields if fields[KIND] == Kind.CHECK_REQUEST):
            with suppress(PeerError):
                request = decode_check_request(body)
                self._remote_checks[request.card + request.record_hash] = None
            if len(self._remote_checks) > _REMOTE_CHECKS_MAX:
                del self._remote_checks[next(iter(self._remote_checks))]

    def due_logs(self, now: float, count_max: int, is_downloading: Callable[[bytes], bool]) -> list[bytes]:
        """Return the logs whose acknowledgements to fetch now. They stay due until :meth:`on_acknowledged`."""
        if self._log_count != len(self._frontier.logs):
            self._log_count, unknown, self._unknown = len(self._frontier.logs), self._unknown, {}
            self.on_changed(unknown)
        due = (log_id for log_id, at in self._changed.items() if at <= now and not is_downloading(log_id))
        return list(islice(due, count_max))

    def on_acknowledged(self, log_ids: Iterable[bytes]) -> None:
        for log_id in log_ids:
            del self._changed[log_id]

    def due_responses(self, new: Iterable[bytes], now: float) -> list[bytes]:
        """Take new online check responses, and return those to publish now. Raises `PeerError` for a malformed one."""
        for data in new:
            response = decode_check_response(data)
            is_remote = response.card + response.record_hash in self._remote_checks
            self._responses.append((now + self._grace_s if is_remote else now, data))
        due = [data for at, data in self._responses if at <= now]
        self._responses = [(at, data) for at, data in self._responses if at > now]
        return due
