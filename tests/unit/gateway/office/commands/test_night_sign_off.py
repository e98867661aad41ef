"""The office's decisions about nights, and the commands that reports print, which must run as printed."""

import re
import shlex
import shutil

import pytest
import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.office.devices import retire
from mesh.office.join_codes import open_office
from mesh.office.venue import build_bootstrap
from mesh.payments.entries.night_mark import NightEvent, NightMark, SignOffType
from mesh.payments.service.night import open_holdings, read_night
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.devices.office import write_office
from tests.support.devices.replicas import OFFLINE, device_with, office_with, store_logs
from tests.support.histories.clone_case import ClonedWristband
from tests.support.night.closing import ID_KEY, ClosingNight, tapmesh
from tests.support.night.event import Bar, Event, ReleasedBar
from tests.support.rules import make_config

PRINTED = re.compile(r"[Rr]un(?: at the office| on .+?)?: tapmesh (.*)$", re.MULTILINE)
SYNCING = {"write-off", "close-for", "end-event", "publish"}


@pytest.fixture(autouse=True)
def machine(tmp_path, monkeypatch):
    """A user with a home directory, in an empty directory, and no device within reach."""
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path / "elsewhere")


class Office:
    """The event directory of an `Event` without a ledger."""

    def __init__(self, directory):
        self.directory, self.event = directory, Event()
        event = self.event
        event.logs.clear()
        event.office = event.open(event.venue.device("deputy", Role.MANAGER), Lane.CONTROL, [])
        config = make_config("Field", zones=("main",), event=event.venue.root.venue_id[:4], card_id_key=ID_KEY)
        event.office.append(Kind.VENUE_CHANGE, make_initial_change(event.office.log_id, config))

    def bars(self, *names, released=()):
        bars = [(ReleasedBar if name in released else Bar)(self.event, name) for name in names]
        write_office(self.event.venue, self.directory, *(bar.device for bar in bars))
        self.receive()
        return bars

    def receive(self, *, without=()):
        for path in (self.directory / "manager").glob("replica.db*"):
            path.unlink()
        store_logs(self.directory / "manager", *(log for log in self.event.logs if log not in without))

    def run(self, *words, code=0):
        return " ".join(tapmesh("night", *words, "--venue", self.directory, *OFFLINE, code=code).split())

    def report(self, night=None):
        return read_night(self.directory / "manager", night, closing=True)

    def signed(self):
        with open_holdings(self.directory / "manager") as holdings:
            return [(one.body.type, one.body.night) for one in holdings.views.closes.sign_offs()]


@pytest.fixture
def office(tmp_path):
    return Office(tmp_path / "the office's event")


def printed_commands(text):
    return [shlex.split(command) for command in PRINTED.findall(text)]


def remedies(report):
    steps = [*(problem.remedy for problem in report.problems), *(device.action or "" for device in report.devices)]
    return printed_commands("\n".join(dict.fromkeys(steps)))


def run_as_printed(words, *, code=0):
    """Only the options that keep a sync on this machine are added."""
    is_syncing = SYNCING & set(words[:2]) or (words[0] == "cases" and "--dir" not in words)
    return tapmesh(*words, *(OFFLINE if is_syncing else ()), code=code)


@pytest.mark.full
def test_every_printed_remedy_runs_and_completes_its_night(office):
    names = ("Bar A", "Old", 'Jo\'s "Bar" $(x)', "--night", "Two  spaces", "Twin", "Gone")
    a, old, *unused = office.bars(*names, released={"Old"})
    twin = Bar(office.event, "twin")
    a.sell(), old.sell(), a.close(), a.open(), a.sell(), a.close()
    office.receive()
    trio.run(retire, office.directory, "Gone")
    tapmesh("venue", "starter", "--venue", office.directory, "--out", "bundle")

    ((*show, directory),) = (words for words in remedies(office.report()) if "--dir" in words)
    assert show == ["night", "--night", "1", "--dir"] and "NOT COMPLETE" in run_as_printed([*show, directory], code=6)
    commands = remedies(office.report(1))
    assert ["night", "close-for", "Old", "--night", "1"] in commands
    assert ["night", "write-off", twin.device.certificate.fingerprint, "--night", "1"] in commands
    assert ["night", "write-off", unused[-1].device.certificate.fingerprint] in commands
    for words in commands:
        run_as_printed(words, code=6 if "--dir" in words else 0)
    assert office.report(1).is_complete and not office.report().is_complete

    for words in remedies(office.report()):
        run_as_printed(words)
    assert office.report().is_complete


