"""A few devices that write telemetry, and one observer that has all their logs."""

import random
from types import SimpleNamespace

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.clocks import ClockOffset, encode_clocks
from mesh.payments.entries.heartbeat import ContactType, Heartbeat, PastContact, PeerLink
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.presence import presence_section
from mesh.payments.views.night.presence_problems import presence_problems
from mesh.payments.views.night.wording import Wording
from tests.support.factory import NOON_MS, LogWriter, Venue

VENUE = Venue()
SERVICE = VENUE.device("ledger", Role.SETTLEMENT)
GATE = VENUE.device("gate", Role.GATEWAY)
SPARE_GATE = VENUE.device("spare gate", Role.GATEWAY)
A, B, C = (VENUE.device(f"bar {letter}", Role.READER) for letter in "ABC")
PHONE = bytes.fromhex("3f9a000000000000")
EUR = Currency("EUR", 2)
HOUR_S = 3600
TO_1970_S = -NOON_MS // 1000 + 1000


def at(seconds):
    return NOON_MS + 1000 * seconds


def serial(device):
    return device.certificate.serial


def party(device):
    return key_id(device.certificate.log_key)


def lost(device, age_s=3):
    return PastContact(ContactType.LOST, key_id(device.certificate.log_key), age_s)


def status(device, *peers, **fields):
    backlog = {"entries": 2}
    linked = [{"serial": str(serial(peer)), "zone": "x", "they_lack": backlog, "we_lack": backlog} for peer in peers]
    return {"serial": str(serial(device)), "zone": "gate", "peers": linked, **fields}


class Site:
    """Logs, and the `Holdings` of an observer that has them all. `clocks` has the error of each clock in seconds."""

    def __init__(self, observer=GATE, clocks=(), courier_zones=()):
        self.certificate, self.clocks, self.logs = observer.certificate, dict(clocks), {}
        self.settled = {}
        self.enrolled = [observer]
        self.config = VenueConfig(
            "Site", EUR, ("north",), 5000, b"", b"", b"", rules=RULES_LATEST, courier_zones=courier_zones
        )

    def write(self, device, seconds, kind, body, lane=Lane.TELEMETRY):
        time_ms, name = at(seconds + self.clocks.get(device.certificate.name, 0)), device.certificate.name
        if (name, lane) not in self.logs:
            known = [log for log in self.logs.values() if log.device is device]
            self.logs[name, lane] = LogWriter(device, lane, number=len(self.logs), known=known, time_ms=time_ms)
        log = self.logs[name, lane]
        log.time_ms = time_ms
        log.append(kind, body)
        return log

    def beat(self, device, seconds, *peers, next_s=600, knows_skew=True, zone="north", reads=None, **fields):
        """`reads` has the error of each clock that the device has read, by its party."""
        if reads:
            own_s = self.clocks.get(device.certificate.name, 0)
            offsets = [ClockOffset(other, error_s - own_s, 0) for other, error_s in reads.items()]
            self.write(device, seconds, Kind.CLOCKS, encode_clocks(offsets))
        links = tuple(PeerLink(key_id(peer.certificate.log_key), 7) for peer in peers)
        skew_s = self.clocks.get(device.certificate.name, 0) if knows_skew else 0
        self.write(device, seconds, Kind.HEARTBEAT, Heartbeat(next_s, zone, skew_s, links=links, **fields).encode())

    def restart(self, device):
        for key in [key for key, log in self.logs.items() if log.device is device]:
            self.logs[key, len(self.logs)] = self.logs.pop(key)

    def settled_seq(self, log_id):
        return self.settled.get(log_id, -1)

    def load(self):
        """Fold every entry twice, in random order."""
        self.views, logs = DeviceViews(VENUE.root), self.logs.values()
        self.views.venue = SimpleNamespace(document=lambda: self.config)
        for device in self.enrolled:
            self.views.devices.add(device.certificate)
        self.geneses = {log.log_id: parse_genesis(log.entries[0], VENUE.root) for log in logs}
        self.last_ms = {log.log_id: decode_entry(log.entries[-1]).time_ms for log in logs}
        entries = 2 * [(log.log_id, entry) for log in logs for entry in log.entries[1:]]
        random.Random(1).shuffle(entries)
        for log_id, entry in (*((log.log_id, log.entries[0]) for log in logs), *entries):
            self.views.fold(validate_batch(log_id, [entry]), self.geneses[log_id], None)
        return self

    def now_ms(self, seconds):
        return at(seconds + self.clocks.get(self.certificate.name, 0))

    def section(self, seconds, live=None):
        return presence_section(self.load(), self.now_ms(seconds), live)

    def active(self, seconds, live=None):
        devices = self.section(seconds, live).devices
        return {device.name for device in self.views.devices.all() if devices[device.serial].is_active}

    def problems(self, seconds, live, *, is_complete=False):
        section, wording = self.section(seconds, live), Wording(EUR, self.now_ms(seconds))
        problems = presence_problems(self, section, live, wording, is_complete=is_complete)
        return {(problem.code, problem.subject, problem.severity) for problem in problems}
