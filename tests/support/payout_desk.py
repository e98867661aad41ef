"""The office of a `GuestEvent`, which runs `tapmesh payouts` in this process."""

import json

from click.testing import CliRunner

from gateway.settlement_api import OfferedBatch
from mesh.cli import main
from mesh.core.chain import encode_batch
from mesh.core.kinds import Kind
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.service.night import open_holdings
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.identity.restore_detection import AuthorityOrigin, detect_origin, record_location
from tests.support.devices.replicas import store_logs
from tests.support.guest_page import IBAN
from tests.support.processes.programs import unwrap

EXPORT = ("export", "--ledger=https://127.0.0.1:1", "--name=Fest", f"--iban={IBAN}")


class Desk:
    def __init__(self, event):
        self.event, self.venue, self.number = event, event.office, wristband_number(event.band.card)
        if detect_origin(key := self.venue / "authority/root.key") is AuthorityOrigin.UNKNOWN:
            record_location(key)  # As `venue init` does.

    def receive_logs(self):
        """Give the office the night's logs, closed and acknowledged, and the end of the event."""
        event = self.event
        event.manager.append(Kind.NIGHT_MARK, NightMark(NightEvent.EVENT_ENDED, 1).encode())
        event.close_night()
        store_logs(self.venue / "manager", *event.logs)

    def ledger_heads(self):
        with open_holdings(self.venue / "manager") as held:
            batches = [one for log_id in held.geneses for one in held.batches(log_id, 0, held.held_seq(log_id))]
        self.event.ledger.accept([OfferedBatch(one.log_id, len(one.ids), encode_batch(one.entries)) for one in batches])
        return {log.log_id: log.heads for log in self.event.ledger.manager_heads()}

    def run(self, *words, code=0):
        result = CliRunner().invoke(
            main, ["payouts", *map(str, words), f"--venue={self.venue}"], catch_exceptions=False
        )
        assert result.exit_code == code, result.output
        return result.stdout if "--json" in words else unwrap(result.output)

    def json(self, *words):
        return json.loads(self.run(*words, "--json"))

    def import_rows(self, *rows):
        path = self.venue.with_name("claims.csv")
        path.write_text("\n".join(["wristband,name,iban,attempt", *(f"{self.number},{row}" for row in rows)]), "utf-8")
        return self.run("import", path)

    def claims(self):
        """Return the claims by the end of their account."""
        return {claim["account"][-4:]: claim for claim in self.json("claims")["claims"]}

    def export(self, *words, code=0):
        return self.run(*EXPORT, "--out", self.venue.with_name("bank"), *words, code=code)
