"""Seeded histories in which managers sign adjustments, well-founded or not, and the missing entries may turn up."""

from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.manager_adjustment import GapExtent, ManagerAdjustment, Reason
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_LATEST
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from tests.support.factory import LogWriter
from tests.support.histories.disputes import BROKEN
from tests.support.histories.payouts import PaidOutHistory


def adjust(log, reason, subject=None, **fields):
    body = ManagerAdjustment(reason=reason, subject=subject or log.head_id[:16], **fields)
    log.append(Kind.MANAGER_ADJUSTMENT, body.encode())


def settle(log, tap, **fields):
    """Take an untrusted tap out of suspense."""
    record = tap.written[:RECORD_BYTES]
    adjust(log, Reason.UNTRUSTED_TAP, record_hash(record)[:16], card=decode_record(record).card, **fields)


def fill(log, taps, **fields):
    """Fill the gap that these consecutive taps leave."""
    data = taps[-1].written[:RECORD_BYTES]
    last = decode_record(data)
    gap = GapExtent(last.seq - len(taps) + 1, last.seq)
    adjust(log, Reason.MISSING_TAPS, record_hash(data)[:16], card=last.card, gap=gap, **fields)


class AdjustedHistory(PaidOutHistory):
    """Adds adjustments to an older event, which then adopts `rules`."""

    def __init__(self, seed, rules=RULES_LATEST):
        super().__init__(seed, has_older_rules=True)
        self.clerk = LogWriter(self.office.device, Lane.CONTROL, number=1)
        self.logs.append(self.clerk)  # Its entries can arrive before the change of the rules.
        self.rules = rules
        self.dead_logs = 0
        weights = {self.fill_gap: 6, self.settle_tap: 4, self.close_balance: 3, self.correct: 3, self.sell: 2}
        weights |= {
            self.decide_taps: 2,
            self.claim: 1,
            self.credit_top_up: 1,
            self.revoke: 0.7,
            self.revoke_deputy: 0.3,
        }
        for step in self.rng.choices(list(weights), list(weights.values()), k=16):
            step(self.rng.choice(self.chips))
        self.edit(rules=self.rules)

    def signers(self):
        return self.rng.sample([self.office, self.deputy, self.clerk], self.rng.randint(1, 2))

    def dead_log(self, chance_found, known=()):
        self.dead_logs += 1
        log = LogWriter(BROKEN, number=self.dead_logs, known=known)
        self.logs += [log] if self.rng.random() < chance_found else []
        return log

    def write(self, chip, log):
        """Return a sale or a top-up, and its change to the balance."""
        before = chip.balance
        tap = self.sell(chip, log) if self.rng.random() < 0.6 else chip.top_up(log, 500)
        return tap, chip.balance - before

    def fill_gap(self, chip):
        logs = [self.dead_log(0.15) for _ in range(self.rng.choice([1, 1, 2, 3]))]
        writes = [self.write(chip, log) for log in logs]
        self.sell(chip)
        self.dead_log(0.3, known=logs).abort(writes[-1][0].tap_id, writes[-1][0].written)
        for log in self.signers():
            taps, changes = zip(*writes[: self.rng.choice([1, 3, 3])], strict=True)
            amounts = {"wristband_minor": sum(changes), "sales_minor": -sum(min(0, one) for one in changes)}
            amounts["top_ups_minor"] = sum(max(0, one) for one in changes)
            kept = {name: amount for name, amount in amounts.items() if self.rng.random() < 0.85}
            fill(log, taps, number=self.rng.randint(1, 2), serial=BROKEN.certificate.serial, **kept)

    def settle_tap(self, chip):
        tap, change = self.write(chip, self.untrusted)
        for log in self.signers():
            settle(log, tap, wristband_minor=self.rng.choice([0, change]))

    def close_balance(self, chip):
        reason, subject = self.rng.choice([Reason.PAID_BY_HAND, Reason.EXPIRY]), self.rng.randbytes(16)
        for log in self.signers():
            adjust(log, reason, subject, card=chip.card, wristband_minor=-chip.balance)

    def correct(self, chip):
        card = self.rng.choice([chip.card, b"", b"not seen"])
        names = ["sales_minor", "top_ups_minor", "trader_minor", *(["wristband_minor"] if card else [])]
        amounts = {name: self.rng.randint(-300, 300) for name in self.rng.sample(names, 2)}
        serial = self.rng.choice([None, 12345, self.bar_a.device.certificate.serial])
        adjust(self.signers()[0], Reason.CORRECTION, card=card, serial=serial, trader="Tess", **amounts)


class ReplacedHistory(AdjustedHistory):
    """Adds chains of replacements whose old wristbands go on being used, and adopts the rules that carry balances."""

    def __init__(self, seed):
        super().__init__(seed, RULES_ADJUSTMENTS)
        weights = {self.reissue: 5, self.merge: 1.5, self.top_up: 4, self.void: 1, self.sell: 2, self.fill_gap: 1}
        weights |= {self.close_balance: 2, self.correct: 2, self.pay_out: 2, self.decide_case: 1, self.settle_tap: 1}
        for index, step in enumerate(self.rng.choices(list(weights), list(weights.values()), k=20)):
            step(self.rng.choice(self.chips[-5:]))
            if index == 10:
                self.rules = RULES_LATEST
                self.edit(rules=self.rules)

    def merge(self, chip):
        """Move a balance onto a wristband that is in use, which may be one that it came from."""
        others = [one for one in self.chips[-5:] if one.card != chip.card]
        self.rng.choice(others).reissue(self.till, chip, min(chip.balance, 500))
