"""Balances that follow a replaced wristband, as docs/spec/money.md defines them. Part of the audit (`run.py`)."""

from collections import Counter
from collections.abc import Collection, Mapping
from hashlib import sha256
from typing import NamedTuple

from adjustment_audit import MISSING_TAPS, OWN_PURCHASES, UNTRUSTED_TAP, Adjustment
from history_audit import BLANK, Decision, name, seq
from payout_audit import Payout
from signed_logs import Record, Tap

UNBLOCK = 2


class Wristband(NamedTuple):
    """What the rest of the audit has found about a wristband with a valid reissue. Taps are sorted by entry id."""

    id: bytes
    valid: list[Tap]
    stored: list[Tap]
    trusted: list[Tap]
    aborted_records: Collection[bytes]
    adjustments: list[Adjustment]
    payouts: list[Payout]
    decisions: list[Decision]
    has_case: bool

    def reissues(self, taps: list[Tap]) -> list[Tap]:
        return [tap for tap in taps if tap.written.wristband != self.id]

    def virtual_records(self) -> set[bytes]:
        return {virtual_record(tap.replaces) for tap in self.reissues(self.valid) if tap.replaces}

    def replacement(self) -> bytes | None:
        unblocks = (one for one in self.decisions if one.action == UNBLOCK)
        rejected = {record for one in unblocks for record in set(one.seen) - {one.consumed, *one.own}}
        accepted = [tap for tap in self.reissues(self.valid) if name(tap.written) not in rejected]
        accepted.sort(key=lambda tap: name(tap.replaces) in self.virtual_records())
        return accepted[0].written.wristband if accepted else None

    def has_gap(self) -> bool:
        known = {BLANK, *self.virtual_records(), *(name(tap.written) for tap in self.trusted)}
        known |= {one.subject for one in self.adjustments if one.reason in (MISSING_TAPS, UNTRUSTED_TAP)}
        read = (tap.read for tap in self.stored if tap.written.wristband == self.id)
        known |= {name(one) for one in read if any(fill.covers(name(one), seq(one)) for fill in self.adjustments)}
        consumed = {tap.sides[self.id][1] for tap in self.valid}
        return any(record not in self.aborted_records for record in consumed - known)

    def office_debits(self) -> int:
        """Return the bank payouts and, without a case, the debits of adjustments that stand for no tap."""
        direct = (one.balance for one in self.adjustments if one.reason not in (MISSING_TAPS, UNTRUSTED_TAP))
        adjusted = 0 if self.has_case else -sum(amount for amount in direct if amount < 0)
        return adjusted + sum(payout.debit for payout in self.payouts)

    def charged(self) -> int:
        charges = (one for one in self.adjustments if one.reason == OWN_PURCHASES)
        return sum(one.balance for one in charges if one.subject[:8] == self.id)


def virtual_record(old: Record) -> bytes:
    parent = old.hash[: 8 if old.data[0] == 1 else 4].ljust(8, b"\0")
    return sha256(old.data[:17] + bytes(8) + old.data[25:34] + parent).digest()[:16]


def carry_over(balances: Counter[bytes], wristbands: Mapping[bytes, Wristband]) -> None:
    """Move amounts between the balances, along each chain from its oldest wristband."""
    own, debts = balances.copy(), Counter[bytes]()
    waiting = {old: new for old, wristband in wristbands.items() if (new := wristband.replacement())}
    while ready := waiting.keys() - set(waiting.values()):
        for old in ready:
            wristband, new, amount = wristbands[old], waiting.pop(old), 0
            if balances[old] < 0:
                amount = min(0, max(balances[old], wristband.charged() - wristband.office_debits() - debts[old]))
                debts[new] -= amount
            elif not wristband.has_gap():
                invalid = [tap for tap in wristband.reissues(wristband.stored) if tap not in wristband.valid]
                decided = {one.subject for one in wristband.adjustments if one.reason == UNTRUSTED_TAP}
                invalid = [tap for tap in invalid if name(tap.written) not in decided]
                spent = -sum(min(0, own[other]) for other in {tap.written.wristband for tap in invalid} - {new})
                in_doubt = sum(payout.amount for payout in wristband.payouts if payout.state == "in_doubt")
                amount = max(0, balances[old] - spent - in_doubt)
            balances[old] -= amount
            balances[new] += amount
