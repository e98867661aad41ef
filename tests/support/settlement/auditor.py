"""Runs the independent audit program, and compares its results with the ledger and the views."""

import importlib.util
import random
import ssl
import sys
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, parse_genesis
from mesh.core.entry import Entry, decode_entry, find_bad_signatures
from mesh.core.fork import check_fork_proof
from mesh.core.kinds import Kind, Lane, Operation
from mesh.core.revocation import parse_revocation
from mesh.office.tickets.books import TicketBooks
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.account import Basis
from tests.support.factory import LogWriter
from tests.support.paths import TREE

PROGRAM: Final = TREE / "tools/audit/accounts/run.py"
MAC_KEY: Final = bytes(16)
SALES: Final = {Operation.SALE, Operation.VOID, Operation.REFUND, Operation.DEPOSIT_RETURN}


def load(path: Path) -> ModuleType:
    spec = importlib.util.spec_from_file_location("independent_audit", path)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[spec.name] = module
    spec.loader.exec_module(module)
    return module


AUDITOR: Final = load(PROGRAM)


@dataclass(frozen=True)
class Night:
    """A venue's root certificate and all its logs."""

    root: VenueRoot
    logs: Sequence[LogWriter]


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


def build_views(arrived: Deliveries) -> DeviceViews:
    views, contested = DeviceViews(arrived.root), arrived.contested()
    for run in sorted(arrived.runs, key=lambda run: run.first_seq > 0):
        genesis = arrived.genesis_of[run.log_id]
        views.fold(run, genesis, contested.get(run.log_id))
    for entry in arrived.control_entries(Kind.REVOCATION):
        views.cards.revoke(parse_revocation(entry.body, arrived.root))
    return views


def audit(arrived: Deliveries, rng: random.Random, rules: int) -> Any:
    entries = [entry for run in arrived.runs for entry in run.entries]
    return AUDITOR.audit(ssl.DER_cert_to_PEM_cert(arrived.root.der).encode(), rng.sample(entries, len(entries)), rules)


def audit_holdings(holdings: Holdings) -> Any:
    """Audit every entry that a device has stored."""
    ranges = ((log_id, 0, holdings.held_seq(log_id)) for log_id in holdings.geneses)
    entries = [entry for stored in ranges for batch in holdings.batches(*stored) for entry in batch.entries]
    return AUDITOR.audit(ssl.DER_cert_to_PEM_cert(holdings.views.root.der).encode(), entries)


def assert_matches_ledger(books: Any, report: dict[str, Any]) -> None:
    assert {name: books.accounts[name] for name in report["accounts"]} == report["accounts"]
    assert {name for name, amount in books.accounts.items() if amount} <= report["accounts"].keys()
    assert sum(books.accounts.values()) == 0
    cash = Counter[str]()
    for (account, device, _), amount in books.by_device.items():
        cash[str(device.serial)] += amount if account == "top_up_cash" else 0
    for device, register in books.registers.items():
        cash[str(device.serial)] -= register.report()["accounts"]["tickets"]
    taken = {one["serial"]: one["box_minor"] - one["sales_minor"] + one["card_top_ups_minor"] for one in report["cash"]}
    assert cash == Counter(taken)
    sold = Counter[str]()
    for (account, device, _), amount in books.by_device.items():
        sold[str(device.serial)] -= amount if account == "venue_sales" else 0
    sold.update({str(device.serial): one.report()["accounts"]["vouchers"] for device, one in books.registers.items()})
    assert sold == Counter({str(device.serial): sales.report()["owed"] for device, sales in books.registers.items()})
    owed = Counter({one["serial"]: one["owed_minor"] for one in report["sold"]})
    unnamed_minor = 0  # The ledger cannot name a device whose certificate it lacks.
    for one in chain.from_iterable(books.adjustments.values()):
        if str(one.serial) in owed:
            sold[str(one.serial)] += one.sales
        else:
            unnamed_minor += one.sales
    assert sold == owed
    assert unnamed_minor == sum(one["sales_minor"] for one in report["manager_adjustments"] if one["serial"] is None)
    listed = {(bytes.fromhex(one["card"]), bytes.fromhex(one["consumed"])): one["taps"] for one in report["conflicts"]}
    assert {fork: {(tap.entry.log.hex(), tap.entry.seq) for tap in taps} for fork, taps in books.forks.items()} == {
        fork: {(tap["log"], tap["seq"]) for tap in taps}
        for fork, taps in listed.items()
        if fork in books.forks or fork not in books.claimed
    }


def assert_matches_views(books: Any, views: DeviceViews) -> None:
    wristbands = {*views.cards.cards(), *books.balances}  # A top-up credit can arrive before any tap.
    assert books.balances == Counter({card: views.cards.account(card).balance_minor for card in wristbands})
    assert {one.id: one.state for one in books.payouts} == {one.id: one.state for one in views.cards.payouts.all()}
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


def assert_matches_ticket_books(books: Any, office: TicketBooks) -> None:
    totals = AUDITOR.ticket_audit.sum_totals(books.tickets, books.untied_credit)
    for key in ("imported", "loaded", "withdrawn", "never_loaded", "unlisted"):
        assert totals[key] == getattr(office, f"{key}_minor"), key
    assert totals["duplicates"] == office.duplicate_minor
    assert totals["duplicates"] - totals["charged"] == sum(one.duplicate.open_minor for one in office.double_loads)
    if office.tickets:
        assert {till.name for till in books.up_to_date_tills} == {*office.loading_tills} - {*office.outdated_tills}
