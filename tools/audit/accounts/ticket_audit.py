"""Ticket credit, as docs/spec/tickets.md defines it. Part of the independent audit (`run.py`)."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from adjustment_audit import DUPLICATE_CREDIT, MISSING_TAPS, UNTRUSTED_TAP, Adjustment, is_unfinished
from history_audit import name, seq
from signed_logs import AMOUNT, SEQ, Entry, Log, Tap, parse, require

TICKET_LIST, TICKET_LOAD, TICKET_SUPPLEMENT, TICKET_ACK = range(66, 70)
TICKET_BYTES, ROW_BYTES = 16, 20
LIST_BODY = (range(1, 2**32), bool, bytes, bytes)
LOAD_BODY = (16, AMOUNT, range(1 - 2**31, 2**31), 8, 16, 16, SEQ)
TOTALS = ("imported", "loaded", "withdrawn", "never_loaded", "unlisted", "duplicates", "charged", "interrupted")


class Load(NamedTuple):
    ticket: bytes
    start: int
    amount: int
    """Negative for a void."""
    wristband: bytes
    tap_id: bytes
    written: bytes
    counter: int
    entry: Entry
    log: Log


@dataclass
class Ticket:
    rows: list[tuple[int, int]] = field(default_factory=list)
    """The number and the amount of each list that has it."""
    posted: list[Load] = field(default_factory=list)
    """Without the voided ones."""
    interrupted: list[Load] = field(default_factory=list)
    charged: int = 0
    holds_cancelled: bool = False
    """True if credit that was cancelled after loading counts as duplicate (rules 6)."""

    def totals(self) -> dict[str, int]:
        _, amount = min(self.rows, key=lambda row: (-row[0], row[1]), default=(0, 0))
        imported, loaded = max((amount for _, amount in self.rows), default=0), union(self.posted)
        cancelled = max(0, min(loaded, imported) - amount) if self.holds_cancelled else 0
        return {
            "imported": imported,
            "loaded": min(loaded, imported),
            "withdrawn": max(0, imported - max(amount, loaded)),
            "never_loaded": max(0, amount - loaded),
            "unlisted": max(0, loaded - imported),
            "duplicates": sum(load.amount for load in self.posted) - loaded + cancelled,
            "charged": self.charged,
            "interrupted": sum(load.amount for load in self.interrupted),
        }


class Accounts(NamedTuple):
    """What the rest of the audit has found. The mappings are by wristband, and the sets have ids."""

    valid_taps: Mapping[bytes, Sequence[Tap]]
    stored_taps: Mapping[bytes, Sequence[Tap]]
    adjustments: Mapping[bytes, Sequence[Adjustment]]
    trusted_entries: Collection[bytes]
    aborted_taps: Collection[bytes]


def parse_list(entry: Entry, log: Log) -> tuple[int, dict[bytes, int]]:
    """Return a list's number, and its amounts by ticket."""
    require("manager" in log.device.roles)
    number, _, packed, codes = parse(entry.body, LIST_BODY)
    amounts = {row[:TICKET_BYTES]: int.from_bytes(row[TICKET_BYTES:]) for row in split(packed, ROW_BYTES)}
    require(len(packed) == len(amounts) * ROW_BYTES and max(amounts.values(), default=0) in AMOUNT)
    renamed = {pair[:TICKET_BYTES] for pair in split(codes, 2 * TICKET_BYTES)}  # A new code moves no money.
    require(bool(packed or codes) and len(codes) == len(renamed) * 2 * TICKET_BYTES)
    return number, amounts


def parse_load(entry: Entry, log: Log) -> Load:
    require("till" in log.device.roles)
    load = Load._make((*parse(entry.body, LOAD_BODY), entry, log))
    require(load.amount != 0)
    return load


def parse_ack(entry: Entry, log: Log) -> set[bytes]:
    """Return the id prefixes of the lists that a till has."""
    require("till" in log.device.roles)
    rows = parse(entry.body, [(8, bytes)])
    lists = [list_id for list_id, _ in rows]
    for ids in (lists, *(split(overdrawn, TICKET_BYTES) for _, overdrawn in rows)):
        require(ids == sorted(set(ids)))
    return set(lists)


