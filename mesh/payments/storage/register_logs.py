"""Read the sales journals of registers from any device that has their logs, even if its stores are damaged."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from mesh.core.chain import Genesis
from mesh.core.entry import Entry
from mesh.core.kinds import Lane, Role
from mesh.errors import StorageError
from mesh.payments.storage.read_only import InspectedLog, StoreInspector, TrustEvidence, inspect_directory
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.scope import WHOLE_EVENT, Scope
from mesh.payments.views.reports.journals import JournalSource, RegisterJournals, SourceLog, build_journals
from mesh.replication.trust import TrustView

_SEARCHED_ENTRIES_MAX: Final = 20_000


@dataclass(frozen=True, slots=True)
class _ReadableLog:
    """A log with a valid genesis entry."""

    inspected: InspectedLog
    genesis: Genesis

    @property
    def log_id(self) -> bytes:
        return self.inspected.log_id


def read_journals(
    directory: Path, name: str | None, hour_of: Callable[[int], str] = str, scope: Scope = WHOLE_EVENT
) -> RegisterJournals:
    """Apply :func:`~.views.reports.journals.build_journals` to a device's directory, which is not changed."""
    inspector = inspect_directory(directory)
    own = inspector.own_certificate()
    readable = [_ReadableLog(log, log.genesis) for log in inspector.logs(measure=False) if log.genesis is not None]
    evidence = inspector.trust_evidence([log.inspected for log in readable if not _is_bulk_acknowledgements(log)])
    views = _fold_manager_logs(inspector, readable, evidence)
    if views.venue.document() is None and inspector.problems:
        raise StorageError(
            f"{inspector.problems[0]}. If this directory is on a read-only disk, copy it to a writable one and try "
            f"again"
        )

    def trust_in(serial: int) -> TrustView:
        return inspector.trust(
            [log.inspected for log in readable if log.genesis.certificate.serial == serial], evidence
        )

    source = JournalSource(str(directory), own, _merge_copies(inspector, readable), views, trust_in)
    journals = build_journals(source, name, hour_of, scope)
    return replace(journals, problems=tuple(dict.fromkeys(inspector.problems)))


def _merge_copies(inspector: StoreInspector, readable: Sequence[_ReadableLog]) -> list[SourceLog]:
    """Return each log once, with its entries from both stores."""

    def entries(copies: Sequence[_ReadableLog]) -> Iterator[Entry]:
        return (one.entry for log in copies for one in inspector.entries(log.inspected) if one.entry is not None)

    by_id: defaultdict[bytes, list[_ReadableLog]] = defaultdict(list)
    for log in readable:
        by_id[log.log_id].append(log)
    return [SourceLog(log_id, copies[0].genesis, partial(entries, copies)) for log_id, copies in by_id.items()]


def _is_bulk_acknowledgements(log: _ReadableLog) -> bool:
    """Return True for a gateway's log with one acknowledgement for each sale, which takes seconds to search.

    A report needs nothing from it: own.db lists every known revocation, and both branches of a fork are replicated.
    """
    is_gateway = Role.GATEWAY in log.genesis.certificate.roles
    return is_gateway and log.genesis.lane is Lane.CONTROL and log.inspected.entries > _SEARCHED_ENTRIES_MAX


def _fold_manager_logs(inspector: StoreInspector, logs: Sequence[_ReadableLog], evidence: TrustEvidence) -> DeviceViews:
    """Build the views of price lists, staff and venue configuration."""
    views = DeviceViews(inspector.root)
    control = [
        log for log in logs if log.genesis.lane is Lane.CONTROL and Role.MANAGER in log.genesis.certificate.roles
    ]
    for log in control:
        views.cards.open_log(log.log_id, log.genesis)
    for statement in evidence.revocations:
        views.cards.revoke(statement)
    for log in control:
        for batch in inspector.batches(log.inspected):
            views.fold(batch, log.genesis, evidence.untrusted_from.get(log.log_id))
    return views
