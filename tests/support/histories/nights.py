"""Hypothesis strategies for the logs of a whole night, and for the order in which they are delivered."""

import random
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from hypothesis import strategies as st

from mesh.core.chain import EntryBatch, validate_batch
from mesh.core.entry import BadSignature, find_bad_signatures
from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.entries.rules import RULES_INITIAL, RULES_LATEST
from mesh.payments.views.wristbands.reissues import record_after_reissue
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.ledger import Evening
from tests.support.histories.revocations import CONTROL, revocations
from tests.support.histories.wristbands import VENUE, evenings
from tests.support.rules import config_log
from tests.support.settlement.auditor import MAC_KEY, Night

OLDER_RULES: Final = range(RULES_INITIAL, RULES_LATEST)
MOSTLY_LATEST_RULES: Final = [RULES_LATEST] * 2 * len(OLDER_RULES) + list(OLDER_RULES)
GOES_ON: Final = (
    "sell sell copy top_up give_up take_back fork prove void reissue bear bear lose "
    "refund return_cup return_cup pay_out correct follow void_twice sign_twice restart restart forge revoke"
).split()


class ExtendedEvening(Evening):
    """The ledger test's history, extended with small chips, cash, corrections, restarts and revocations."""

    def __init__(self, seed: int, rules: int = RULES_LATEST) -> None:
        super().__init__(seed, rules)
        self.bands.append(Wristband(self.venue, 50, MAC_KEY))
        self.bands[-1].issue(self.tills[0], 1000)
        for _ in range(self.rng.randint(8, 24)):
            getattr(self, self.rng.choice(GOES_ON))(self.rng.choice(self.bands), self.rng.choice(self.bars))
        if self.rng.random() < 0.5:
            self.revoke_as_usual(self.rng.choice(self.bars))

    def revoke_as_usual(self, bar: LogWriter) -> None:
        """Revoke a device with a cutoff that keeps all its entries valid."""
        logs = sorted((log for log in self.logs if log.device is bar.device), key=lambda log: log.log_id)
        places = {log.log_id: (log, log.head_seq) for log in logs}
        self.control.append(Kind.REVOCATION, self.venue.revocation(bar.device, *places.values(), number=9))

    def prove(self, band: Wristband, bar: LogWriter) -> None:
        with suppress(BadSignature):  # a forged entry proves no fork
            super().prove(band, bar)

    def refund(self, band: Wristband, bar: LogWriter) -> None:
        band.tap(self.rng.choice(self.tills), Operation.REFUND, 150)

    def return_cup(self, band: Wristband, bar: LogWriter) -> None:
        band.tap(bar, Operation.DEPOSIT_RETURN, 200)

    def pay_out(self, band: Wristband, bar: LogWriter) -> None:
        band.tap(self.rng.choice(self.tills), Operation.PAYOUT, min(band.balance, 400))

    def correct(self, band: Wristband, bar: LogWriter) -> None:
        band.reissue(self.rng.choice(self.tills), band, 50)

    def follow(self, band: Wristband, bar: LogWriter) -> None:
        """Reissue a wristband, then reissue it again for credit that arrived late."""
        new, till = Wristband(self.venue, 100 + len(self.bands)), self.rng.choice(self.tills)
        new.reissue(till, band, band.balance)
        band.sealed = record_after_reissue(band.sealed)
        new.reissue(till, band, 100)
        self.bands.append(new)

    def void_twice(self, band: Wristband, bar: LogWriter) -> None:
        sale = band.sell(bar, min(band.balance, 400))
        for _ in range(2):
            band.void(bar, sale, self.rng.choice([sale.amount_minor, sale.amount_minor // 2]))

    def sign_twice(self, band: Wristband, bar: LogWriter) -> None:
        bar.append(Kind.TAP, band.sell(bar, min(band.balance, 70)).encode())

    def restart(self, band: Wristband, bar: LogWriter) -> None:
        """Restart a reader, which aborts or voids its previous sale. The old log may fork at that sale."""
        tap = band.sell(bar, min(band.balance, 120))
        self.rivals.append(bar)
        if self.rng.random() < 0.4:
            self.rivals.append(bar.fork(bar.head_seq))
            self.rivals[-1].append(999, b"")
        new = LogWriter(bar.device, number=100 + len(self.rivals), known=[bar])
        self.bars[self.bars.index(bar)] = new
        if self.rng.random() < 0.5:
            new.abort(tap.tap_id, tap.written)
        else:
            band.void(new, tap)

    def forge(self, band: Wristband, bar: LogWriter) -> None:
        """Append a badly signed entry followed by a valid one."""
        bar.append_forged(999, b"")
        bar.append(999, b"")

    def revoke(self, band: Wristband, bar: LogWriter) -> None:
        """Revoke a device with a random cutoff in one log, or with none."""
        split_into_batches = [(bar, self.rng.randint(0, bar.head_seq))] if self.rng.random() < 0.8 else []
        number = self.rng.randint(1, 3)
        self.control.append(Kind.REVOCATION, self.venue.revocation(bar.device, *split_into_batches, number=number))


@st.composite
def nights(draw: st.DrawFn, versions: Sequence[int] = (RULES_LATEST,)) -> Night:
    """Generate mostly realistic histories, and some in which devices sign arbitrary taps.

    The first log has the venue configuration, with one of these rules `versions`.
    """
    rules = draw(st.sampled_from(versions))
    if draw(st.integers(0, 3)):
        busy = ExtendedEvening(draw(st.integers(0, 2**32)), rules)
        return Night(busy.venue.root, busy.logs)
    evening = draw(evenings())
    office = LogWriter(CONTROL, Lane.CONTROL)
    for word in draw(revocations(evening)):
        office.append(Kind.REVOCATION, word.body)
    return Night(VENUE.root, [config_log(VENUE, rules), office, *evening.logs])


def split_into_batches(logs: Sequence[LogWriter], rng: random.Random) -> list[EntryBatch]:
    """Split each log, or a random prefix of it, into batches that end with a valid signature."""
    runs = []
    for log in logs:
        length = len(log.entries) if rng.random() < 0.6 else rng.randint(1, len(log.entries))
        step = rng.randint(1, 4)
        piece: list[bytes] = []
        for seq, entry in enumerate(log.entries[:length], 1):
            piece.append(entry)
            if (len(piece) >= step or seq == length) and not find_bad_signatures(0, [entry], log.device.public_key):
                runs.append(validate_batch(log.log_id, piece))
                piece = []
    return runs
