"""Recompute an event's accounts from its signed logs. This independent audit imports nothing of tapmesh.

    python tools/audit/accounts/run.py venue.pem night-1.zip
    python tools/audit/accounts/run.py [--rules=N] venue.pem entries.hex [...]

`venue.pem` is the venue's root certificate, and `night-1.zip` an archive from `tapmesh night close`. Other files have
one hexadecimal entry per line, as printed by `tapmesh log show --raw`. Entries may be unordered, incomplete or
duplicated; only their signatures are trusted. Without an archive, pass --rules=N if `tapmesh venue show` reports an
older version of the money rules. Amounts are in the currency's minor unit.

The rules are in docs/spec/money.md, earlier-rules.md and sales.md, and the pages that they refer to. Start reading at
`audit`. `signed_logs.py` verifies the entries, and each `*_audit.py` implements the part that it is named for.
"""

import json
import sys
import zipfile
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from graphlib import TopologicalSorter
from hashlib import sha256
from math import inf
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

sys.path.append(str(Path(__file__).parent))  # This file may be loaded by its path.
import adjustment_audit
import carry_audit
import history_audit
import payout_audit
import sales_audit
import ticket_audit
from history_audit import Decision, History, Reimbursement, TopUpCredit
from signed_logs import (
    AMOUNT,
    CONTROL,
    DEPOSIT_RETURN,
    MONEY,
    REFUND,
    REISSUE,
    SALE,
    SEQ,
    TELEMETRY,
    VOID,
    Device,
    Entry,
    Log,
    Record,
    Tap,
    find_trusted,
    is_signed,
    matches,
    parse,
    parse_certificate,
    parse_record,
    parse_tap,
    parse_valid,
    read_logs,
    require,
    select_entries,
)
from ticket_audit import TICKET_ACK, TICKET_LIST, TICKET_LOAD, TICKET_SUPPLEMENT

CATALOGUE, TAP, ABORT, REIMBURSEMENT, ABORTED_WRITE = 9, 16, 17, 21, 84
SALE_ENTRY, TILL, SUPPLEMENT, CASE_DECISION, CASE_RULING, TOP_UP_CREDIT = 23, 24, 26, 30, 38, 39
ADJUSTMENT = 35
LATEST_RULES = 8
VENUE_ACCOUNT = (*["top_up_cash"] * 2, *["venue_sales"] * 3, "top_up_cash", "moved", "venue_sales")

# Schemas of entry bodies, in the notation of `signed_logs.py`.
ABORT_BODY = (16, 32)
REIMBURSEMENT_BODY = (8, 16, 16, range(1, 2**31))
DECISION_BODY = (8, {0, 16}, range(1, 2**32), range(3), {0, 16}, SEQ, AMOUNT, AMOUNT, [16])
TOP_UP_CREDIT_BODY = (8, 4, range(1, 2**31), AMOUNT, range(1, 2**32))
SIGNED, NULL = range(1 - 2**31, 2**31), type(None)
LINE = (range(4), SEQ, SIGNED, SIGNED, AMOUNT, SEQ, {range(10001), NULL}, SIGNED, {SIGNED, NULL})
ORDER = ({0, 32}, SEQ, SEQ, int, [LINE])
SALE_BODY = (range(1, 2), range(1, 2**32), 16, ORDER, [(range(5), SIGNED, bytes)], {0, 16}, SEQ)
TILL_BODY = (range(1, 2), range(5), SEQ, AMOUNT, str, [int])
SUPPLEMENT_FIELDS = {
    SUPPLEMENT: (SEQ, range(1, 3), bytes, SIGNED, range(2**53 + 1)),
    TICKET_SUPPLEMENT: (SEQ, range(5, 6), ticket_audit.ROW_BYTES, SIGNED, range(2**53 + 1)),
}
ADJUSTMENT_BODY = ({0, 16}, AMOUNT, SEQ)


# -- Accounts -------------------------------------------------------------------------------------------------------


