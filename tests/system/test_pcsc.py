"""PC/SC through the real pcscd and its virtual reader, with emulated wristbands."""

import json
import signal
from contextlib import closing
from itertools import count

import pytest

from reader.board import nfc
from reader.chips import pcsc_library
from reader.chips.image import blank_image
from reader.chips.profile import ChipLost, NoReaderDevice
from reader.chips.radio import LazyRadio, open_hardware
from reader.chips.timing import Chip
from reader.program.detection import OwnComputer
from tests.support.hardware.keyed_acceptance import run_acceptance
from tests.support.hardware.nfc_reader import bar, outcome, venue
from tests.support.hardware.pcsc import ACR1252U, Slot, pcscd
from tests.support.hardware.radio import Memory, find
from tests.support.hardware.serial_board import UsbAdapter
from tests.support.hardware.wristbands import until_gone
from tests.support.processes.commands import DOCTOR, READER
from tests.support.processes.deployment import LOCAL_OPTIONS
from tests.support.processes.programs import Program, eventually, run, unwrap

__all__ = ["bar", "pcscd", "venue"]  # Fixtures.

pytestmark = pytest.mark.full
WRITES = {0xD6, 0x8D}


def until_removed(bar_program, pcscd):
    pcscd.until_empty()
    until_gone(bar_program)


def leave_after_write(command, respond):
    response = respond(command)
    return None if command[1] in WRITES else response


def test_reader_sells_through_a_torn_tap_and_a_restart_of_pcscd(pcscd, bar, stack):
    band, options = Memory(blank_image(b"serial 1", Chip.NTAG424)), ("--dir", bar.directory, "--device", "pcsc")
    stopped = run(READER, "run", *options, *LOCAL_OPTIONS)
    assert stopped.returncode == 2 and "pcscd is not running" in unwrap(stopped.stderr)
    pcscd.start()
    assert "set ifdDriverOptions to 0x0001" in unwrap(run(DOCTOR, *options, "--no-network").stdout)
    reader = stack.enter_context(Program(READER, "run", *options, *LOCAL_OPTIONS))
    reader.until("ready")
    reader.request("topup 20.00", "amber")
    with pcscd.presenting(band):
        assert outcome(reader)["balance_minor"] == 2000
    until_removed(reader, pcscd)

    reader.request("sale 6.50", "amber")
    with pcscd.presenting(band, leave_after_write):
        assert reader.until("amber", "green")["notice"] == "hold_again"
    pcscd.until_empty()
    with pcscd.presenting(band):
        assert outcome(reader)["balance_minor"] == 1350
    until_removed(reader, pcscd)

    pcscd.stop()
    assert "pcscd" in reader.until("nfc_lost")["reason"]
    reader.request("float 100", "drawer")
    reader.type("sale 3.00")
    reader.request("cash", "paid")
    pcscd.start()
    reader.until("nfc_restored")
    reader.request("sale 1.00", "amber")
    with pcscd.presenting(band):
        assert outcome(reader)["balance_minor"] == 1250
    reader.quit()


@pytest.mark.proves("C10")
def test_keyed_wristbands_resist_phones_copies_and_a_stolen_reader_over_pcsc(pcscd, tmp_path, stack):
    pcscd.start()
    run_acceptance(tmp_path, stack, (Slot(pcscd, 0), Slot(pcscd, 1)))


@pytest.mark.parametrize("model", [ACR1252U, "ACS ACR122U PICC Interface"])
def test_ntag21x_is_written_through_the_wrapper_of_each_model(pcscd, model):
    pcscd.start(model)
    band = Memory(blank_image(b"serial 1", Chip.NTAG213))
    with closing(open_hardware("pcsc")) as antenna:
        with pcscd.presenting(band):
            eventually(antenna.poll)
            chip = find(antenna)
            record = chip._expand(bytes(range(0x81, 0x81 + 24)))
            chip.read_slots()
            chip.write_slot(1, record)
            chip = find(antenna)
            assert chip.read_slots()[1] == record
        with pytest.raises(ChipLost):
            chip.read_slots()
        eventually(lambda: antenna.poll() is None)


