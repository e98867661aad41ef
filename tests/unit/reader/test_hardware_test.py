"""`tapmesh reader hardware-test` against emulated chips, including ones that misbehave or belong to an event."""

import json
import os
import signal
import socket
import time
from copy import replace

import pytest
from click.testing import CliRunner

from mesh.cli import main
from mesh.payments.entries.packed_record import derive_chip_password, expand
from mesh.payments.entries.wristband_record import NO_PARENT, WristbandRecord
from mesh.payments.formats.wristband_id import card_id
from reader.chips.emulator import ActiveChip
from reader.chips.image import blank_image
from reader.chips.line import POLLS_PER_FIELD
from reader.chips.link import ChipLink, open_driver
from reader.chips.ntag424 import key_version
from reader.chips.ntag424_layout import Native
from reader.chips.profile import ChipLost, DetectedChip, NoReaderDevice
from reader.chips.timing import LAYOUTS, Chip
from reader.hardware_test import procedure, sample, till
from reader.hardware_test.event import EVENT, KEYS, MAC_KEY, TERMS
from reader.wristbands.provisioning import personalise_wristband, read_wristband

OTHER_TERMS = replace(TERMS, event=b"real", card_mac_key=b"m" * 16)


class Bench:
    """A `HardwareAntenna` with one chip. `intercept(command, respond)` can make it misbehave."""

    model, warnings = "bench", ()

    def __init__(self, chip, image=None):
        self.image = image or blank_image(b"serial 1", chip)
        self.states, self.absent_polls, self.is_unplugged = [self.image], 0, False
        self.kept_fields = []
        self.intercept = lambda command, respond: respond(command)

    def poll(self, *, keep_field=False):
        if self.is_unplugged:
            raise NoReaderDevice("the NFC reader was unplugged")
        if self.absent_polls:
            self.absent_polls -= 1
            self.kept_fields.append(keep_field)
            return None
        return DetectedChip(self.image.uid, None, time.monotonic_ns() // 1000)

    def connect(self, found=None):
        def activate():
            nonlocal chip
            chip = ActiveChip(self.image)
            return True

        def respond(command):
            response = chip.transceive(command)
            if chip.image != self.image:
                self.image = chip.image
                self.states.append(self.image)
            return response

        chip = ActiveChip(self.image)
        return ChipLink(
            self.image.uid, self.image.chip in LAYOUTS, lambda c: self.intercept(c, respond), activate, True
        )

    def close(self):
        pass

    def is_as_delivered(self):
        fresh = blank_image(b"serial 1", self.image.chip)
        return (self.image.memory, self.image.state) == (fresh.memory, fresh.state)


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Run the command on a bench, and return its exit code, output and report."""

    def refuse(*arguments):
        pytest.fail("the hardware test used the network")

    for method in ("bind", "connect", "sendto"):
        monkeypatch.setattr(socket.socket, method, refuse)

    def run(bench, *options):
        monkeypatch.setattr(procedure, "open_reader", lambda path: (path or "usb", bench))
        (path := tmp_path / "report.json").unlink(missing_ok=True)
        arguments = ["reader", "hardware-test", "--report", str(path), *options]
        result = CliRunner().invoke(main, arguments, catch_exceptions=False)
        return result.exit_code, result.output, json.loads(path.read_text())

    return run


@pytest.mark.parametrize("chip", [Chip.NTAG424, pytest.param(Chip.NTAG213, marks=pytest.mark.full)])
def test_good_chip_passes_and_can_be_reset_after_a_crash_at_any_command(run, chip):
    bench = Bench(chip)
    code, output, report = run(bench)
    assert (code, report["verdict"]) == (0, "passed"), output
    assert ("With keys: Sale torn during key rotation" in output) == (chip is Chip.NTAG424)
    assert bench.is_as_delivered() and len(bench.states) > 30
    for image in bench.states:
        crashed = Bench(chip, image)
        if not sample.is_fresh(crashed.connect()):
            assert sample.is_from_test(crashed.connect())
            sample.reset(crashed.connect())
            assert crashed.is_as_delivered()

    (wristband,) = report["wristbands"]
    commands = [exchange["command"] for step in wristband["steps"] for exchange in step["exchanges"]]
    secret = [command for command in commands if command.startswith(("90c4", "1b", "a22b", "a22c"))]
    assert secret and all(command.endswith("<redacted>") and len(command) <= 22 for command in secret)
    password, _ = derive_chip_password(MAC_KEY, card_id(TERMS.card_id_key, bench.image.uid, b""))
    assert password.hex() not in json.dumps(report)


def in_use(kind):
    bench = Bench(Chip.NTAG213 if kind == "ntag213" else Chip.NTAG424)
    chip = open_driver(bench.connect())
    if "key" in kind:
        events = (number.to_bytes(4) for number in range(10_000))
        event = next(e for e in events if (key_version(e) == key_version(EVENT)) == (kind == "same key version"))
        personalise_wristband(chip, replace(KEYS, event=event, masters=dict.fromkeys(range(5), b"k" * 16)))
    else:
        read_wristband(chip, OTHER_TERMS)
        record = WristbandRecord(b"c" * 8, b"real", 1, 2000, 0, 1, 0, b"till", NO_PARENT).encode() + b"s" * 64
        chip.write_slot(0, expand(bytes(range(0x81, 0x99)), b"c" * 8, b"real") if kind == "ntag213" else record)
    return bench


@pytest.mark.parametrize("kind", ["ntag213", "record", "keyed", "same key version"])
def test_wristband_of_an_event_is_refused_and_not_written(run, kind):
    bench = in_use(kind)
    before = bench.image
    code, output, report = run(bench)
    assert code == 2 and "belongs to an event" in output and "was not reset" not in output
    if kind == "same key version":  # It costs one failed authentication, which the next tap makes up for.
        assert [key.total_failures for key in bench.image.state.keys] == [0, 1, 0, 0, 0]
    else:
        assert bench.image == before
    assert bench.image.memory == before.memory
    assert b"real".hex() not in json.dumps(report) and "81828384" not in json.dumps(report)


def drops_writes(bench):
    return lambda command, respond: b"\x91\x00" if command[1] == Native.WRITE_DATA else respond(command)


def ignores_access_rights(bench):
    def intercept(command, respond):
        return bytes(16) + b"\x90\x00" if command[1] == 0xB0 and bench.image.is_keyed else respond(command)

    return intercept


def forgets_when_powered_off(bench):
    def intercept(command, respond):
        response = respond(command)
        if command[1] == Native.READ_DATA and len(bench.states) == 4:
            bench.image = bench.states[2]
            bench.states.append(bench.image)
        return response

    return intercept


@pytest.mark.full
@pytest.mark.parametrize(
    ("fault", "step"),
    [(drops_writes, "First top-up"), (ignores_access_rights, "A phone"), (forgets_when_powered_off, "5 sales")],
)
def test_misbehaving_chip_fails_and_is_reset(run, fault, step):
    bench = Bench(Chip.NTAG424)
    bench.intercept = fault(bench)
    code, output, report = run(bench)
    (failed,) = [one["name"] for one in report["wristbands"][0]["steps"] if one["verdict"] == "failed"]
    assert code == 1 and step in failed and "FAILED. Do not use" in output
    assert bench.is_as_delivered()


@pytest.mark.full
@pytest.mark.parametrize("interruption", ["ctrl-c", "unplugged"])
def test_interrupted_test_is_incomplete_and_leaves_no_keys_behind(run, interruption):
    bench = Bench(Chip.NTAG424)
    plain = bench.intercept

    def intercept(command, respond):
        if command[1] == Native.WRITE_DATA and bench.image.is_keyed:
            bench.intercept = plain
            if interruption == "unplugged":
                bench.is_unplugged = True
                bench.poll()
            os.kill(os.getpid(), signal.SIGINT)
        return respond(command)

    bench.intercept = intercept
    code, output, report = run(bench)
    assert (code, report["verdict"]) == (2, "incomplete")
    if interruption == "unplugged":
        assert "Wristband 1 was not reset" in output and bench.image.is_keyed
        bench.is_unplugged = False
        code, output, _ = run(bench)
        assert code == 0 and "Reset after an interrupted test" in output
    assert bench.is_as_delivered()


@pytest.mark.full
def test_operator_is_asked_to_pull_the_wristband_away_and_put_it_back(run, monkeypatch):
    bench, instruct, writes_left = Bench(Chip.NTAG213), procedure._instruct, []

    def operator(output, text):
        instruct(output, text)
        if text.startswith("Pull"):
            writes_left.extend(range(15))

    def intercept(command, respond):
        if command[0] == 0xA2 and writes_left and not writes_left.pop():
            bench.absent_polls = 4
            raise ChipLost("pulled")
        return respond(command)

    monkeypatch.setattr(procedure, "_instruct", operator)
    bench.intercept = intercept
    code, output, _ = run(bench, "--pulls", "1")
    assert code == 0 and "Put it back" in output and "during a write" in output and "EUR 42.03" in output


@pytest.mark.full
@pytest.mark.parametrize("absent_polls", [4, POLLS_PER_FIELD])
def test_pulls_try_both_kinds_of_polling_and_note_a_wristband_that_needs_a_field_reset(run, monkeypatch, absent_polls):
    bench = Bench(Chip.NTAG213)

    def operator(output, text):
        bench.absent_polls += absent_polls * text.startswith("Pull")

    monkeypatch.setattr(procedure, "_instruct", operator)
    monkeypatch.setattr(till, "POLL_S", 0)
    code, output, _ = run(bench, "--pulls", "2")
    assert code == 0 and bench.kept_fields == absent_polls * [True] + absent_polls * [False]
    assert "field kept on" in output and "field off between polls" in output
    assert output.count("keep_field = false") == (absent_polls == POLLS_PER_FIELD)