def split(packed: bytes, size: int) -> list[bytes]:
    require(len(packed) % size == 0)
    return [packed[start : start + size] for start in range(0, len(packed), size)]


def union(loads: Iterable[Load]) -> int:
    """Return the amount of a ticket's credit that at least one of these loads covers."""
    total = end = 0
    for load in sorted(loads, key=lambda load: load.start):
        total += max(0, load.start + load.amount - max(end, load.start))
        end = max(end, load.start + load.amount)
    return total


def find_tickets(
    lists: Iterable[tuple[int, dict[bytes, int]]], loads: Iterable[Load], accounts: Accounts
) -> dict[bytes, Ticket]:
    tickets, records = defaultdict[bytes, Ticket](Ticket), set[tuple[bytes, bytes]]()
    for number, amounts in lists:
        for ticket_id, amount in amounts.items():
            tickets[ticket_id].rows.append((number, amount))
    charges = Counter[bytes]()
    for one in (one for own in accounts.adjustments.values() for one in own if one.reason == DUPLICATE_CREDIT):
        charges[one.subject] -= one.top_ups
    for load in sorted(loads, key=lambda load: (load.counter, load.amount)):
        ticket = tickets[load.ticket]
        ticket.charged += charges[load.entry.id[:16]]
        if not is_posted(load, accounts):
            ticket.interrupted += [load] if load.amount > 0 and is_interrupted(load, accounts) else []
        elif (load.ticket, load.written) not in records:  # An account counts each record once.
            records.add((load.ticket, load.written))
            post(ticket, load)
    return dict(tickets)


def post(ticket: Ticket, load: Load) -> None:
    """Add a load, or end the one that a void names. They must come in the order of their counters."""
    voided = (load.wristband, load.start, -load.amount)
    if load.amount > 0:
        ticket.posted.append(load)
    elif earlier := [one for one in ticket.posted if (one.wristband, one.start, one.amount) == voided]:
        ticket.posted.remove(earlier[-1])


def is_posted(load: Load, accounts: Accounts) -> bool:
    stated = (load.log.device, load.tap_id, load.written, load.amount)
    for tap in accounts.valid_taps.get(load.wristband, ()):
        if (tap.log.device, tap.id, name(tap.written), tap.sides[load.wristband][0]) == stated:
            return True
    return any(one.balance or one.sales or one.top_ups for one in decisions(load, accounts))


def is_interrupted(load: Load, accounts: Accounts) -> bool:
    records = (tap.written for tap in accounts.stored_taps.get(load.wristband, ()))
    is_overwritten = any((record.wristband, seq(record)) == (load.wristband, load.counter) for record in records)
    is_ended = is_overwritten or load.tap_id in accounts.aborted_taps or bool(decisions(load, accounts))
    return load.entry.id in accounts.trusted_entries and not is_ended


def decisions(load: Load, accounts: Accounts) -> list[Adjustment]:
    """Return the adjustments that accept or reject a load's tap."""
    return [
        one
        for one in accounts.adjustments.get(load.wristband, ())
        if one.reason in (MISSING_TAPS, UNTRUSTED_TAP)
        if one.subject == (load.tap_id if is_unfinished(one) else load.written)
        or one.covers(load.written, load.counter)
    ]


def sum_untied(tickets: Mapping[bytes, Ticket], accounts: Accounts) -> int:
    """Sum the top-ups that managers have posted for gaps without a till, beyond the known loads in them (rules 6)."""
    loads, total = [load for ticket in tickets.values() for load in ticket.posted], 0
    for one in (one for own in accounts.adjustments.values() for one in own):
        if one.gap and one.serial is None and not is_unfinished(one):
            within = (x for x in loads if x.wristband == one.wristband and one.gap[0] <= x.counter <= one.gap[1])
            total += max(0, one.top_ups - sum(load.amount for load in within))
    return total


def sum_totals(tickets: Mapping[bytes, Ticket], untied: int = 0) -> dict[str, int]:
    totals = [ticket.totals() for ticket in tickets.values()]
    sums = {key: sum(one[key] for one in totals) for key in TOTALS}
    untied = min(untied, sums["never_loaded"])
    return sums | {"loaded": sums["loaded"] + untied, "never_loaded": sums["never_loaded"] - untied}