def test_missing_busy_and_hung_readers_are_explained_and_reopened(pcscd, monkeypatch):
    pcscd.start(name="")
    with closing(LazyRadio("pcsc")) as antenna:
        with pytest.raises(NoReaderDevice, match="plug it in"):
            antenna.poll()
        pcscd.stop()
        pcscd.start()
        assert antenna.poll() is None
        with pytest.raises(NoReaderDevice, match="another tapmesh program"):
            open_hardware("pcsc:acr1252")
        with monkeypatch.context() as impatient:
            impatient.setattr(pcsc_library, "CALL_S_MAX", 0.2)
            pcscd.process.send_signal(signal.SIGSTOP)
            with pytest.raises(NoReaderDevice, match="pcscd is not responding"):
                eventually(antenna.poll)
        pcscd.process.send_signal(signal.SIGCONT)

        def is_back():
            try:
                return antenna.poll() is None
            except NoReaderDevice:
                return False

        eventually(is_back)


def test_hardware_test_passes_over_pcsc_and_reports_the_readers_wrapping(pcscd, tmp_path):
    pcscd.start()
    report, bands = tmp_path / "report.json", [Memory(blank_image(None, chip)) for chip in (Chip.NTAG424, Chip.NTAG215)]
    with Program(
        READER, "hardware-test", "--device", "pcsc", "--wristbands", "2", "--report", report, "--json"
    ) as test:
        assert "beeps" in test.until("nfc_reader")["warnings"][0]
        test.until("instruction")
        for band in bands:
            with pcscd.presenting(band):
                test.until("instruction", "verdict")
            pcscd.until_empty()
        assert test.wait() == 0, test.seen
    written = json.loads(report.read_text())
    assert ACR1252U in written["nfc_reader"]
    assert [sample["chip"] for sample in written["wristbands"]] == ["NTAG 424 DNA", "NTAG215"]
    assert written["wristbands"][1]["steps"][0]["exchanges"][0]["wrapped"][0][0] == "ffc2000103950160"


@pytest.fixture
def laptop(tmp_path, stack, monkeypatch):
    """A detector that sees the test's pcscd and serial ports, and a PN532 that is not plugged in yet."""
    (tmp_path / "dev").mkdir()
    monkeypatch.setattr(nfc, "_has_real_devices", lambda machine: True)
    adapter = UsbAdapter(tmp_path / "dev/ttyUSB0")
    stack.callback(adapter.unplug)
    computer = OwnComputer(lambda line: None, tmp_path)
    return nfc.ReaderDetector(computer, None, monotonic_s=count(step=60).__next__), adapter


def detect_model(detector):
    with closing(detector.open()[1]) as antenna:
        return antenna.model


def test_built_in_slot_that_sees_no_chips_is_no_nfc_reader(pcscd, laptop):
    detector, adapter = laptop
    pcscd.start("Broadcom Corp 58200 [Contactless SmartCard]")
    with pytest.raises(NoReaderDevice, match="plug it in"):
        detector.open()
    adapter.plug_in()
    assert "PN532" in detect_model(detector)


def test_unknown_slot_is_tried_last(pcscd, laptop):
    detector, adapter = laptop
    pcscd.start("Unheard-of CL Reader")
    assert "Unheard-of" in detect_model(detector)
    adapter.plug_in()
    assert "PN532" in detect_model(detector)


def test_setup_learns_why_a_supported_reader_lost_to_an_unknown_slot(pcscd, laptop, tmp_path, monkeypatch):
    _, adapter = laptop
    pcscd.start("Unheard-of CL Reader")
    adapter.plug_in()
    monkeypatch.setattr(nfc, "ports_in_use", lambda machine: {(tmp_path / "dev/ttyUSB0").resolve()})
    found = nfc.detect(OwnComputer(lambda line: None, tmp_path), None)
    assert found.path == "pcsc"
    assert "another program" in found.problems[0]


@pytest.mark.parametrize("has_seen_chip", [False, True])
def test_unknown_slot_gives_way_to_a_later_reader_unless_it_has_seen_a_chip(pcscd, laptop, has_seen_chip):
    detector, adapter = laptop
    pcscd.start("Unheard-of CL Reader")
    band = Memory(blank_image(b"serial 1", Chip.NTAG424))
    with closing(LazyRadio(lambda: detector.open()[1], detector.open_better)) as radio:
        assert radio.poll() is None
        if has_seen_chip:
            with pcscd.presenting(band):
                eventually(radio.poll)
            pcscd.until_empty()
        adapter.plug_in()
        assert radio.poll() is None
        adapter.board.chip = band.on_antenna()
        if has_seen_chip:
            assert radio.poll() is None and not adapter.board.commands
        else:
            eventually(radio.poll)
