"""Reads from a local ledger's outboxes how far a backend has come."""

from collections.abc import Container, Iterator, Sequence
from itertools import islice

from gateway.backends.local_ledger import LocalLedger
from gateway.backends.sale_event import SaleEvent
from mesh.payments.entries.backend import REJECTED_MAX, TAG_BYTES, BackendProgress, Condition, RejectedEvent
from mesh.payments.entries.health import to_health_text
from mesh.values import replace


def read_progress(
    keys: Sequence[str], log_tags: Container[bytes], known: BackendProgress, ledger: LocalLedger
) -> BackendProgress:
    """Complete what is `known` of the backend with these outbox `keys`."""
    logs = {log.number: log for log in ledger.stored_logs if log.log_id[:TAG_BYTES] in log_tags}
    heads = {number: log.entries - 1 for number, log in logs.items()}
    conditions = known.conditions
    resent_ms = 0
    for key in keys:
        outbox = ledger.outbox_of(key)
        rewound_ms, rewound_from = outbox.last_rewind(key)
        resent_ms = max(resent_ms, rewound_ms)
        if outbox.cursor(key) < rewound_from:
            conditions |= Condition.RESENDING
        if outbox.is_in_doubt(key):
            conditions |= Condition.IN_DOUBT
        for number, seq in outbox.first_queued(key):
            conditions |= Condition.QUEUED
            if number in heads:
                heads[number] = min(heads[number], seq - 1)
    return replace(
        known,
        resent_ms=resent_ms,
        conditions=conditions,
        rejected_count=sum(ledger.outbox_of(key).count_dead_letters(key) for key in keys),
        rejected=tuple(islice(_read_rejected(ledger, keys), REJECTED_MAX)),
        heads={logs[number].log_id[:TAG_BYTES]: seq for number, seq in heads.items()},
    )


def _read_rejected(ledger: LocalLedger, keys: Sequence[str]) -> Iterator[RejectedEvent]:
    for key in keys:
        page = ledger.next_dead_letter(key, 0)
        while page.events:
            (event,) = page.events
            (change,) = page.changes
            event_type, amount = (
                ("receipt", event.total) if isinstance(event, SaleEvent) else (event.type, event.amount)
            )
            time_ms = round(1000 * event.time.timestamp())
            yield RejectedEvent(change.id[:TAG_BYTES], event_type, time_ms, to_health_text(event.bar), amount)
            page = ledger.next_dead_letter(key, change.number)
