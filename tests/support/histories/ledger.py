"""Random histories with many faults, as input for the ledger."""

import random
from typing import Final

from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.reimbursement import ReimbursementBody
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.wristband_record import record_hash
from tests.support.choices import SCRIPTED
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import config_log

HAPPENS: Final = (
    "sell sell sell sell copy copy top_up give_up give_up take_back misplace fork prove void reissue bear bear lose"
).split()


class Evening:
    """A random history with many faults, at two tills and three bars."""

    def __init__(self, seed: int, rules: int = RULES_LATEST) -> None:
        self.rng = rng = random.Random(seed)
        self.venue = Venue("Books")
        self.tills = [LogWriter(self.venue.device(f"till {number}", Role.TILL)) for number in range(2)]
        self.bars = [LogWriter(self.venue.device(f"bar {number}", Role.READER)) for number in range(3)]
        self.control = LogWriter(self.bars[0].device, Lane.CONTROL)
        self.config = config_log(self.venue, rules)
        self.rivals: list[LogWriter] = []
        self.lost: set[bytes] = set()
        self.bands = [Wristband(self.venue, number) for number in range(3)]
        for band in self.bands:
            band.issue(self.tills[0], 1000)
        if seed == SCRIPTED:
            self._play_script()
            return
        for _ in range(rng.randint(4, 14)):
            getattr(self, rng.choice(HAPPENS))(rng.choice(self.bands), rng.choice(self.bars))

    def _play_script(self) -> None:
        """Give each loss its own wristband, so that none hides another. Only the last bar's log forks."""
        bar, other_bar, forked_bar = self.bars
        cloned = self.new_wristband()
        cloned.clone().sell(other_bar, 900)
        cloned.sell(bar, 800)

        reimbursed = self.new_wristband()
        consumed = record_hash(reimbursed.sealed)[:16]
        stolen = reimbursed.clone().sell(other_bar, 250)
        reimbursed.sell(bar, 100)
        self.tills[0].append(Kind.BORNE, ReimbursementBody(reimbursed.card, consumed, stolen.tap_id, 250).encode())

        with_gap = self.new_wristband()
        self.lose(with_gap, bar)
        with_gap.sell(bar, with_gap.balance)

        self.misplace(self.new_wristband(), bar)

        self.rivals.append(forked_bar.fork(1))
        self.new_wristband().sell(self.rivals[0], 50)
        self.new_wristband().sell(forked_bar, 70)

    def new_wristband(self) -> Wristband:
        band = Wristband(self.venue, len(self.bands))
        band.issue(self.tills[0], 1000)
        self.bands.append(band)
        return band

    def sell(self, band: Wristband, bar: LogWriter) -> None:
        band.sell(bar, min(band.balance, self.rng.randint(1, 9) * 100))

    def copy(self, band: Wristband, bar: LogWriter) -> None:
        self.bands.append(band.clone())
        self.sell(self.bands[-1], self.rng.choice(self.bars))
        self.sell(band, bar)

    def top_up(self, band: Wristband, bar: LogWriter) -> None:
        band.top_up(self.rng.choice(self.tills), 500)

    def give_up(self, band: Wristband, bar: LogWriter) -> None:
        """Abort a tap whose record may still have reached the wristband."""
        aborted = band.propose(bar.device, Operation.SALE, min(band.balance, 200))
        bar.abort(aborted.tap_id, aborted.written)
        if self.rng.random() < 0.8:
            band.sealed = aborted.written

    def take_back(self, band: Wristband, bar: LogWriter) -> None:
        tap = band.sell(bar, min(band.balance, 300))
        self.rng.choice([bar, bar, *self.bars]).abort(tap.tap_id, tap.written)

    def misplace(self, band: Wristband, bar: LogWriter) -> None:
        """Write a tap and an abort to a reader's control log, where they are invalid."""
        tap = band.sell(bar, min(band.balance, 200))
        self.control.abort(tap.tap_id, tap.written)
        band.sell(self.control, min(band.balance, 100))

    def fork(self, band: Wristband, bar: LogWriter) -> None:
        self.rivals.append(bar.fork(self.rng.randint(1, len(bar.entries))))
        band.clone().sell(self.rivals[-1], min(band.balance, 50))

    def prove(self, band: Wristband, bar: LogWriter) -> None:
        """Publish a fork proof whose second entry is in no delivered log."""
        rival = bar.fork(self.rng.randint(1, len(bar.entries)))
        rival.append(999, b"")
        if rival.head_seq < len(bar.entries):
            proof = prove_fork(bar.entries[0], bar.entries[rival.head_seq], rival.entries[-1], self.venue.root)
            assert proof is not None
            self.control.append(Kind.FORK_PROOF, proof.body)

    def void(self, band: Wristband, bar: LogWriter) -> None:
        band.void(bar, band.sell(bar, min(band.balance, 400)))

    def reissue(self, band: Wristband, bar: LogWriter) -> None:
        new = Wristband(self.venue, 100 + len(self.bands))
        new.reissue(self.rng.choice(self.tills), band, band.balance)
        self.bands.append(new)

    def bear(self, band: Wristband, bar: LogWriter) -> None:
        """Reimburse both branches of a double spend, at different tills."""
        copy = band.clone()
        consumed = record_hash(band.sealed)[:16]
        least = min(band.balance, 200)
        taps = [band.sell(bar, least), copy.sell(self.rng.choice(self.bars), least // 2)]
        for till, tap in zip(self.tills, taps, strict=True):
            till.append(Kind.BORNE, ReimbursementBody(band.card, consumed, tap.tap_id, 250).encode())

    def lose(self, band: Wristband, bar: LogWriter) -> None:
        """Lose a till's log with an unreplicated top-up."""
        dead = LogWriter(self.tills[1].device, number=1 + len(self.lost))
        band.top_up(dead, 300)
        self.lost.add(dead.log_id)

    @property
    def logs(self) -> list[LogWriter]:
        return [self.config, *self.tills, *self.bars, *self.rivals, self.control]
