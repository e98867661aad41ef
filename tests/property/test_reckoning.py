"""An independent audit agrees with the readers and the ledger to the cent.

The oracle, `experiments/016_reckoning/run.py`, was written from docs/spec/ and imports no production code.
"""

from __future__ import annotations

import importlib.util
import random
import ssl
import sys
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType
from typing import Any, Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.settlement.report import ledger_report
from gateway.settlement.service import check_signatures, find_bad_signatures
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, encode_batch, parse_genesis, validate_batch
from mesh.core.entry import BadSignature, Entry, decode_entry
from mesh.core.fork import check_fork_proof
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.core.revocation import parse_revocation
from mesh.entries.rules import RULES_DECISIONS, RULES_INITIAL, RULES_LATEST
from mesh.entries.wristband_record import key_id
from mesh.views.config.automerge_document import ConfigFields, make_initial_change
from mesh.views.device_views import DeviceViews
from mesh.views.wristbands.account import Basis
from mesh.views.wristbands.reissues import record_after_reissue
from tests.factory import LogWriter, Venue, Wristband
from tests.property.card_evenings import VENUE, evenings
from tests.property.test_books import Evening
from tests.property.test_revocation import CONTROL, revocations

PROGRAM: Final = Path(__file__).resolve().parents[2] / "experiments/016_reckoning/run.py"
MAC_KEY: Final = bytes(16)
SALES: Final = {Operation.SALE, Operation.VOID, Operation.REFUND}
RULES: Final = st.sampled_from([RULES_LATEST, RULES_DECISIONS, RULES_INITIAL])
GOES_ON: Final = (
    "sell sell copy top_up give_up take_back fork prove void reissue bear bear lose "
    "refund pay_out correct follow void_twice sign_twice restart restart forge revoke"
).split()


def load(path: Path) -> ModuleType:
    spec = importlib.util.spec_from_file_location("reckoning", path)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[spec.name] = module
    spec.loader.exec_module(module)
    return module


AUDITOR: Final = load(PROGRAM)


# -- Generated histories --------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Night:
    """A venue's root certificate and all its logs."""

    root: VenueRoot
    logs: Sequence[LogWriter]


class ExtendedEvening(Evening):
    """The ledger test's history, extended with small chips, cash, corrections, restarts and revocations."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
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
        cut = [(bar, self.rng.randint(0, bar.head_seq))] if self.rng.random() < 0.8 else []
        number = self.rng.randint(1, 3)
        self.control.append(Kind.REVOCATION, self.venue.revocation(bar.device, *cut, number=number))


@st.composite
def nights(draw: st.DrawFn) -> Night:
    """Generate mostly realistic histories, and some in which devices sign arbitrary taps."""
    if draw(st.integers(0, 3)):
        busy = ExtendedEvening(draw(st.integers(0, 2**32)))
        return Night(busy.venue.root, [document(busy.venue, draw(RULES)), *busy.logs])
    evening = draw(evenings())
    office = LogWriter(CONTROL, Lane.CONTROL)
    for word in draw(revocations(evening)):
        office.append(Kind.REVOCATION, word.body)
    return Night(VENUE.root, [document(VENUE, draw(RULES)), office, *evening.logs])


def document(venue: Venue, rules: int) -> LogWriter:
    """Return a manager's log whose venue configuration selects this version of the money rules."""
    log = LogWriter(venue.device("manager of rules", Role.MANAGER), Lane.CONTROL)
    fields = ConfigFields("Riverside", "EUR", 2, ("north",), 5000, b"2031", bytes(16), rules=rules)
    log.append(Kind.VENUE_CHANGE, make_initial_change(log.log_id, fields))
    return log


def cut(logs: Sequence[LogWriter], rng: random.Random) -> list[EntryBatch]:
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


# -- Results of the production code ---------------------------------------------------------------------------------


class Deliveries:
    """Delivered batches in any order, including each log's genesis."""

    def __init__(self, root: VenueRoot, runs: Sequence[EntryBatch]) -> None:
        self.root, self.runs = root, runs
        self.genesis_of = {run.log_id: parse_genesis(run.entries[0], root) for run in runs if not run.first_seq}
        self.forged: list[tuple[bytes, int]] = []
        for run in runs:
            log_key = self.genesis_of[run.log_id].certificate.log_key
            self.forged += [(run.log_id, seq) for seq in find_bad_signatures(run.first_seq, run.entries, log_key)]

    def contested(self) -> dict[bytes, int]:
        """Return the first untrusted seq of each forked or badly signed log, as a node would report it."""
        proven = []
        for entry in self.control_entries(Kind.FORK_PROOF):
            proof = check_fork_proof(entry.body, self.root)
            proven += [(proof.log_id, proof.seq)] if proof.log_id in self.genesis_of else []
        seen = {(run.log_id, seq, entry) for run in self.runs for seq, entry in enumerate(run.entries, run.first_seq)}
        forked = [place for place, times in Counter((log_id, seq) for log_id, seq, _ in seen).items() if times > 1]
        return dict(sorted([*self.forged, *forked, *proven], reverse=True))

    def control_entries(self, kind: Kind) -> list[Entry]:
        """Return the entries of this kind in control logs."""
        control = [run for run in self.runs if self.genesis_of[run.log_id].lane is Lane.CONTROL]
        return [entry for run in control for entry in map(decode_entry, run.entries) if entry.kind == kind]


