"""A small event in memory, whose bars sign what the readers' own closing code decides."""

from mesh.core.chain import KnownHead, parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.device.closing import StepWriter, archive_drafts, close_step, follow_step, open_step, reader_night
from mesh.payments.entries.end import EndBody
from mesh.payments.entries.night import PREFIX_BYTES, CloseBody, serial_suffix
from mesh.payments.entries.night_mark import NightMark, SignOffType
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.completeness import measure_nights
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.sign_off import draft_sign_off, sign_off_entries
from tests.support.factory import NOON_MS, LogWriter, Venue
from tests.support.rules import make_config


def head(log):
    return KnownHead(log.log_id, log.head_seq, log.head_id)


class Replica:
    """The views of some logs. `settled` is None if the ledger has everything."""

    def __init__(self, venue, logs, settled=None):
        self.views, self.held, self.settled = DeviceViews(venue.root), {}, settled
        for log in logs:
            self.views.fold(validate_batch(log.log_id, log.entries), parse_genesis(log.entries[0], venue.root), None)
            self.held[log.log_id] = log.head_seq

    def held_seq(self, log_id):
        return self.held.get(log_id, -1)

    def settled_seq(self, log_id):
        return (self.held if self.settled is None else self.settled).get(log_id, -1)

    def progress(self, *active):
        return measure_nights(self, find_nights(self.views), {bar.serial for bar in active})

    def nights(self, *active):
        """Return for each night the state of every bar that it still waits for."""
        return [
            {one.part.device.name: one.state.value for one in night.devices if not one.is_complete}
            for night in self.progress(*active)
        ]


class Event:
    """Its clock runs backwards, because no clock may decide anything."""

    def __init__(self, step_ms=-60_000, **settings):
        self.venue, self.logs, self.clock_ms, self.step_ms = Venue(), [], NOON_MS, step_ms
        self.office = self.open(self.venue.device("office", Role.MANAGER), Lane.CONTROL, [])
        self.office.append(Kind.DEVICE, self.venue.device("ledger", Role.SETTLEMENT).certificate.der)
        defaults = {"name": "Field", "zones": ("main",), "event": self.venue.root.venue_id[:4]}
        self.initial_change = make_initial_change(self.office.log_id, make_config(**defaults | settings))
        self.office.append(Kind.VENUE_CHANGE, self.initial_change)

    def open(self, device, lane, known, **options):
        self.clock_ms += self.step_ms
        self.logs.append(LogWriter(device, lane, number=len(self.logs), known=known, time_ms=self.clock_ms, **options))
        return self.logs[-1]

    def replica(self, *, without=(), settled=None):
        return Replica(self.venue, [log for log in self.logs if log not in without], settled)

    def nights(self, *active):
        return self.replica().nights(*active)

    def night_of(self, log, seq=1):
        nights = find_nights(self.replica().views)
        (number,) = (night.number for night in nights if seq in night.spans.get(log.log_id, ()))
        return number

    def sign_off(self, bar, sign_off_type, night=None, *, without=()):
        decision = draft_sign_off(self.replica(without=without).views, bar.device.certificate, sign_off_type, night)
        for kind, body in sign_off_entries(decision):
            self.office.append(kind, body)

    def write_off(self, bar, night=None, **options):
        self.sign_off(bar, SignOffType.WRITTEN_OFF if night else SignOffType.LOST, night, **options)

    def archive(self, night):
        for draft in archive_drafts(find_nights(self.replica().views)[night - 1].end_body()):
            self.office.append(draft.kind, draft.body)

    def mark(self, event, night):
        self.office.append(Kind.NIGHT_MARK, NightMark(event, night).encode())


class Bar:
    def __init__(self, event, name, role=Role.READER):
        self.event, self.device = event, event.venue.device(name, role)
        self.serial, self.logs, self.money, self.is_offline = self.device.certificate.serial, [], None, False
        self.sold_in = set()
        event.office.append(Kind.DEVICE, self.device.certificate.der)

    def views(self):
        return Replica(self.event.venue, self.logs if self.is_offline else self.event.logs).views

    @property
    def night(self):
        return reader_night(self.views(), self.device.certificate)

    def open_log(self, lane, **options):
        self.logs.append(self.event.open(self.device, lane, self.logs, night=self.night.number, **options))
        return self.logs[-1]

    def sell(self, kind=Kind.SALE):
        self.hear()
        self.money = self.money or self.open_log(Lane.MONEY)
        self.money.append(kind, b"")
        self.sold_in.add(self.money)
        return self.money

    def hear(self):
        self._take(follow_step)

    def open(self):
        self.hear()
        self._take(open_step)

    def close(self):
        self.hear()
        self._take(close_step)
        self.hear()

    def stop(self):
        self.open_log(Lane.CONTROL).append(Kind.END, EndBody(self.money and head(self.money), ()).encode())
        self.money = None

    def crash(self):
        self.money = None

    def _take(self, decide):
        views, certificate = self.views(), self.device.certificate
        if (step := decide(views, certificate)) is not None:
            earlier, control = [head(log) for log in self.logs if log is not self.money], self.open_log(Lane.CONTROL)
            for draft in StepWriter(views, certificate, step, ()).drafts(earlier, self.money and head(self.money)):
                control.append(draft.kind, draft.body)
            self.money = None


class ReleasedBar(Bar):
    """A reader of 0.2a. One of 0.1b does the same, but can only `stop`."""

    def open_log(self, lane):
        self.logs.append(self.event.open(self.device, lane, self.logs))
        return self.logs[-1]

    def hear(self):
        pass

    def close(self, *, is_final=True):
        view = self.views()
        newest = ((one.serial, view.closes.money_logs(one.serial)[-1:]) for one in view.devices.all())
        seen = b"".join(serial_suffix(serial) + logs[0][:PREFIX_BYTES] for serial, logs in newest if logs)
        heads = tuple(head(log) for log in self.logs if log in self.sold_in)
        self.open_log(Lane.CONTROL).append(Kind.CLOSE, CloseBody(is_final, heads, bool(self.money), seen).encode())
        self.money = None

    def upgrade(self):
        self.__class__, self.money = Bar, None
