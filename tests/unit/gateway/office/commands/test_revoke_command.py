"""`tapmesh venue revoke`: finding the entry before a theft, the preview, and the confirmation."""

from datetime import datetime

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane, Role
from mesh.office.cutoff.plan import CutoffPosition, CutoffPreset
from mesh.office.manager import open_manager
from mesh.office.revoke import preview_revocation, revoke
from mesh.payments.entries.night import CloseBody, NightEndBody, WriteOffBody
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.identity.authority import open_authority
from tests.support.devices.office import write_office
from tests.support.devices.replicas import store_logs
from tests.support.factory import NOON_MS, LogWriter, Venue, Wristband
from tests.support.processes.terminal import on_terminal
from tests.support.rules import config_log
from tests.support.wording import Effect

DAY_MS = 24 * 3_600_000
THEFT_MS = NOON_MS + DAY_MS + 600_000
THEFT_TIME = datetime.fromtimestamp(THEFT_MS / 1000).astimezone().strftime("%Y-%m-%d %H:%M")


class Theft:
    """A till takes 100.00 in night 1 and 20.00 in night 2. A thief then restarts it and invents 500.00."""

    def __init__(self, directory):
        self.venue, self.directory = Venue(), directory / "event"
        self.till = self.venue.device("till", Role.TILL)
        self.bar, self.deputy = self.venue.device("bar", Role.READER), self.venue.device("deputy", Role.MANAGER)
        self.gateway = self.venue.device("gate", Role.GATEWAY)
        write_office(self.venue, self.directory, self.till, self.bar, self.deputy, self.gateway)
        self.guest, self.other, self.thief = (Wristband(self.venue, number) for number in range(3))
        control = LogWriter(self.till, Lane.CONTROL)
        first = LogWriter(self.till, known=[control])
        self.guest.issue(first, 10000)
        control.append(Kind.CLOSE, CloseBody(True, (KnownHead(first.log_id, 1, first.head_id),), True, b"").encode())
        self.second = LogWriter(self.till, number=1, known=[control, first], time_ms=NOON_MS + DAY_MS, night=2)
        self.other.issue(self.second, 2000)
        stolen = LogWriter(self.till, number=2, known=[control, first, self.second], time_ms=THEFT_MS + 60_000, night=2)
        self.thief.issue(stolen, 50000)
        self.hold(config_log(self.venue), control, first, self.second, stolen)
        self.before_theft = f"{self.second.log_id.hex()[:12]}:1"

    def hold(self, *logs):
        store_logs(self.directory / "manager", *logs)

    def run(self, *options, name="till", status=0, command="revoke"):
        result = CliRunner().invoke(main, ["venue", command, name, "--venue", str(self.directory), *options])
        assert result.exit_code == status, (result.output, result.exception)
        return " ".join(result.output.split())

    def statements(self):
        return len(open_authority(self.directory / "authority").revocations())

    def query(self, question):
        async def ask():
            async with open_manager(self.directory) as device:
                return question(device)

        return trio.run(ask)

    def valid_taps(self):
        return self.query(lambda device: {(tap.entry_id, tap.operation) for tap in device.cards.counted()})

    def balances(self):
        bands = (self.guest, self.other, self.thief)
        return self.query(lambda device: [device.cards.account(band.card).balance_minor for band in bands])


@pytest.fixture
def theft(tmp_path):
    return Theft(tmp_path)


@pytest.mark.proves("M7")
def test_cutoff_found_by_time_keeps_the_earlier_night_and_drops_the_thief(theft):
    first_night = theft.query(lambda device: find_nights(device.views)[0].part_of(theft.till.certificate.serial))
    listing = theft.run("--around", THEFT_TIME)
    assert f"before that time: --cut {theft.before_theft} " in listing
    assert f"first top-up EUR 20.00, wristband {wristband_number(theft.other.card)} ----" in listing
    output = theft.run("--cut", theft.before_theft)
    assert output.index("1 x first top-up (EUR 500.00) will no longer count") < output.index("Revoked:")
    assert theft.balances() == [10000, 2000, 0]
    assert theft.query(lambda device: find_nights(device.views)[0].part_of(first_night.device.serial)) == first_night


def test_backdated_log_without_earlier_heads_is_not_suggested(theft):
    forged = LogWriter(theft.till, number=3, time_ms=THEFT_MS - 120_000)
    theft.thief.top_up(forged, 900)
    theft.hold(forged)
    listing = theft.run("--around", THEFT_TIME)
    assert "is in doubt" in listing and "--cut" not in listing
    theft.run("--cut", theft.before_theft)
    assert theft.balances() == [10000, 2000, 0]