def build_ledger_report(ledgers, arrived):
    offered = [OfferedBatch(run.log_id, len(run.entries), encode_batch(run.entries)) for run in arrived.runs]
    with ledgers.new(arrived.root) as ledger:
        for _ in offered:
            # Retry batches that arrived before their predecessors.
            if all(outcome.code is not BatchStatus.NEED for outcome in ledger.accept(offered)):
                break
        while arrived.forged and (work := ledger.next_unverified_logs(7)):
            ledger.mark_all_verified(check_signatures(work))
        return ledger_report(ledger)


def build_views(arrived: Deliveries) -> DeviceViews:
    views, contested = DeviceViews(arrived.root), arrived.contested()
    for run in sorted(arrived.runs, key=lambda run: run.first_seq > 0):
        genesis = arrived.genesis_of[run.log_id]
        views.fold(run, genesis, contested.get(run.log_id))
    for entry in arrived.control_entries(Kind.REVOCATION):
        views.cards.revoke(parse_revocation(entry.body, arrived.root))
    return views


# -- Comparison -----------------------------------------------------------------------------------------------------


def audit(arrived: Deliveries, rng: random.Random, rules: int) -> Any:
    entries = [entry for run in arrived.runs for entry in run.entries]
    return AUDITOR.audit(ssl.DER_cert_to_PEM_cert(arrived.root.der).encode(), rng.sample(entries, len(entries)), rules)


def assert_matches_ledger(books: Any, report: dict[str, Any]) -> None:
    assert {name: books.accounts[name] for name in report["accounts"]} == report["accounts"]
    assert sum(books.accounts.values()) == 0
    cash = Counter[str]()
    for (account, device, _), amount in books.by_device.items():
        cash[str(device.serial)] += amount if account == "top_up_cash" else 0
    assert cash == Counter({till["serial"]: till["box_minor"] for till in report["cash"]})
    sold = Counter[str]()
    for (account, device, _), amount in books.by_device.items():
        sold[str(device.serial)] -= amount if account == "venue_sales" else 0
    assert sold == Counter({one["serial"]: one["owed_minor"] for one in report["sold"]})
    assert sold == Counter({str(device.serial): sales.report()["owed"] for device, sales in books.registers.items()})
    listed = {(bytes.fromhex(one["card"]), bytes.fromhex(one["consumed"])): one["taps"] for one in report["conflicts"]}
    assert {fork: {(tap.entry.log.hex(), tap.entry.seq) for tap in taps} for fork, taps in books.forks.items()} == {
        fork: {(tap["log"], tap["seq"]) for tap in taps}
        for fork, taps in listed.items()
        if fork in books.forks or fork not in books.claimed
    }


def assert_matches_views(books: Any, views: DeviceViews) -> None:
    wristbands = {*views.cards.cards(), *books.balances}  # A top-up credit can arrive before any tap.
    assert books.balances == Counter({card: views.cards.account(card).balance_minor for card in wristbands})
    sold, sales = Counter[bytes](), Counter[bytes]()
    for fact in views.cards.counted():
        sold[fact.author] += fact.delta_minor if fact.operation in SALES else 0
    for (account, device, holder), amount in books.by_device.items():
        sales[key_id(device.key)] += amount if (account, holder) == ("venue_sales", "card_liability") else 0
    assert sales == sold
    conflicts = ((card, one) for card in wristbands for one in views.cards.account(card).conflicts)
    forks = {(card, conflict.consumed): conflict.basis for card, conflict in conflicts}
    assert {fork for fork, basis in forks.items() if basis is Basis.TAPS} == books.forks.keys()
    assert forks.keys() - books.forks.keys() <= books.claimed
    assert {(one.card, one.consumed) for one in views.cards.all_conflicts()} == forks.keys()


@pytest.mark.proves("C5")
@settings(max_examples=settings().max_examples // 2)
@given(nights(), st.integers(0, 2**32))
def test_a_stranger_comes_to_the_books_of_the_settlement_service_and_of_every_device(ledgers, night, seed):
    rng = random.Random(seed)
    runs = cut(night.logs, rng)
    runs += rng.choices(runs, k=4)
    arrived = Deliveries(night.root, rng.sample(runs, len(runs)))
    views = build_views(arrived)
    books = audit(arrived, rng, views.money_rules())
    assert_matches_ledger(books, build_ledger_report(ledgers, arrived))
    assert_matches_views(books, views)


@settings(max_examples=settings().max_examples // 2)
@given(nights(), st.integers(0, 2**32))
def test_a_stranger_and_a_device_that_lack_the_same_entries_say_the_same(night: Night, seed: int) -> None:
    rng = random.Random(seed)
    arrived = Deliveries(night.root, [run for run in cut(night.logs, rng) if run.first_seq == 0 or rng.random() < 0.8])
    views = build_views(arrived)
    assert_matches_views(audit(arrived, rng, views.money_rules()), views)