@dataclass
class Ledger:
    """The audit's result, in minor units. In `accounts`, debits are positive and the sum is zero."""

    entries: int = 0
    """The number of authentic entries."""
    missing: int = 0
    """The number of entries that are absent although a later entry of their log is present."""
    accounts: Counter[str] = field(default_factory=Counter)
    balances: Counter[bytes] = field(default_factory=Counter)
    by_device: Counter[tuple[str, Device, str]] = field(default_factory=Counter)
    """Amounts by (account, device, counterparty). The counterparty is card_liability, or suspense if untrusted."""
    posted_taps: set[bytes] = field(default_factory=set)
    """The entry ids of the taps that are posted."""
    registers: dict[Device, sales_audit.Register] = field(default_factory=dict)
    double_spends: dict[tuple[bytes, bytes], list[Tap]] = field(default_factory=dict)
    """The taps that consumed a record, by (wristband, record hash prefix)."""
    forks: dict[tuple[bytes, bytes], list[Tap]] = field(default_factory=dict)
    """The same, including links (money.md). A link is represented by the stored tap whose id it has."""
    claimed: set[tuple[bytes, bytes]] = field(default_factory=set)
    """The records at which a claim can make a case without a double spend."""
    payouts: list[payout_audit.Payout] = field(default_factory=list)
    in_suspense: Counter[tuple[bytes, bytes]] = field(default_factory=Counter)
    """The change of balance of each tap that was posted to suspense, by (wristband, hash prefix of its new record)."""
    credited_top_ups: Counter[tuple[bytes, bytes, int]] = field(default_factory=Counter)
    """By wristband, the till's key id, and the amount of one top-up."""
    adjustments: dict[bytes, list[adjustment_audit.Adjustment]] = field(default_factory=dict)
    """Those in effect, by wristband. They are in `accounts` and `balances`, but not in `by_device` or `registers`."""
    tickets: dict[bytes, ticket_audit.Ticket] = field(default_factory=dict)
    untied_credit: int = 0
    up_to_date_tills: set[Device] = field(default_factory=set)
    """The tills that have acknowledged every list of ticket credit."""


def parse_abort(entry: Entry, _: Log) -> Any:
    return parse(entry.body, ABORT_BODY)


def parse_aborted_write(entry: Entry, _: Log) -> Record:
    record, _change = parse(entry.body, (42, int))
    return parse_record(record)


def parse_reimbursement(entry: Entry, log: Log) -> Reimbursement:
    require("till" in log.device.roles)
    return Reimbursement(*parse(entry.body, REIMBURSEMENT_BODY))


def parse_decision(entry: Entry, log: Log) -> Decision:
    require("manager" in log.device.roles)
    decision = Decision(*parse(entry.body, (*DECISION_BODY, [16]) if entry.kind == CASE_RULING else DECISION_BODY))
    require(1 <= len(decision.seen) <= 1024 and decision.seen == sorted(set(decision.seen) - {decision.kept}))
    require(bool(decision.kept) or decision.action == decision.amount == 0)
    if entry.kind == CASE_RULING:
        require(bool(decision.kept and decision.own) and decision.own == sorted({*decision.own} & {*decision.seen}))
    return decision


def parse_top_up_credit(entry: Entry, log: Log) -> TopUpCredit:
    require("manager" in log.device.roles)
    credit = TopUpCredit(*parse(entry.body, TOP_UP_CREDIT_BODY))
    require(credit.times * credit.amount < 2**31)
    return credit


class Aborts:
    """An index of trusted ABORT entries."""

    def __init__(self, logs: dict[bytes, Log], trusted: set[bytes]) -> None:
        self.by_tap = defaultdict(list)
        self.by_record = defaultdict(list)
        self.entry_ids = set[bytes]()
        for (entry, log), (tap_id, written) in parse_valid(parse_abort, select_entries(logs, MONEY, ABORT)):
            if entry.id in trusted:
                self.entry_ids.add(entry.id)
                self.by_tap[log.device.key, tap_id].append((entry, log))
                self.by_record[written].append(log.device.key)
        self.writes = defaultdict[bytes, list[Record]](list)
        for (entry, log), record in parse_valid(parse_aborted_write, select_entries(logs, MONEY, ABORTED_WRITE)):
            if entry.id in trusted and log.device.key in self.by_record[record.hash]:
                self.writes[record.wristband].append(record)

    def is_aborted(self, entry: Entry, log: Log, tap_id: bytes) -> bool:
        """Return True if the same device aborted this tap after writing `entry`."""
        return any(
            abort.seq > entry.seq if abort.log == entry.log else later.known.get(entry.log, -1) >= entry.seq
            for abort, later in self.by_tap[log.device.key, tap_id]
        )


def parse_root(root: bytes) -> bytes:
    public_key = x509.load_pem_x509_certificate(root).public_key()
    if not isinstance(public_key, Ed25519PublicKey):
        raise ValueError("the root's key is not Ed25519")
    return public_key.public_bytes_raw()


def in_force(taps: list[Tap], rules: int) -> list[Tap]:
    return [tap for tap in taps if rules >= 6 or tap.operation != DEPOSIT_RETURN]


