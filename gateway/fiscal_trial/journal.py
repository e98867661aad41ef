"""What the server holds, system by system: whether each chain is unbroken, and how many sales, duplicates and gaps."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Any, Final

from gateway.fiscal_trial.state import RecordChain, TrialState, sign

_NUMBERED: Final = re.compile(r"(.*?)([0-9]+)", re.DOTALL)


def report(state: TrialState) -> list[dict[str, Any]]:
    """One object for each system that was commissioned."""
    return [{"system": system, **_summarise_chain(book)} for system, book in state.chains.items()]


def _summarise_chain(book: RecordChain) -> dict[str, Any]:
    records = list(book.records.values())
    numbers = [one.content["operation"]["document"]["number"] for one in records if one.operation == "RECEIPT"]
    duplicates = sorted(number for number, count in Counter(numbers).items() if count > 1)
    gaps = list(_gaps(numbers))
    return {
        "is_unbroken": is_unbroken(book),
        "sales": len(numbers),
        "duplicates": len(numbers) - len(set(numbers)),
        "duplicate_numbers": duplicates,
        "gaps": sum(missing for _, missing in gaps),
        "gaps_after": [number for number, _ in gaps],
        "open_intentions": sum(
            one.content["type"] == "INTENTION" and one.operation == "TRANSACTION" and not one.used_in for one in records
        ),
        "still_to_replay": book.outage.remaining if book.outage else 0,
        "records": [
            {
                "id": one.id,
                "type": one.content["type"],
                "operation": one.operation,
                "number": one.content["operation"].get("document", {}).get("number", ""),
                "total": one.content["operation"].get("totals", {}).get("vat", {}).get("inclusive", ""),
                "is_replayed": bool(one.replay),
            }
            for one in records
        ],
    }


def is_unbroken(book: RecordChain) -> bool:
    """Whether each record names the one before it and carries the signature over both."""
    before, signature = "", ""
    for record in book.records.values():
        signature = sign(signature, record.id, record.content, record.signed_at)
        if (record.previous_id, record.signature) != (before, signature):
            return False
        before = record.id
    return before == book.last


def _gaps(numbers: Iterable[str]) -> Iterator[tuple[str, int]]:
    """Where receipt numbers jump: the one before the gap, and how many are missing."""
    runs: dict[str, dict[int, str]] = {}
    for number in numbers:
        if found := _NUMBERED.fullmatch(number):
            runs.setdefault(found[1], {})[int(found[2])] = number
    for run in runs.values():
        for before, after in pairwise(sorted(run)):
            if after - before > 1:
                yield run[before], after - before - 1


def format_report(state: TrialState) -> str:
    """The same for people."""
    systems = report(state)
    if not systems:
        return "no system was commissioned yet, so there are no records"
    whole = all(one["is_unbroken"] for one in systems)
    lines = ["every chain is unbroken" if whole else "A CHAIN IS BROKEN"]
    for one in systems:
        counts = f"{one['sales']} sales, {one['duplicates']} duplicates, {one['gaps']} gaps"
        lines.append(f"system {one['system']}: {counts}{'' if one['is_unbroken'] else ', BROKEN'}")
        for record in one["records"]:
            how = "replayed" if record["is_replayed"] else "online"
            lines.append(
                f"  {record['id']}  {how:<8}  {record['type']} {record['operation']} {record['number']}".rstrip()
            )
    return "\n".join(lines)
