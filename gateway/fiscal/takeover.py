"""Reconstruction of another agent's submission state from the records stored at the fiscal API.

Every request, including its seed and hash, can be rebuilt byte for byte from the signed logs. The state machine repeats
its steps with the stored records as responses. Nothing is sent, so expired idempotency keys do not matter.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from gateway.fiscal.chain import step
from gateway.fiscal.phases import ApiReachable, Due, Live, NotSent, Outage, RecordAccepted, Replaying
from gateway.fiscal.protocol import source_key
from gateway.fiscal.records import Declared, FiscalRecord, RecordSource, RecordStep
from gateway.fiscal.state import Chain

_NEVER_LATE_S: Final = 10**12


@dataclass(frozen=True, slots=True)
class RemoteRecord:
    """A record as listed by `GET /records`."""

    record_id: str
    signature: str
    previous_id: str
    """Id of the preceding record in the system's chain, or empty for the first."""
    entry: str
    """The :func:`source_key` from the record's metadata."""
    at_ms: int
    """The timestamp from the metadata, or 0."""
    remaining: int
    """The `X-Replay-Remaining` value that was sent with the record."""
    number: str
    """The document number, if any."""
    is_replayed: bool
    is_event: bool

    @property
    def acceptance(self) -> RecordAccepted:
        return RecordAccepted(self.record_id, self.signature)

    def matches(self, record: FiscalRecord) -> bool:
        """Compare by document number if both have one, otherwise by source entry."""
        return (
            self.number == record.number if record.number and self.number else self.entry == source_key(record.source)
        )


def parse_remote_record(item: object) -> RemoteRecord | None:
    """Parse one result of `GET /records`. Return None if required fields are missing."""
    match item:
        case {
            "content": {
                "id": str(id_),
                "operation": {"type": str(operation_type)} as operation,
                "journal": {**journal},
            } as content
        }:
            document = operation.get("document") or _child_object(operation, "data").get("document")
            number = str(document.get("number", "")) if isinstance(document, Mapping) else ""
            previous_id = str(_child_object(journal, "record").get("id", ""))
            metadata = _child_object(item, "metadata")
            return RemoteRecord(
                record_id=id_,
                signature=str(journal.get("signature", "")),
                previous_id=previous_id,
                entry=str(metadata.get("entry", "")),
                at_ms=_parse_int(metadata.get("time")),
                remaining=_parse_int(metadata.get("remaining")),
                number=number,
                is_replayed="replayed_by" in content,
                is_event=operation_type == "EVENT",
            )
        case _:
            return None


def _parse_int(value: object) -> int:
    return int(value) if isinstance(value, str) and value.isascii() and value.isdigit() else 0


def _child_object(value: object, name: str) -> Mapping[str, object]:
    child = value.get(name) if isinstance(value, Mapping) else None
    return child if isinstance(child, Mapping) else {}


def group_into_chains(records: Iterable[RemoteRecord]) -> dict[str, list[RemoteRecord]]:
    """Return each system's records in chain order, keyed by :func:`first_record_key`."""
    listed = list(records)
    successors = {record.previous_id: record for record in listed}
    chains: dict[str, list[RemoteRecord]] = {}
    for first in listed:
        if not first.previous_id:
            chain = [first]
            while (following := successors.get(chain[-1].record_id)) is not None:
                chain.append(following)
            chains[first.entry] = chain
    return chains


def first_record_key(system: str) -> str:
    """Return the source key of a system's initial EVENT."""
    return source_key(next_event_source(Chain(system)))


def next_event_source(chain: Chain) -> RecordSource:
    return replace(chain.last or RecordSource(chain.system.encode(), 0, RecordStep.EVENT), step=RecordStep.EVENT)


def apply_remote_record(chain: Chain, due: Due, remote: RemoteRecord, config: Declared) -> Chain:
    """Advance the chain past `remote`, which corresponds to `due.first` or, if that is None, to an EVENT."""
    if remote.at_ms:
        due = replace(due, now_ms=remote.at_ms)  # Reproduces the original timestamp, and therefore the hash.
    if not remote.is_replayed:
        never_late = replace(config.settings, late_after_s=_NEVER_LATE_S)
        config = replace(config, settings=never_late)
    elif isinstance(chain.phase, Live):
        chain = step(chain, NotSent(), config)
    if isinstance(chain.phase, Outage):
        chain = step(chain, ApiReachable(), config)
    if isinstance(chain.phase, Replaying):
        # Keep the replay length that the other agent announced, even if more sales have arrived.
        due = replace(due, behind=remote.remaining)
        chain = replace(chain, phase=Replaying(replace(chain.phase.buffer, remaining=0 if remote.is_event else None)))
    return step(step(chain, due, config), remote.acceptance, config)