def audit(root: bytes, data: Iterable[bytes], rules: int = LATEST_RULES, withheld: Iterable[Entry] = ()) -> Ledger:
    """Compute the accounts from a root certificate (PEM), raw entries and the venue's version of the money rules.

    `withheld` are an archive's placeholders for control entries with secrets. They only link their chains.
    """
    root_key = parse_root(root)
    logs = read_logs(root_key, data)
    signed = sum(len(log.entries) for log in logs.values())
    for entry in withheld:
        if (log := logs.get(entry.log)) and log.lane == CONTROL:
            log.entries = sorted([*log.entries, entry], key=lambda entry: -entry.seq)
    trusted, revoked = find_trusted(logs, root_key)
    aborts, signed_in_trust = Aborts(logs, trusted), set(trusted)
    taps = [tap for _, tap in parse_valid(parse_tap, select_entries(logs, MONEY, TAP))]
    ledger = Ledger(
        entries=signed,
        missing=sum(1 + log.entries[0].seq - len({entry.seq for entry in log.entries}) for log in logs.values()),
    )
    unaborted = [tap for tap in in_force(taps, rules) if not aborts.is_aborted(tap.entry, tap.log, tap.id)]
    valid_taps = Deduplicator().admit([tap for tap in unaborted if tap.entry.id in trusted])
    claims = read_claims(logs, trusted, aborts, rules)
    if rules >= 4:
        trusted -= review_histories(valid_taps, taps, revoked, claims, rules)
    elif rules >= 2:
        trusted -= find_uncorroborated(valid_taps, revoked)
    deduplicator = Deduplicator()
    valid_taps = deduplicator.admit([tap for tap in valid_taps if tap.entry.id in trusted])
    for tap in valid_taps:
        post(ledger, tap, "card_liability")
        for wristband, (change, consumed) in tap.sides.items():
            ledger.balances[wristband] += change
            ledger.double_spends.setdefault((wristband, consumed), []).append(tap)
    # The void of an untrusted sale is posted to suspense too.
    for tap in deduplicator.admit([tap for tap in unaborted if tap.entry.id not in trusted or tap.operation == VOID]):
        post(ledger, tap, "suspense")
        for wristband, (change, _) in tap.sides.items():
            ledger.accounts["suspense"] -= change
            ledger.in_suspense[wristband, tap.written.hash[:16]] += change
    # A shift reports a tap that a later shift aborts, so the registers also need the aborted taps and their aborts.
    payments = {tap.entry.id for tap in in_force(taps, rules) if tap.operation in (SALE, VOID, REFUND, DEPOSIT_RETURN)}
    aborted = payments - {tap.entry.id for tap in unaborted}
    ledger.registers = read_registers(logs, ledger.posted_taps | aborted | aborts.entry_ids)
    taps_of = group_taps(taps)
    if rules >= 4:
        histories = build_histories(valid_taps, taps)
        apply_adjustments(ledger, histories, claims, aborts, rules)
        apply_claims(ledger, histories, claims)
        apply_payouts(ledger, logs, trusted, rules)
    else:
        apply_reimbursements(ledger, claims)
    if rules >= 5:
        aborted = {tap_id for (_, tap_id), entries in aborts.by_tap.items() if entries}
        accounts = ticket_audit.Accounts(group_taps(valid_taps), taps_of, ledger.adjustments, trusted, aborted)
        read_tickets(ledger, logs, revoked, accounts)
    if rules >= 6:
        apply_guest_ticket_rules(ledger, accounts)
        stored = group_taps([tap for tap in taps if tap.entry.id in signed_in_trust])
        carry_audit.carry_over(ledger.balances, gather_wristbands(ledger, valid_taps, taps_of, stored, claims, aborts))
    ledger.double_spends = {record: spenders for record, spenders in ledger.double_spends.items() if len(spenders) > 1}
    ledger.forks = ledger.double_spends | ledger.forks
    for wristband, balance in ledger.balances.items():
        ledger.accounts["card_liability"] -= max(0, balance)
        if balance < 0:
            is_waiting = has_gap(wristband, taps_of[wristband], aborts, ledger.adjustments.get(wristband, []))
            ledger.accounts["suspense" if is_waiting else "loss"] -= balance
    return ledger


@dataclass
class Claims:
    """The valid entries that can credit an account, each list in the order in which it applies."""

    reimbursements: list[Reimbursement]
    decisions: list[Decision]
    top_up_credits: list[TopUpCredit]
    adjustments: list[adjustment_audit.Adjustment] = field(default_factory=list)

    def of(self, wristband: bytes) -> Claims:
        return Claims(
            [claim for claim in self.reimbursements if claim.wristband == wristband],
            [decision for decision in self.decisions if decision.wristband == wristband],
            [credit for credit in self.top_up_credits if credit.wristband == wristband],
        )