def test_case_remedy_runs_on_the_observer_and_at_the_office(tmp_path):
    scene = ClonedWristband()
    number, device = wristband_number(scene.band.card), device_with(scene, tmp_path / "a device")
    event = office_with(scene, tmp_path / "event")
    assert "no event here" in run_as_printed(["cases", "show", number], code=2)
    tapmesh("venue", "show", "--venue", event)
    commands = remedies(read_night(device))
    assert ["cases", "show", number, "--dir", str(device)] in commands
    assert number in run_as_printed(["cases", "show", number, "--dir", str(device)])
    for words in (["cases", "list"], ["cases", "show", number]):
        output = run_as_printed(words)
        assert number in output and "Fetching" in output and "may be out of date" in output


def test_commands_that_retire_and_revoke_print_run(office):
    office.bars("Bar A")
    publish, write_off, revoke = printed_commands(tapmesh("venue", "retire", "Bar A", "--venue", office.directory))
    assert office.report().devices[0].state == "retired"
    assert "no device was reached" in run_as_printed(publish, code=2)
    assert "permanently" in run_as_printed(write_off) and office.report().is_complete
    assert printed_commands(run_as_printed(revoke)) == [publish]


def test_write_off_takes_several_names_and_signs_again_only_when_more_has_arrived(office):
    a, _, _ = office.bars("Bar A", "Spare 1", "Spare 2")
    text = office.run("write-off", "Spare 1", "Spare 2", "Spare 1", "Bar A", "--night", "1")
    assert text.count("is written off for night 1") == 3 and "WARNING: no device was reached" in text
    assert "was already written off" in office.run("write-off", "Bar A", "--night", "1")
    assert office.report().is_complete and len(office.signed()) == 3
    a.sell()
    office.receive()
    assert not office.report().is_complete
    assert "Bar A is written off" in office.run("write-off", "Bar A", "--night", "1")
    assert office.report().is_complete


def test_tonight_is_the_first_night_that_waits_even_for_a_closed_bar(office):
    a, b = office.bars("Bar A", "Bar B")
    lost = b.sell()
    a.close(), b.close(), a.open(), a.sell()
    office.receive(without=[lost])
    assert "not synced to the office: 1." in office.run("close-for", "Bar B", "--night", "1")
    assert not office.report(1).is_complete
    text = office.run("write-off", "Bar A", "Bar B", "--tonight")
    assert "Bar A is written off for night 2" in text and "Bar B is written off for night 1" in text
    assert office.report(1).is_complete


def test_refusals_sign_nothing(office):
    office.bars("Bar A")
    for words, cause in (
        (("write-off", "Bar A", "--night", "2"), "night 2 has not begun"),
        (("close-for", "Bar A", "--night", "2"), "night 2 has not begun"),
        (("end-event", "--night", "2"), "night 2 has not begun"),
        (("close-for", "Bar A"), "--night"),
        (("write-off", "Bar A", "--night", "1", "--tonight"), "either"),
        (("write-off", "Bar A", "Bar Z"), "no device named 'Bar Z'"),
        (("write-off", "Bar A", "office"), "not a reader or till"),
    ):
        assert cause in office.run(*words, code=2)
    assert office.signed() == []


