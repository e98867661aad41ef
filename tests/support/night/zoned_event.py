"""The second night of an event with a zone on each kind of route.

Zone        Route        Register    Night 1  Night 2  Not yet settled
Beach       cut off      Beach bar      6.50     4.35
Beach       cut off      Beach hut               6.50
Campsite    courier      Camp bar       6.50    10.85             4.35
Forest      mobile data  Forest bar     6.50     8.50             8.50
Main stage  network      Main bar       6.50    13.00             6.50
Main stage  network      Till       tops up 200.00 in night 1, and 50.00 in night 2
"""

from contextlib import contextmanager

import pytest

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.heartbeat import RELAY_MARKER, Heartbeat, UplinkState
from mesh.payments.entries.release import encode_release_report
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.store import REPLICA_FILE
from tests.support.devices.office import add_to_registry
from tests.support.devices.replicas import store_logs
from tests.support.devices.telemetry import status
from tests.support.factory import NOON_MS
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.settlement.trader_event import BEER, CASH, CUP, FRIES, Stall, TraderEvent

MINUTE_MS = 60_000
NOW_MS = NOON_MS + 32 * 60 * MINUTE_MS
ZONES = {
    "Beach bar": "Beach",
    "Beach hut": "Beach",
    "Camp bar": "Campsite",
    "Forest bar": "Forest",
    "Main bar": "Main stage",
    "Till": "Main stage",
}


class ZonedEvent(TraderEvent):
    def __init__(self, directory):
        super().__init__(directory, bars="", zones=tuple(dict.fromkeys(ZONES.values())))
        edit = ConfigEdit(courier_zones=(("Campsite", 20),), device_zones=tuple(ZONES.items()))
        self.office.append(Kind.VENUE_CHANGE, make_change([self.initial_change], self.office.log_id, edit))
        self.bars = [Stall(self, name, self.venue.device(name, Role.READER)) for name in ZONES if name != "Till"]
        self.heartbeats = {}
        self.beach, self.hut, self.camp, self.forest, self.main = self.bars
        add_to_registry(self.home, *(register.device for register in (self.till, *self.bars)))

        for bar in (self.beach, self.camp, self.forest, self.main):
            bar.order(self.guest, BEER)
        for register in (self.till, *self.bars):
            register.close()
        self.clock_ms = NOW_MS - 8 * 60 * MINUTE_MS
        self.play_second_night()
        self._send_heartbeats()

    def play_second_night(self):
        for register in (self.till, *self.bars):
            register.open()
        self.guest.top_up(self.at(self.till, 200).log, 50_00)
        self.at(self.main, 190).order(self.guest, BEER)
        self.at(self.camp, 130).order(self.guest, BEER)
        self.at(self.hut, 70).order(CASH, BEER)
        self.at(self.beach, 40).order(self.guest, FRIES)
        self.settle()
        self.at(self.camp, 8).order(self.guest, FRIES)
        self.at(self.forest, 2).order(self.guest, BEER, CUP)
        self.at(self.main, 1).order(CASH, BEER)

    def settle(self):
        self.logs.append(acknowledgements(self.venue, *((log, log.head_seq, 0) for log in self.logs)))
        self.gate = self.logs[-1].device
        self.peers = [self.gate, self.main.device, self.till.device]

    def _send_heartbeats(self):
        online = UplinkState(None, 0)
        self.report_in(self.beach.device, 37)
        self.report_in(self.hut.device, 38)
        self.report_in(self.camp.device, 6)
        self.report_in(self.forest.device, 0, uplink=online, contacts=(RELAY_MARKER,))
        for device in (self.main.device, self.till.device):
            self.report_in(device, 0)
        self.report_in(self.gate, 0, uplink=online)

    def at(self, register, minutes_ago):
        register.log.time_ms = NOW_MS - minutes_ago * MINUTE_MS - 5000
        return register

    def report_in(self, device, minutes_ago, next_s=10, **facts):
        log = self.open(device, Lane.TELEMETRY, [log for log in self.logs if log.device is device])
        log.append(Kind.RELEASE, encode_release_report({}))
        log.time_ms = NOW_MS - minutes_ago * MINUTE_MS - 2000
        self.heartbeats[device.certificate.name] = log
        zone = ZONES.get(device.certificate.name, "Main stage")
        log.append(Kind.HEARTBEAT, Heartbeat(next_s, zone, **facts).encode())

    @contextmanager
    def open_office(self, **options):
        """Yield the browser of an office whose clock stands at `NOW_MS`, and which is linked to `peers`."""
        manager = self.home / "manager"
        for path in manager.glob(f"{REPLICA_FILE}*"):
            path.unlink()
        store_logs(manager, *self.logs)
        live = status(self.gate, *self.peers, serial=str(read_device_certificates(manager)[1].serial))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("mesh.payments.service.night.unix_ms", lambda: NOW_MS)
            patch.setattr("mesh.payments.service.night.live_status", lambda directory: live)
            with running_office(self.home, **options) as browser:
                yield browser