def read_claims(logs: dict[bytes, Log], trusted: set[bytes], aborts: Aborts, rules: int) -> Claims:
    def read(parser: Callable[[Entry, Log], Any], lane: int, first_rules: dict[int, int]) -> list[Any]:
        return [
            claim
            for (entry, log), claim in parse_valid(parser, select_entries(logs, lane, *first_rules))
            if rules >= first_rules[entry.kind] and entry.id in trusted
            if not aborts.is_aborted(entry, log, entry.id[:16])
        ]

    kept = read(adjustment_audit.parse_kept, MONEY, {adjustment_audit.KEPT_TOP_UP: 8})
    completions = read(adjustment_audit.parse_completion, CONTROL, {adjustment_audit.COMPLETED_TOP_UP: 8})
    return Claims(
        read(parse_reimbursement, MONEY, {REIMBURSEMENT: 1}),
        history_audit.effective_decisions(read(parse_decision, CONTROL, {CASE_DECISION: 3, CASE_RULING: 4})),
        read(parse_top_up_credit, CONTROL, {TOP_UP_CREDIT: 4}),
        read(
            adjustment_audit.parse_adjustment,
            CONTROL,
            {adjustment_audit.MANAGER_ADJUSTMENT: 5, adjustment_audit.MANAGER_REFUND: 7},
        )
        + [one for one in completions if (one.subject, one.wristband, one.balance, one.serial) in kept],
    )


def group_taps(taps: list[Tap]) -> defaultdict[bytes, list[Tap]]:
    """Group taps by wristband, in order of entry id."""
    groups = defaultdict(list)
    for tap in sorted(taps, key=lambda tap: tap.entry.id):
        for wristband in tap.sides:
            groups[wristband].append(tap)
    return groups


def build_histories(valid_taps: list[Tap], stored_taps: list[Tap]) -> dict[bytes, History]:
    valid = group_taps(valid_taps)
    return {
        wristband: History(wristband, valid[wristband], taps) for wristband, taps in group_taps(stored_taps).items()
    }


def review_histories(
    valid_taps: list[Tap], stored_taps: list[Tap], revoked: set[int], claims: Claims, rules: int
) -> set[bytes]:
    """Remove unfounded reimbursements from `claims`, and return the entry ids of uncorroborated taps (rules 4)."""
    histories = build_histories(valid_taps, stored_taps)
    if_all_valid = build_histories(Deduplicator().admit(stored_taps), stored_taps)
    forked = {one.wristband for one in (*histories.values(), *if_all_valid.values()) if one.double_spends()}
    claims.reimbursements = [claim for claim in claims.reimbursements if claim.wristband in forked]
    invalid = set[bytes]()
    for wristband in forked:
        own = claims.of(wristband)
        invalid |= history_audit.find_uncorroborated(
            histories[wristband], revoked, own.reimbursements, own.decisions, rules
        )
    return invalid


def apply_claims(ledger: Ledger, histories: dict[bytes, History], claims: Claims) -> None:
    """Record the double spends, and credit disputed taps and missing top-ups (rules 4)."""
    for wristband in histories.keys() | {credit.wristband for credit in claims.top_up_credits}:
        history, own = histories.get(wristband) or History(wristband, [], []), claims.of(wristband)
        for consumed, steps in history.double_spends().items():
            ledger.forks[wristband, consumed] = [history.stored[step.entry_id] for step in steps]
        ledger.claimed.update(claim[:2] for claim in (*own.reimbursements, *own.decisions))
        refunded = adjustment_audit.refunded_taps(ledger.adjustments.get(wristband, []), history)
        credit = history_audit.reimburse(history, own.reimbursements, own.decisions, refunded)
        posted = adjustment_audit.posted_top_ups(ledger.adjustments.get(wristband, []))
        by_till = history_audit.credit_missing_top_ups(history, own.top_up_credits, posted)
        ledger.credited_top_ups.update({(wristband, *key): amount for key, amount in by_till.items()})
        credit += by_till.total()
        if credit:
            ledger.balances[wristband] += credit
            ledger.accounts["borne_by_venue"] += credit