def test_dry_run_and_list_sign_nothing(theft):
    entries = theft.query(lambda device: device.entries_held)
    output = theft.run("--cut", theft.before_theft, "--dry-run")
    assert f"Balances fall by EUR 500.00: {wristband_number(theft.thief.card)}" in output
    assert "Wristbands affected: 1." in output and "cases credit-top-up" in output
    assert theft.run("--list").count("first top-up") == 3
    assert "has no entries" in theft.run("--list", name="bar")
    assert "cannot be combined" in theft.run("--list", "--cut", "none", status=2)
    assert (theft.statements(), theft.query(lambda device: device.entries_held)) == (0, entries)


@pytest.mark.parametrize(
    ("option", "typed", "status", "statements"),
    [("", "n\n", 2, 0), ("", "\x04", 2, 0), ("", "y\n", 0, 1), ("--yes", "", 0, 1)],
)
def test_terminal_is_asked_after_the_preview(theft, option, typed, status, statements):
    result, output = on_terminal(f"venue revoke till --venue {theft.directory} --cut none {option}", typed)
    assert (result, theft.statements()) == (status, statements)
    assert ("Sign this revocation?" in output.partition("no longer count")[2]) == (not option)


def test_preview_equals_the_change_of_all_accounts(theft):
    """The cutoff drops an abort, which revives a sale before it, one side of a double spend, and a reissue."""
    sales, till = LogWriter(theft.bar), LogWriter(theft.till, number=3)
    aborted, copy = theft.guest.sell(sales, 300), theft.other.clone()
    theft.other.sell(sales, 400)
    sales.abort(aborted.tap_id, aborted.written[:42])
    copy.sell(sales, 500)
    Wristband(theft.venue, 9).reissue(till, theft.thief, 50000)
    theft.hold(sales, till)
    for name, request in (("bar", [CutoffPosition(sales.log_id.hex(), 2)]), ("till", CutoffPreset.NONE)):
        before = theft.valid_taps()
        effect = trio.run(preview_revocation, theft.directory, name, request).effect
        trio.run(revoke, theft.directory, name, request)
        after = theft.valid_taps()
        for previewed, actual in ((effect.invalidated, before - after), (effect.reinstated, after - before)):
            assert {(tap.entry_id, tap.operation) for tap in previewed} == actual
        if name == "bar":
            assert effect.balance_changes == {theft.guest.card: -300, theft.other.card: 500}
            assert effect.unblocked == (theft.other.card,)


def test_revoked_manager_keeps_the_decisions_of_earlier_commands(theft):
    logs = []
    for night in (1, 2, 3):
        logs.append(LogWriter(theft.deputy, Lane.CONTROL, number=night, known=logs, time_ms=NOON_MS + night * DAY_MS))
        logs[-1].append(Kind.WRITE_OFF, WriteOffBody(theft.bar.certificate.serial, night, "").encode())
    theft.hold(*logs)
    assert theft.run("--list", name="deputy").count("write off") == 3
    assert "Invalidated entries: 1 x write off." in theft.run("--cut", f"{logs[1].log_id.hex()}:1", name="deputy")
    assert theft.query(lambda device: sorted(one.body.night for one in device.views.closes.write_offs())) == [1, 2]


def test_revoked_gateway_keeps_the_nights_that_it_ended_before_a_heartbeat(theft):
    control = LogWriter(theft.gateway, Lane.CONTROL)
    telemetry = LogWriter(theft.gateway, Lane.TELEMETRY, known=[control])
    control.append(Kind.NIGHT_END, NightEndBody(1, ()).encode())
    telemetry.time_ms, control.time_ms = THEFT_MS, THEFT_MS + 1
    telemetry.append(Kind.HEARTBEAT, b"")
    control.append(Kind.NIGHT_END, NightEndBody(2, ()).encode())
    theft.hold(control, telemetry)
    theft.run("--cut", f"{telemetry.log_id.hex()}:1", name="gate")
    assert theft.query(lambda device: [end.body.night for end in device.views.closes.night_ends()]) == [1]


def test_preview_says_which_guests_may_be_declined(theft):
    assert "Guests who may be declined" in theft.run("--dry-run")
    assert "readers accept them as before" in theft.run("--dry-run", name="gate")


def test_found_device_gets_a_new_cutoff_and_can_go_missing_again(theft):
    assert f"is not revoked; {Effect.NOTHING_SIGNED.lower()}" in theft.run(command="found", status=2)
    theft.run("--cut", "none")
    assert "Cutoff changed: 'till'" in theft.run("--cut", "held")
    for options, is_missing in (([], False), (["--withdraw"], True)):
        theft.run(*options, command="found")
        assert theft.query(lambda device: device.views.returns.is_missing(theft.till.certificate.serial)) == is_missing
