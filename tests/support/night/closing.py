"""A small event whose logs can be put on a gateway or into a ledger, for tests of archives and provisional reports."""

import json
from contextlib import closing
from copy import replace

from click.testing import CliRunner

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement_api import OfferedBatch
from mesh.cli import main
from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.staff import Cashier, StaffList
from mesh.payments.formats.acknowledgement_batch import (
    AcknowledgedHead,
    AcknowledgementBatch,
    sign_acknowledgement_batch,
)
from mesh.payments.views.config.automerge_document import make_initial_change
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import make_config

ID_KEY, MAC_KEY, PIN_HASH = b"wristband id key", b"small chips' key", b"hash of Ada' PIN"


def tapmesh(*arguments, code=0):
    """Run a command in this process, and return everything that it printed."""
    result = CliRunner().invoke(main, list(map(str, arguments)), catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.output


class ClosingNight:
    """A till has put EUR 50.00 on a wristband, which has spent 15.00 at Bar F. Neither has closed."""

    def __init__(self, directory, bar_name="Bar F", rules=RULES_LATEST):
        self.directory, self.venue, self.logs = directory, Venue(), []
        self.gate, self.service = self.venue.device("Gate", Role.GATEWAY), self.venue.device("Ledger", Role.SETTLEMENT)
        self.office = self.open(self.venue.device("Office", Role.MANAGER), Lane.CONTROL)
        self.till = self.open(self.venue.device("Till", Role.TILL))
        self.bar = self.open(self.venue.device(bar_name, Role.READER))
        config = make_config("Field", zones=("main",), event=self.venue.root.venue_id[:4], card_id_key=ID_KEY)
        config = replace(config, card_mac_key=MAC_KEY, rules=rules)
        self.office.append(Kind.VENUE_CHANGE, make_initial_change(self.office.log_id, config))
        self.office.append(Kind.STAFF, StaffList(bytes(16), (Cashier(1, "Ada", PIN_HASH),)).encode())
        for device in (self.gate, self.service, self.till.device, self.bar.device):
            self.office.append(Kind.DEVICE, device.certificate.der)
        self.band = Wristband(self.venue, 1)
        self.band.issue(self.till, 5000)
        self.band.sell(self.bar, 1500)
        self.ledger = self.service.write_directory(directory / "ledger")
        self.root = self.ledger / "root.pem"

    def open(self, device, lane=Lane.MONEY):
        known = [log for log in self.logs if log.device is device]
        time_ms = max((log.time_ms for log in self.logs), default=LogWriter(device).time_ms)
        self.logs.append(LogWriter(device, lane, number=len(self.logs), known=known, time_ms=time_ms))
        return self.logs[-1]

    def close(self, *money_logs):
        for log in money_logs:
            body = CloseBody(True, (KnownHead(log.log_id, log.head_seq, log.head_id),), was_selling=True, seen=b"")
            self.open(log.device, Lane.CONTROL).append(Kind.CLOSE, body.encode())

    def upload(self, *, without=()):
        """Post the logs to the ledger, and return its directory."""
        with closing(SqliteLedger(self.ledger / DATABASE_FILE, self.venue.root)) as ledger:
            ledger.accept([OfferedBatch(*batch) for log in self.logs if log not in without for batch in log.runs()])
        return self.ledger

    def acknowledge(self, *, without=()):
        heads = sorted(AcknowledgedHead(log.log_id, log.head_seq, 0) for log in self.logs if log not in without)
        batch = AcknowledgementBatch(tuple(heads), b"epoch".ljust(16), self.service.certificate.der)
        self.open(self.gate, Lane.CONTROL).append(Kind.ACK_BATCH, sign_acknowledgement_batch(self.service.sign, batch))

    def replica(self, device=None, *, without=()):
        """Return a new directory of a device, by default the gateway, that holds the logs."""
        directory = (device or self.gate).write_directory(self.directory / f"copy-{len([*self.directory.iterdir()])}")
        store_logs(directory, *(log for log in self.logs if log not in without))
        return directory

    def verify(self, archive):
        return json.loads(tapmesh("night", "verify", archive, "--root", self.root, "--json"))
