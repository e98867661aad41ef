"""Audit report of the mock fiscal API: chain integrity, sales, duplicates and gaps per system."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Any, Final

from gateway.fiscal_trial.state import RecordChain, TrialState, sign

_NUMBERED: Final = re.compile(r"(.*?)([0-9]+)", re.DOTALL)


def report(state: TrialState) -> list[dict[str, Any]]:
    """Return a JSON summary of each commissioned system."""
    return [{"system": system, **_summarise_chain(chain)} for system, chain in state.chains.items()]


def _summarise_chain(chain: RecordChain) -> dict[str, Any]:
    records = list(chain.records.values())
    numbers = [record.content["operation"]["document"]["number"] for record in records if record.operation == "RECEIPT"]
    duplicates = sorted(number for number, count in Counter(numbers).items() if count > 1)
    gaps = list(_gaps(numbers))
    return {
        "is_unbroken": is_unbroken(chain),
        "sales": len(numbers),
        "duplicates": len(numbers) - len(set(numbers)),
        "duplicate_numbers": duplicates,
        "gaps": sum(missing for _, missing in gaps),
        "gaps_after": [number for number, _ in gaps],
        "open_intentions": sum(
            record.content["type"] == "INTENTION" and record.operation == "TRANSACTION" and not record.used_in
            for record in records
        ),
        "still_to_replay": chain.outage.remaining if chain.outage else 0,
        "records": [
            {
                "id": record.id,
                "type": record.content["type"],
                "operation": record.operation,
                "number": record.content["operation"].get("document", {}).get("number", ""),
                "total": record.content["operation"].get("totals", {}).get("vat", {}).get("inclusive", ""),
                "is_replayed": bool(record.replay),
            }
            for record in records
        ],
    }


def is_unbroken(chain: RecordChain) -> bool:
    """True if every record links to its predecessor and has the correct chained signature."""
    previous_id, signature = "", ""
    for record in chain.records.values():
        signature = sign(signature, record.id, record.content, record.signed_at)
        if (record.previous_id, record.signature) != (previous_id, signature):
            return False
        previous_id = record.id
    return previous_id == chain.last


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
        for record in system["records"]:
            mode = "replayed" if record["is_replayed"] else "online"
            lines.append(
                f"  {record['id']}  {mode:<8}  {record['type']} {record['operation']} {record['number']}".rstrip()
            )
    return "\n".join(lines)