def test_event_ends_moves_its_end_and_resumes(office):
    a, b = office.bars("Bar A", "Bar B")
    a.sell(), a.close(), b.close(), a.open(), a.sell()
    office.receive()
    assert "nothing to undo" in office.run("end-event", "--undo")
    (end,) = (words for words in remedies(office.report()) if "end-event" in words)
    assert "ends with night 2" in office.run("end-event") and not office.report().is_complete
    text = run_as_printed(end)
    assert "ends with night 1" in text and "Bar A" in text
    assert (office.report().night, office.report().is_complete) == (1, True)
    assert "had already ended with night 1" in office.run("end-event")
    assert "not with night 2" in office.run("end-event", "--undo", "--night", "2", code=2)

    assert "To archive the corrections, use --night 2" in tapmesh("night", "close", office.directory)
    assert "Wrote corrections.zip" in (text := tapmesh("night", "close", office.directory)) and "WARNING" in text
    assert "has resumed" in office.run("end-event", "--undo") and office.report().night == 2
    assert "night 2 is archived" in office.run("end-event", "--night", "1", code=2)


def test_undo_withdraws_the_marks_of_two_offices(office):
    office.bars("Bar A")
    office.event.mark(NightEvent.EVENT_ENDED, 1), office.event.mark(NightEvent.EVENT_ENDED, 1)
    office.receive()
    office.run("end-event", "--undo")
    with open_holdings(office.directory / "manager") as holdings:
        assert holdings.views.closes.last_night() is None


def test_archive_warns_when_it_is_not_of_the_night_shown(office):
    (a,) = office.bars("Bar A")
    a.sell(), a.close(), a.open(), a.sell()
    office.receive()
    text = tapmesh("night", "close", office.directory)
    assert "archiving night 1, although 'tapmesh night' shows night 2" in text and "Wrote night-1.zip" in text
    text = tapmesh("night", "close", office.directory, code=2)
    assert "WARNING" not in text and "night 2" in run_as_printed(*printed_commands(text), code=6)


def test_settlement_service_archives_the_night_that_it_shows(tmp_path):
    event = ClosingNight(tmp_path)
    event.open(event.bar.device, Lane.CONTROL).append(Kind.NIGHT_MARK, NightMark(NightEvent.OPENED, 2).encode())
    text = tapmesh("night", "close", event.upload(), "--incomplete")
    assert "Wrote night-2-incomplete.zip" in text and "To archive night 1, use --night 1" in text


def test_retirement_of_any_role_is_signed_once_and_survives_a_restore(office, tmp_path):
    gate = office.event.venue.device("Gate", Role.GATEWAY)
    write_office(office.event.venue, office.directory, gate)
    office.receive()
    open_office(office.directory).free_name(gate.certificate)  # As an earlier release did, in the registry alone.
    for _ in range(2):
        trio.run(build_bootstrap, office.directory)
    assert office.signed() == [(SignOffType.RETIRED, 1)]
    shutil.rmtree(office.directory / "authority/released")
    assert "  retired\n" in tapmesh("venue", "show", "--venue", office.directory)


def test_default_event_is_the_one_here_or_else_the_last_used(tmp_path, monkeypatch):
    def init(name):
        tapmesh("venue", "init", tmp_path / "events" / name, "--name", name, "--zone", "main", "--per-tap-cap", "50")

    (tmp_path / "events").mkdir()
    assert "no event here" in tapmesh("venue", "show", code=2)
    init("spring"), init("summer")
    assert "Event: summer" in tapmesh("venue", "show")
    monkeypatch.chdir(tmp_path / "events/spring")
    assert "Event: spring" in tapmesh("venue", "show")
    monkeypatch.chdir(tmp_path / "events")
    assert f"Using the event in {tmp_path}/events/spring" in tapmesh("venue", "show")
    shutil.rmtree(tmp_path / "state")
    assert "several events here (spring, summer)" in tapmesh("venue", "show", code=2)
    tapmesh("venue", "show", "--venue", "summer")
    shutil.rmtree("summer")
    monkeypatch.chdir(tmp_path / "elsewhere")
    assert "summer no longer contains one" in " ".join(tapmesh("venue", "show", code=2).split())
