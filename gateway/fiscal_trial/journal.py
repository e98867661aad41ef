"""Audit report of the mock fiscal API: chain integrity, sales, refunds, copies, duplicates and gaps per system."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Any, Final

from gateway.fiscal_trial.state import RecordChain, TrialRecord, TrialState, sign

_NUMBERED: Final = re.compile(r"(.*?)([0-9]+)", re.DOTALL)


def report(state: TrialState) -> list[dict[str, Any]]:
    """Return a JSON summary of each commissioned system."""
    return [{"system": system, **_summarise_chain(chain)} for system, chain in state.chains.items()]


def _summarise_chain(chain: RecordChain) -> dict[str, Any]:
    """Summarise a chain. `duplicates` are documents declared twice; `copies` are DUPLICATE records, for reprints."""
    submitted = [record for record in chain.records.values() if record.content["type"] != "CLOSING"]
    records = [record for record in submitted if not record.rejection]
    operations = Counter(record.operation for record in records)
    numbers = [_document_number(record) for record in records if record.receipt]
    duplicates = sorted(number for number, count in Counter(numbers).items() if count > 1)
    gaps = list(_gaps(numbers))
    return {
        "is_unbroken": is_unbroken(chain),
        "sales": operations["RECEIPT"],
        "corrections": operations["CORRECTION"],
        "cancellations": operations["CANCELLATION"],
        "copies": operations["DUPLICATE"],
        "duplicates": len(numbers) - len(set(numbers)),
        "duplicate_numbers": duplicates,
        "gaps": sum(missing for _, missing in gaps),
        "gaps_after": [number for number, _ in gaps],
        "open_intentions": sum(record.state == "ACCEPTED" for record in records),
        "still_to_replay": chain.outage.remaining if chain.outage else 0,
        "records": [_summarise_record(chain, record) for record in records],
        "rejected": [_summarise_record(chain, record) for record in submitted if record.rejection],
    }


def _summarise_record(chain: RecordChain, record: TrialRecord) -> dict[str, Any]:
    operation, receipt = record.content["operation"], record.receipt
    return {
        "id": record.id,
        "type": record.content["type"],
        "operation": record.operation,
        "state": record.state,
        "number": _document_number(record),
        "total": receipt["totals"]["vat"]["inclusive"] if receipt else "",
        "payments": [payment["type"] for payment in receipt.get("payments", ())],
        "vat_codes": [row["code"] for row in receipt.get("breakdown", ())],
        "refers_to": _document_number(chain.records[record.refers_to]) if record.refers_to else "",
        "copy": operation.get("number", ""),
        "code": operation.get("code", ""),
        "is_replayed": bool(record.replay),
    }


def _document_number(record: TrialRecord) -> str:
    return str(record.receipt.get("document", {}).get("number", ""))


def is_unbroken(chain: RecordChain) -> bool:
    """True if every record links to its predecessor and has the correct chained signature.

    A link may skip REJECTED records.
    """
    predecessors = {"": ""}  # Signatures by id.
    for record in chain.records.values():
        previous = predecessors.get(record.previous_id)
        if previous is None or record.signature != sign(previous, record.id, record.content, record.signed_at):
            return False
        predecessors = {**(predecessors if record.rejection else {}), record.id: record.signature}
    return chain.last in predecessors


def _gaps(numbers: Iterable[str]) -> Iterator[tuple[str, int]]:
    """Yield (preceding document number, count of missing numbers) for each gap."""
    series_by_prefix: dict[str, dict[int, str]] = {}
    for number in numbers:
        if match := _NUMBERED.fullmatch(number):
            series_by_prefix.setdefault(match[1], {})[int(match[2])] = number
    for series in series_by_prefix.values():
        for before, after in pairwise(sorted(series)):
            if after - before > 1:
                yield series[before], after - before - 1


def format_report(state: TrialState) -> str:
    systems = report(state)
    if not systems:
        return "no system was commissioned yet, so there are no records"
    all_unbroken = all(system["is_unbroken"] for system in systems)
    lines = ["every chain is unbroken" if all_unbroken else "A CHAIN IS BROKEN"]
    for system in systems:
        counts = f"{system['sales']} sales, {system['duplicates']} duplicates, {system['gaps']} gaps"
        lines.append(f"system {system['system']}: {counts}{'' if system['is_unbroken'] else ', BROKEN'}")
        lines += map(_format_record, [*system["records"], *system["rejected"]])
    return "\n".join(lines)


def _format_record(record: dict[str, Any]) -> str:
    status = "REJECTED" if record["state"] == "REJECTED" else "replayed" if record["is_replayed"] else "online"
    original = record["refers_to"] and f"of {record['refers_to']}"
    details = (record["code"], record["number"], record["copy"], original, record["total"], *record["payments"])
    return f"  {record['id']}  {status:<8}  {' '.join(filter(None, (record['type'], record['operation'], *details)))}"
