"""Start a new checkpoint format: `python -m tests.ondisk.checkpoint_format`.

`checkpoint_corpus/` has histories of signed logs, and `checkpoint_formats/NUMBER.json` has digests of what each format
derives from them. Both are committed, and existing files never change. This program only adds the next number.
"""

import gzip
import hashlib
import json
import re
from collections import defaultdict
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import cbor2

from gateway.settlement.checkpoint import VIEWS_FILE, refresh_checkpoint
from mesh.core import checkpoint_format
from mesh.core.certificate import parse_venue_root
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.entry import LOG_ID_BYTES, entry_id
from mesh.core.kinds import Kind
from mesh.core.tables import Tables
from mesh.device.coverage import Coverage
from mesh.payments.views.device_views import DeviceViews
from mesh.replication import events
from mesh.replication.node import Node
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.checkpoint_file import CheckpointFile
from tests.support.processes.event import unpack_event

CORPUS = Path(__file__).parent / "checkpoint_corpus"
FORMATS = Path(__file__).parent / "checkpoint_formats"
LEDGER_TABLE = "folded ledger heads"


@dataclass(frozen=True)
class History:
    """A venue's certificate, and chains of entries from a genesis to a head. The first is the observing device's."""

    root: bytes
    chains: list[list[bytes]]


def read_corpus():
    files = sorted(CORPUS.glob("*.cbor.gz"))
    return [History(*history) for file in files for history in cbor2.loads(gzip.decompress(file.read_bytes()))]


class SavedRows:
    """A checkpoint in memory. It has a dictionary for every table that was opened."""

    def __init__(self):
        self.tables = defaultdict(dict)

    def keys(self, table):
        return self.tables[table]

    def read(self, table, key):
        return self.tables[table][key]

    def scan(self, table):
        return iter(self.tables[table].items())


class Observer:
    """A device without I/O or background tasks, so that its tables depend only on what it is given."""

    def __init__(self, history):
        self.root, self.saved = parse_venue_root(history.root), SavedRows()
        self.geneses = {_log_id(chain): parse_genesis(chain[0], self.root) for chain in history.chains}
        certificate = self.geneses[_log_id(history.chains[0])].certificate
        own_logs = {log_id for log_id, one in self.geneses.items() if one.certificate.serial == certificate.serial}
        self.views = DeviceViews(self.root, own_logs=own_logs, tables=Tables(self.saved))
        self.node, self.coverage = Node(certificate, self.root, ""), Coverage(self.views)

    def receive(self, log_id, entries):
        for effect in self.node.handle(events.BatchImported(self.geneses[log_id], validate_batch(log_id, entries)), 0):
            match effect:
                case events.Accepted(run=batch, genesis=genesis):
                    self.views.fold(batch, genesis, self.node.untrusted_from.get(batch.log_id))
                    self.coverage.add(batch, genesis)
                case events.LogUntrusted(untrusted, from_seq):
                    self.views.contest(untrusted, self.geneses[untrusted], from_seq)
                case events.Revoked(statement):
                    self.views.revoke(statement)

    def save(self):
        self.coverage.update(self.node.frontier)
        for table, key, value in self.views.tables.begin_save():
            if value is None:
                self.saved.tables[table].pop(key, None)
            else:
                self.saved.tables[table][key] = value
        self.views.tables.end_save(self.saved)

    def evaluate(self):
        """Do the work that a device defers, and return its verdicts on wristbands."""
        while self.views.receipts.verify_next():
            pass
        cards = self.views.cards
        balances = [(card, cards.account(card).balance_minor) for card in sorted(cards.cards())]
        return balances, sorted((one.card, one.at_risk_minor) for one in cards.all_conflicts())


def _log_id(chain):
    return entry_id(chain[0])[:LOG_ID_BYTES]


def _arrival_orders(history):
    """Yield lists of (log id, entries): whole chains in order, and then single entries with the chains reversed."""
    yield [(_log_id(chain), chain) for chain in history.chains]
    backwards = [(_log_id(chain), [chain[0], *chain[:0:-1]]) for chain in reversed(history.chains)]
    yield [(log_id, [entry]) for log_id, chain in backwards for entry in chain]


def _fold_ledger():
    """Return the rows of the settlement service's checkpoint of a released event."""
    with TemporaryDirectory() as scratch, unpack_event("73e99c44-disputed", Path(scratch)):
        directory = Path(scratch, "settlement")
        root = read_device_certificates(directory)[0]
        refresh_checkpoint(directory, root)
        with closing(CheckpointFile(directory / VIEWS_FILE, read_only=True)) as file:
            assert file.open()
            names = SavedRows()
            Coverage(DeviceViews(root, tables=Tables(names)))
            return {table: sorted(file.scan(table)) for table in sorted([*names.tables, LEDGER_TABLE])}


def derive():
    """Return all that a checkpoint's format determines, by name. A table has its rows at several moments."""
    derived = defaultdict(list)
    for history in read_corpus():
        for arrivals in _arrival_orders(history):
            observer = Observer(history)
            for count, arrival in enumerate(arrivals, 1):
                observer.receive(*arrival)
                if count == len(arrivals) // 2:
                    _note_rows(observer, derived)
            _note_rows(observer, derived)
            derived["balances and conflicts"].append(observer.evaluate())
            _note_rows(observer, derived)
    derived["known kinds"] = sorted(map(int, Kind))
    derived["retained kinds"] = sorted(map(int, observer.coverage.retained_kinds))
    derived["settlement service"] = _fold_ledger()
    return derived


def _note_rows(observer, derived):
    observer.save()
    for table, rows in observer.saved.tables.items():
        derived[f"table '{table}'"] += sorted(rows.items())


def _digest(data):
    return hashlib.sha256(cbor2.dumps(data)).hexdigest()[:12]


def digest_parts(derived):
    return {name: _digest(derived[name]) for name in sorted(derived)}


def read_newest_format():
    """Return the highest recorded number, and its digests."""
    number = max(int(file.stem) for file in FORMATS.glob("*.json"))
    return number, json.loads((FORMATS / f"{number}.json").read_bytes())


def name_format(number, digests):
    return f"{number}-{_digest(sorted(digests.items()))}"


def main():
    (number, recorded), digests = read_newest_format(), digest_parts(derive())
    if digests != recorded:
        number += 1
        (FORMATS / f"{number}.json").write_text(json.dumps(digests, indent=2) + "\n", encoding="utf-8")
    source, name = Path(checkpoint_format.__file__), name_format(number, digests)
    source.write_text(re.sub(r'Final = ".*"', f'Final = "{name}"', source.read_text("utf-8")), "utf-8")
    print(f"The checkpoint format is {name} ({'unchanged' if digests == recorded else 'new'}).")  # noqa: T201


if __name__ == "__main__":
    main()