def apply_adjustments(
    ledger: Ledger, histories: dict[bytes, History], claims: Claims, aborts: Aborts, rules: int
) -> None:
    """Post the managers' adjustments that are in effect (rules 5)."""
    by_wristband, aborted = defaultdict(list), {record[:16] for record, keys in aborts.by_record.items() if keys}
    aborted |= {tap_id for (_, tap_id), entries in aborts.by_tap.items() if entries}
    for one in claims.adjustments:
        by_wristband[one.wristband].append(one)
    for wristband, signed in by_wristband.items():
        history, own = histories.get(wristband) or History(wristband, [], []), claims.of(wristband)
        effective = adjustment_audit.in_effect(
            signed, list(history.stored.values()), ledger.in_suspense, aborted, rules
        )
        effective = adjustment_audit.forgive(effective, history, own.reimbursements, own.decisions)
        ledger.adjustments[wristband] = adjustment_audit.limit_refunds(effective, signed, history, rules)
        for one in ledger.adjustments[wristband]:
            adjustment_audit.post(ledger.accounts, one, ledger.in_suspense)
            if wristband:
                ledger.balances[wristband] += one.balance


def parse_payout_entry(entry: Entry, log: Log) -> Any:
    require("manager" in log.device.roles)
    return parse(entry.body, payout_audit.BODIES[entry.kind])


def apply_payouts(ledger: Ledger, logs: dict[bytes, Log], trusted: set[bytes], rules: int) -> None:
    """Debit the bank payouts and donations (rules 4)."""
    parsed = parse_valid(parse_payout_entry, select_entries(logs, CONTROL, *payout_audit.BODIES))
    signed = (payout_audit.Signed(entry.kind, entry.id, body, entry.id in trusted) for (entry, _), body in parsed)
    ledger.payouts = list(payout_audit.find_payouts(signed, rules))
    for payout in ledger.payouts:
        if payout.debit:
            ledger.balances[payout.wristband] -= payout.debit
            ledger.accounts[payout.account] -= payout.debit


def apply_guest_ticket_rules(ledger: Ledger, accounts: ticket_audit.Accounts) -> None:
    ledger.untied_credit = ticket_audit.sum_untied(ledger.tickets, accounts)
    for ticket in ledger.tickets.values():
        ticket.holds_cancelled = True


def read_tickets(ledger: Ledger, logs: dict[bytes, Log], revoked: set[int], accounts: ticket_audit.Accounts) -> None:
    """Find what became of the ticket credit (rules 5). Its taps and charges are already posted."""
    lists = {
        entry.id[:8]: listed
        for (entry, log), listed in parse_valid(ticket_audit.parse_list, select_entries(logs, CONTROL, TICKET_LIST))
        if log.device.serial not in revoked or entry.id in accounts.trusted_entries
    }
    loads = (load for _, load in parse_valid(ticket_audit.parse_load, select_entries(logs, MONEY, TICKET_LOAD)))
    ledger.tickets = ticket_audit.find_tickets(lists.values(), loads, accounts)
    acknowledged = defaultdict[Device, set[bytes]](set)
    for (_, log), list_ids in parse_valid(ticket_audit.parse_ack, select_entries(logs, TELEMETRY, TICKET_ACK)):
        acknowledged[log.device] |= list_ids
    ledger.up_to_date_tills = {till for till, list_ids in acknowledged.items() if list_ids >= lists.keys()}


def gather_wristbands(
    ledger: Ledger,
    valid_taps: list[Tap],
    stored: dict[bytes, list[Tap]],
    trusted: dict[bytes, list[Tap]],
    claims: Claims,
    aborts: Aborts,
) -> dict[bytes, carry_audit.Wristband]:
    """Collect what decides how much each wristband carries over to its replacement (rules 6)."""
    aborted = {record[:16] for record, keys in aborts.by_record.items() if keys}
    forked, payouts = {wristband for wristband, _ in (*ledger.forks, *ledger.claimed)}, defaultdict(list)
    for payout in ledger.payouts:
        payouts[payout.wristband].append(payout)
    return {
        wristband: carry_audit.Wristband(
            wristband,
            valid,
            stored[wristband],
            trusted[wristband],
            aborted,
            ledger.adjustments.get(wristband, []),
            payouts[wristband],
            claims.of(wristband).decisions,
            wristband in forked,
        )
        for wristband, valid in group_taps(valid_taps).items()
        if any(tap.replaces for tap in valid)
    }


def find_uncorroborated(valid_taps: list[Tap], revoked: set[int]) -> set[bytes]:
    """Return the entry ids of double-spend branches that have only taps of revoked devices, and no reissue."""
    readers, spenders = defaultdict[Any, list[Tap]](list), defaultdict[Any, list[Tap]](list)
    for tap in valid_taps:
        for wristband, (_, consumed) in tap.sides.items():
            spenders[wristband, consumed].append(tap)
            if wristband == tap.written.wristband:
                readers[wristband, consumed].append(tap)

    def descendants(tap: Tap) -> list[Tap]:
        branch, seen = [tap], {tap.entry.id}
        for member in branch:
            later = [t for t in readers[member.written.wristband, member.written.hash[:16]] if t.entry.id not in seen]
            seen |= {t.entry.id for t in later}
            branch += later
        return branch

    untrusted = set[bytes]()
    for rivals in spenders.values():
        for tap in rivals if len(rivals) > 1 else ():
            taps = descendants(tap)
            if all(member.log.device.serial in revoked and member.operation != REISSUE for member in taps):
                untrusted |= {member.entry.id for member in taps}
    return untrusted


