"""Summarise a directory's stores independently of their format. The keys are fixed by `expected.json`."""

from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import asdict
from pathlib import Path
from typing import Final

from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.certificate import parse_device_certificate, parse_venue_root
from mesh.payments.running.device import Device
from mesh.replication.events import Revoked
from mesh.shell.identity.keys import Identity, create_key_file, read_certificate
from mesh.shell.storage.replica import Replica
from mesh.shell.storage.store import BatchStore, Durability
from reader.orders.intent import decode_open_intents
from reader.orders.saved_order import split_intent_rows
from reader.register.state import read_register_state

OWN: Final = "own.db"
REPLICA: Final = "replica.db"
LEDGER: Final = "settlement.db"
ROOT: Final = "root.pem"
DEVICE: Final = "device.pem"

type Json = Mapping[str, Json] | Sequence[Json] | str | int | bool | None


def describe(directory: Path) -> dict[str, Json]:
    """Open the stores as the programs do. Opening writes to them, so pass a copy of a fixture."""
    root = parse_venue_root(read_certificate(directory / ROOT, "the root"))
    certificate = parse_device_certificate(read_certificate(directory / DEVICE, "the device"), root)
    identity = Identity(directory, root, certificate, create_key_file(directory / "unused.key"))
    own = BatchStore(directory / OWN, Durability.POWER_CUT)
    own.check()
    own_reader = BatchStore(directory / OWN, Durability.POWER_CUT, read_only=True)
    writer = BatchStore(directory / REPLICA, Durability.PROCESS)
    writer.check()
    reader = BatchStore(directory / REPLICA, Durability.PROCESS, read_only=True)
    with closing(own), closing(own_reader), closing(Replica(writer, reader)) as replica:
        device = Device(identity, own, own_reader, replica, "")
        for effect in device.load(own, writer):
            if isinstance(effect, Revoked):
                device.cards.revoke(effect.statement)
        intents = decode_open_intents(split_intent_rows(own.intents())[0])
        return {
            "frontier": device.node.frontier.digest().hex(),
            "entries": device.entries_held,
            "own logs": sorted(log_id.hex() for log_id in device.own_logs),
            "contested": {log_id.hex(): seq for log_id, seq in device.node.untrusted_from.items()},
            "unverified": writer.unverified_entries(),
            "cards": {card.hex(): _card(device, card) for card in device.cards.cards()},
            "evidence": [digest.hex() for digest, _ in own.evidence()],
            "revoked": [[str(serial), _counted_to(device, serial)] for serial in device.trust.revocations.serials()],
            "statements": [digest.hex() for digest, _ in own.statements()],
            "intents": [
                [one.sequence, one.committed, one.intent.tap_id.hex(), one.intent.amount_minor] for one in intents
            ],
            "intent cashiers": [one.intent.supplement and one.intent.supplement.cashier for one in intents],
            "register": _register(own.intents()),
            "ledger": _ledger(directory),
        }


def _counted_to(device: Device, serial: int) -> dict[str, Json]:
    return {log_id.hex(): device.trust.log_trust(log_id).counted_to for log_id in device.trust.logs_of(serial)}


def _card(device: Device, card: bytes) -> dict[str, Json]:
    conflicts: list[Json] = [
        [conflict.consumed.hex(), conflict.at_risk_minor, *sorted(tap.tap_id.hex() for tap in conflict.taps)]
        for conflict in device.cards.conflicts(card)
    ]
    return {"balance_minor": device.cards.account(card).balance_minor, "conflicts": conflicts}


def _register(rows):
    state = asdict(read_register_state(rows))
    assert state.pop("wrong_pins") == (0, 0) and state.pop("pin_hashes") == {}
    return state


def _ledger(directory: Path) -> dict[str, Json]:
    root = parse_venue_root(read_certificate(directory / ROOT, "the root"))
    with closing(SqliteLedger(directory / LEDGER, root)) as ledger:
        totals = ledger.totals()
        heads = [(log.log_id, head) for log in ledger.heads() for head in log.heads]
        return {
            "epoch": ledger.epoch.hex(),
            "heads": [[log_id.hex(), head.seq, head.id.hex()] for log_id, head in heads],
            "accounts": {account.name: amount for account, amount in totals.accounts.items() if amount},
            "entries": totals.entries,
            "verified": totals.verified,
            "contested": [[log.log_id.hex(), log.from_seq] for log in ledger.reports.contested_logs(99)],
            "conflicts": [[conflict.card.hex(), conflict.at_risk_minor] for conflict in ledger.reports.conflicts(99)],
            "set aside": [[entry.log_id.hex(), entry.seq, entry.reason] for entry in ledger.reports.set_aside(99)],
        }
