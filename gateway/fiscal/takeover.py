"""Going on where another agent was: from what the API has, a chain is led to where that agent left it. Pure.

Every request can be made again from the signed logs, byte for byte, with its seed and its hash. So the chain takes the
same steps again, and what the API has already counts as its answer. Nothing is sent for that, so idempotency keys may
have expired.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from gateway.fiscal.chain import step
from gateway.fiscal.phases import ApiReachable, Due, Live, NotSent, Outage, RecordAccepted, Replaying
from gateway.fiscal.records import Declared, FiscalRecord, RecordSource, RecordStep
from gateway.fiscal.requests import source_key
from gateway.fiscal.state import Chain

_NEVER_LATE_S: Final = 10**12


@dataclass(frozen=True, slots=True)
class RemoteRecord:
    """A record that the API has, as `GET /records` shows it."""

    record_id: str
    signature: str
    previous_id: str
    """The id of the record before it in the chain of its system; empty for the first."""
    entry: str
    """Our name of it, from its metadata."""
    at_ms: int
    """The time that it was given, from there too; 0 where there is none."""
    remaining: int
    """How many more the API was told to expect in its replay."""
    number: str
    """Of its document."""
    is_replayed: bool
    is_event: bool

    @property
    def acceptance(self) -> RecordAccepted:
        return RecordAccepted(self.record_id, self.signature)

    def matches(self, record: FiscalRecord) -> bool:
        """By the number of its document; what has none, by the entry that it was made from."""
        return (
            self.number == record.number if record.number and self.number else self.entry == source_key(record.source)
        )


def parse_remote_record(one: object) -> RemoteRecord | None:
    """One of the results of `GET /records`."""
    match one:
        case {
            "content": {"id": str(id_), "operation": {"type": str(what)} as operation, "journal": {**journal}} as said
        }:
            document = operation.get("document") or _child_object(operation, "data").get("document")
            number = str(document.get("number", "")) if isinstance(document, Mapping) else ""
            before = str(_child_object(journal, "record").get("id", ""))
            ours = _child_object(one, "metadata")
            return RemoteRecord(
                record_id=id_,
                signature=str(journal.get("signature", "")),
                previous_id=before,
                entry=str(ours.get("entry", "")),
                at_ms=_parse_int(ours.get("time")),
                remaining=_parse_int(ours.get("remaining")),
                number=number,
                is_replayed="replayed_by" in said,
                is_event=what == "EVENT",
            )
        case _:
            return None


def _parse_int(value: object) -> int:
    return int(value) if isinstance(value, str) and value.isascii() and value.isdigit() else 0


def _child_object(value: object, name: str) -> Mapping[str, object]:
    found = value.get(name) if isinstance(value, Mapping) else None
    return found if isinstance(found, Mapping) else {}


def group_into_chains(records: Iterable[RemoteRecord]) -> dict[str, list[RemoteRecord]]:
    """The records of each system in the order of its chain, by the name of its first one (:func:`first_record_key`)."""
    listed = list(records)
    behind = {one.previous_id: one for one in listed}
    found: dict[str, list[RemoteRecord]] = {}
    for first in listed:
        if not first.previous_id:
            chain = [first]
            while (following := behind.get(chain[-1].record_id)) is not None:
                chain.append(following)
            found[first.entry] = chain
    return found


def first_record_key(system: str) -> str:
    """What the first record of a system is called in its metadata."""
    return source_key(next_event_source(Chain(system)))


def next_event_source(chain: Chain) -> RecordSource:
    """Where the next EVENT of this chain stands."""
    return replace(chain.last or RecordSource(chain.system.encode(), 0, RecordStep.EVENT), step=RecordStep.EVENT)


def apply_remote_record(chain: Chain, due: Due, held: RemoteRecord, declared: Declared) -> Chain:
    """The chain after a record that the API has already: `due.first`, or without one an EVENT."""
    if held.at_ms:
        due = replace(due, now_ms=held.at_ms)  # Then the same time comes out, and the same hash.
    if not held.is_replayed:
        in_time = replace(declared.settings, late_after_s=_NEVER_LATE_S)
        declared = replace(declared, settings=in_time)
    elif isinstance(chain.phase, Live):
        chain = step(chain, NotSent(), declared)
    if isinstance(chain.phase, Outage):
        chain = step(chain, ApiReachable(), declared)
    if isinstance(chain.phase, Replaying):
        # As long as that agent said, whatever has come since.
        due = replace(due, behind=held.remaining)
        chain = replace(chain, phase=Replaying(replace(chain.phase.buffer, remaining=0 if held.is_event else None)))
    return step(step(chain, due, declared), held.acceptance, declared)