def post(ledger: Ledger, tap: Tap, counterparty: str) -> None:
    """Post the venue's side of a tap."""
    ledger.posted_taps.add(tap.entry.id)
    for change, _ in tap.sides.values():
        ledger.accounts[VENUE_ACCOUNT[tap.operation]] += change
        ledger.by_device[VENUE_ACCOUNT[tap.operation], tap.log.device, counterparty] += change


class Deduplicator:
    """Ensures that money is posted once per tap id and once per written record."""

    def __init__(self) -> None:
        self.keys = set[object]()
        self.voidable = dict[object, int]()
        """The amount of each sale that has not been voided."""

    def admit(self, taps: list[Tap]) -> list[Tap]:
        """Return the taps to post, without duplicate sides and excess voids. `taps` must be sorted by entry id."""
        accepted = []
        for tap in sorted(taps, key=lambda tap: tap.operation == VOID):
            key = tap.log.device.key
            keys = {
                wristband: {(wristband, key, tap.id), (wristband, consumed, tap.written)}
                for wristband, (_, consumed) in tap.sides.items()
            }
            sides = {wristband: side for wristband, side in tap.sides.items() if not keys[wristband] & self.keys}
            sale = (tap.written.wristband, key, tap.voids)
            if not sides or (tap.operation == VOID and tap.amount > self.voidable.get(sale, -1)):
                continue
            if tap.operation == VOID:
                self.voidable[sale] -= tap.amount
            if tap.operation == SALE:
                self.voidable[tap.written.wristband, key, tap.id] = tap.amount
            self.keys.update(*(keys[wristband] for wristband in sides))
            accepted.append(tap._replace(sides=sides))
        return accepted


def apply_reimbursements(ledger: Ledger, claims: Claims) -> None:
    """Credit guests for their clones' spending under rules 1 to 3: tills first, then managers."""
    credited, by_wristband, owners = Counter[tuple[bytes, bytes]](), Counter[bytes](), dict[bytes, bytes]()

    def rivals(wristband: bytes, consumed: bytes) -> list[Tap]:
        """Return the first taps of a double spend's branches. A reissue to another wristband is not spending."""
        spenders = ledger.double_spends.get((wristband, consumed), [])
        return [tap for tap in spenders if tap.written.wristband == wristband and len(spenders) > 1]

    def credit(wristband: bytes, consumed: bytes, branches: list[Tap], amount: int, cap: float) -> None:
        spent, visited = 0, set[bytes]()
        while branches:
            tap = branches.pop()
            if tap.entry.id not in visited and tap.written.wristband == wristband:
                visited.add(tap.entry.id)
                spent -= tap.sides[wristband][0] if owners.setdefault(tap.entry.id, consumed) == consumed else 0
                branches += ledger.double_spends.get((wristband, tap.written.hash[:16]), [])
        more = int(max(0, min(min(amount, spent) - credited[wristband, consumed], cap - by_wristband[wristband])))
        credited[wristband, consumed] += more
        by_wristband[wristband] += more
        ledger.balances[wristband] += more
        ledger.accounts["borne_by_venue"] += more

    for wristband, consumed, tap_id, amount in claims.reimbursements:
        branch = [tap for tap in rivals(wristband, consumed) if tap.id == tap_id][:1]
        if branch and (wristband, consumed) not in credited:
            credit(wristband, consumed, branch, amount, inf)
    for one in claims.decisions:
        others = [tap for tap in rivals(one.wristband, one.consumed) if tap.written.hash[:16] != one.kept]
        if one.amount and others:
            credit(one.wristband, one.consumed, others, one.amount, one.cap)


def has_gap(wristband: bytes, taps: list[Tap], aborts: Aborts, fills: list[adjustment_audit.Adjustment]) -> bool:
    """Return True if a tap read a record of this wristband that no known tap, reissue, abort or fill explains."""
    written = {tap.written.hash for tap in taps if tap.written.wristband == wristband}
    replaced = {tap.replaces for tap in taps if tap.replaces and tap.replaces.wristband == wristband}
    reached = {bytes(8), *written, *(one.subject for one in fills if one.gap)}
    for record in sorted(aborts.writes[wristband], key=history_audit.seq):
        if any(map(record.follows, reached)):
            reached.add(record.hash)
    after_reissue = {
        old.data[:17] + bytes(8) + old.data[25:34] + old.hash[: 8 if old.data[0] == 1 else 4].ljust(8, b"\0")
        for old in replaced
    }
    for record in replaced | {tap.read for tap in taps if tap.read and tap.read.wristband == wristband}:
        is_aborted = any(map(record.is_written_by, aborts.by_record[record.hash]))
        is_known = record.hash in written or record.data in after_reissue
        is_known |= any(one.covers(record.hash[:16], history_audit.seq(record)) for one in fills)
        if not is_known and not (is_aborted and any(map(record.follows, reached))):
            return True
    return False


# -- Registers ------------------------------------------------------------------------------------------------------


def read_registers(logs: dict[bytes, Log], admitted: set[bytes]) -> dict[Device, sales_audit.Register]:
    """Apply the sales model to each selling device. Only the taps and aborts with an `admitted` entry id count."""
    price_lists = select_entries(logs, CONTROL, CATALOGUE)
    names = {sha256(entry.body).digest(): products for (entry, _), products in parse_valid(parse_names, price_lists)}
    events = defaultdict[Device, list[sales_audit.Event]](list)
    for log in oldest_first(logs):
        if log.lane == MONEY and {"reader", "till"} & log.device.roles:
            supplements = [(entry,) for entry in log.entries if entry.kind in SUPPLEMENT_FIELDS]
            adjustments = parse_valid(parse_adjustment, [(entry,) for entry in log.entries if entry.kind == ADJUSTMENT])
            corrections = {entry.id for (entry,), top_up in adjustments if top_up}
            before = {
                entry.id: supplement._replace(corrects_top_up=entry.prev in corrections)
                for (entry,), supplement in parse_valid(parse_supplement, supplements)
            }
            entries = [e for e in reversed(log.entries) if e.id in admitted or e.kind in (SALE_ENTRY, TILL)]
            for (entry, *_), body in parse_valid(parse_register_entry, ((entry, log, names) for entry in entries)):
                supplement = before.get(entry.prev, sales_audit.Supplement())
                events[log.device].append(sales_audit.Event(entry.time_ms, body, supplement))
    return {device: sales_audit.Register(signed) for device, signed in events.items()}


def oldest_first(logs: dict[bytes, Log]) -> list[Log]:
    """Put each log after those that its genesis lists. Hash links cannot form a cycle."""
    graph = {log_id: sorted(logs[log_id].known.keys() & logs.keys()) for log_id in sorted(logs)}
    return [logs[log_id] for log_id in TopologicalSorter(graph).static_order()]


def parse_names(price_list: Entry, _: Log) -> dict[int, str]:
    *_, products = parse(price_list.body, (range(1, 3), [32], [list]))
    require(all(matches(product[:2], (SEQ, str)) for product in products))
    return {number: name for number, name, *_ in products}


def parse_supplement(entry: Entry) -> sales_audit.Supplement:
    fields = parse(entry.body, list)[:5]
    require(matches(fields, SUPPLEMENT_FIELDS[entry.kind]))
    cashier, method, _, rounding, excess = fields
    return sales_audit.Supplement(cashier, method, rounding, excess)


def parse_adjustment(entry: Entry) -> bytes:
    """Return the tap id of the top-up that is corrected, or empty bytes."""
    return bytes(parse(entry.body, ADJUSTMENT_BODY)[0])


def parse_register_entry(entry: Entry, log: Log, names: dict[bytes, dict[int, str]]) -> Any:
    if entry.kind == TAP:
        tap = parse_tap(entry, log)
        return sales_audit.Tap(tap.id, tap.operation, tap.amount)
    if entry.kind == ABORT:
        return sales_audit.Abort(parse_abort(entry, log)[0])
    if entry.kind == TILL:
        _, action, cashier, amount, _, closing = parse(entry.body, TILL_BODY)
        require(len(closing) == (6 if action == sales_audit.COUNT else 0))
        return sales_audit.Till(action, cashier, amount, closing[0] if closing else 0)
    _, _, nonce, (price_list, cashier, _, _, rows), tenders, about, _ = parse(entry.body, SALE_BODY)
    lines = [sales_audit.Line(*row) for row in rows]
    require(bool(lines) and sum(line.gross for line in lines) == sum(amount for _, amount, _ in tenders))
    return sales_audit.Sale(nonce, cashier, names.get(price_list, {}), lines, tenders, bool(about))


# -- Command line ---------------------------------------------------------------------------------------------------


def read_archive(path: Path, root_key: bytes) -> tuple[set[bytes], list[Entry], int]:
    """Check an archive's signature (archive.md), and return its entries, withheld entries and rules version."""
    with zipfile.ZipFile(path) as archive:
        try:
            _, certificate, signature = archive.comment.decode().split("\n")
            signer = parse_certificate(bytes.fromhex(certificate), root_key)
            digest = sha256(memoryview(path.read_bytes())[: -len(signature)]).digest()
            require(is_signed(signer.key, b"tapmesh/archive/1" + digest, bytes.fromhex(signature)))
        except ValueError as error:
            raise ValueError(f"{path} has no valid signature by a device of this venue") from error
        manifest = json.loads(archive.read("manifest.json"))
        lines = (line for name in archive.namelist() if name.startswith("logs/") for line in archive.read(name).split())
        entries = {bytes.fromhex(line.decode()) for line in lines}
    withheld = []
    for one in manifest["withheld"]:
        identifier, log, prev = (bytes.fromhex(one[key]) for key in ("id", "log_id", "prev"))
        withheld.append(Entry(identifier, log, one["seq"], prev, one["time_ms"], -1, b"", b""))
    return entries, withheld, manifest["settings"]["rules"]


def main(root_path: str, entry_paths: list[str], rules: int) -> int:
    entries, withheld = set[bytes](), set[Entry]()
    try:
        root = Path(root_path).read_bytes()
        for path in map(Path, entry_paths):
            if zipfile.is_zipfile(path):
                archived, placeholders, rules = read_archive(path, parse_root(root))
                entries |= archived
                withheld.update(placeholders)
            else:
                entries.update(map(bytes.fromhex, path.read_text().split()))
        ledger = audit(root, entries, rules, withheld)
    except (OSError, ValueError, KeyError, zipfile.BadZipFile) as error:
        print(f"the audit failed: {error}", file=sys.stderr)
        return 1
    devices = defaultdict[str, Counter[str]](Counter)
    for (account, device, counterparty), amount in sorted(ledger.by_device.items()):
        totals = devices[f"{device.name} ({device.serial})"]
        if account != "moved":
            totals["sales" if account == "venue_sales" else "cash"] += amount * (-1 if account == "venue_sales" else 1)
            totals["in_suspense"] -= amount if counterparty == "suspense" else 0
    double_spends = [
        {"card": wristband.hex(), "record": consumed.hex(), "at": [tap.log.device.name for tap in taps]}
        for (wristband, consumed), taps in sorted(ledger.double_spends.items())
    ]
    linked = sorted(ledger.forks.keys() - ledger.double_spends.keys())
    registers = {f"{device.name} ({device.serial})": register for device, register in ledger.registers.items()}
    report = {
        "entries": {"signed": ledger.entries, "passed_over": len(entries) - ledger.entries, "missing": ledger.missing},
        "accounts": ledger.accounts,
        "devices": devices,
        "paid_with": {name: paid for name, register in registers.items() if (paid := register.paid_with())},
        "registers": {name: register.report() for name, register in registers.items()},
        "double_spends": double_spends,
        "linked_double_spends": [{"card": wristband.hex(), "record": consumed.hex()} for wristband, consumed in linked],
        "payouts": [
            {"id": one.id.hex(), "run": one.run.hex(), "card": one.wristband.hex(), "amount": one.amount}
            | {"account": one.account, "state": one.state}
            for one in ledger.payouts
        ],
        "adjustments": [
            {key: getattr(one, key) for key in ("reason", "balance", "sales", "top_ups", "trader", "due", "night")}
            | {"card": wristband.hex(), "serial": one.serial and str(one.serial)}
            for wristband, own in sorted(ledger.adjustments.items())
            for one in own
        ],
        "tickets": ticket_audit.sum_totals(ledger.tickets, ledger.untied_credit)
        | {"up_to_date_tills": sorted(till.name for till in ledger.up_to_date_tills)},
        "balances": {wristband.hex(): balance for wristband, balance in sorted(ledger.balances.items())},
    }
    print(json.dumps(report, indent=2))
    if not ledger.entries:
        print("no entry is signed by a device of this venue: is this its root certificate?", file=sys.stderr)
    return 0 if ledger.entries else 1


if __name__ == "__main__":
    paths = [argument for argument in sys.argv[1:] if not argument.startswith("--")]
    options = {f"--rules={number}": number for number in range(1, LATEST_RULES + 1)}
    if len(paths) < 2 or not {*sys.argv[1:]} <= {*paths, *options}:
        sys.exit(__doc__)
    sys.exit(main(paths[0], paths[1:], min((options[a] for a in sys.argv if a in options), default=LATEST_RULES)))
