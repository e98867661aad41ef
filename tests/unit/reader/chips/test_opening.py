"""Opening an NFC reader: recovery after a crash, exclusive access and error messages."""

import errno
import io
import os
import pty
import re
import termios
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import nfc.clf.device
import nfc.clf.transport
import pytest
import serial
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.errors import LocalError
from mesh.payments.doctor.checks import Severity
from reader.card import BLANK_SLOT
from reader.chips import opening, slow_ports
from reader.chips.image import blank_image
from reader.chips.profile import ChipLost, NoReaderDevice
from reader.chips.radio import LazyRadio, open_radio
from reader.chips.timing import Chip
from reader.program.nfc_check import nfc_device
from tests.support.hardware.radio import Memory, find
from tests.support.hardware.serial_board import POWER_DOWN, SPEEDS, SerialBoard, UsbAdapter
from tests.support.wording import Effect

PATH = "tty:USB0:pn532"
FIRST_BAUD = 115_200


@pytest.fixture
def board(monkeypatch: pytest.MonkeyPatch) -> SerialBoard:
    """A simulated PN532 on the only serial port, which supports every baud rate."""
    board = SerialBoard()
    monkeypatch.setattr("serial.Serial", board.opened)
    monkeypatch.setattr("nfc.clf.pn532.os.system", lambda command: 0)
    monkeypatch.setattr(nfc.clf.transport.TTY, "find", lambda path: ([board.port], path.split(":")[-1], False))
    return board


@pytest.mark.parametrize("left_at", SPEEDS[4:8])
def test_board_left_at_any_baud_rate_is_found_and_reset_on_close(board, left_at):
    board.speed = left_at
    with closing(open_radio(PATH)) as radio:
        assert radio.poll() is None
        assert board.speed == board.baudrate == SPEEDS[7]
    assert (board.speed, board.is_open) == (FIRST_BAUD, False)


@pytest.mark.parametrize(("port", "speed"), [("/dev/ttyS0", FIRST_BAUD), ("/dev/ttyAMA0", SPEEDS[7])])
def test_link_to_a_pis_mini_uart_keeps_the_only_speed_that_it_has(board, monkeypatch, tmp_path, port, speed):
    def open_port(name, *arguments, **options):
        board.port = name
        return board.opened(name, *arguments, **options)

    monkeypatch.setattr("serial.Serial", open_port)
    monkeypatch.setattr("nfc.clf.pn532.open", lambda *_: io.BytesIO(b"Raspberry Pi 4 Model B\0"), raising=False)
    (tmp_path / "serial0").symlink_to(port)
    with closing(open_radio(f"tty:{tmp_path / 'serial0'}:pn532")):
        assert board.speed == speed


def test_line_that_fails_at_the_fast_rate_works_after_replugging_even_in_another_process(tmp_path, stack, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    adapter = UsbAdapter(tmp_path / "port", fastest=FIRST_BAUD)
    adapter.plug_in()
    stack.callback(adapter.unplug)
    assert "stopped responding at 921,600 baud: unplug it" in error_message(f"tty:{adapter.path}:pn532")
    adapter.replug()
    monkeypatch.setattr(slow_ports, "_known", set())
    with closing(open_radio(f"tty:{adapter.path}:pn532")) as radio:
        assert radio.poll() is None and adapter.rate == FIRST_BAUD
        assert "115,200 baud" in radio.warnings[0][0]


def test_line_that_carries_only_short_frames_at_the_fast_rate_falls_back_at_once(tmp_path, stack):
    class Unreliable(UsbAdapter):
        def _respond(self, master, frame):
            if self.rate == FIRST_BAUD or frame[3] < 8:
                super()._respond(master, frame)

    adapter = Unreliable(tmp_path / "port")
    adapter.rate = 460_800  # As a killed register may have left it.
    adapter.plug_in()
    stack.callback(adapter.unplug)
    with closing(open_radio(f"tty:{adapter.path}:pn532")) as radio:
        assert radio.poll() is None and adapter.rate == FIRST_BAUD


def test_sleeping_board_is_woken_and_is_left_awake_without_a_field(tmp_path, stack):
    adapter = UsbAdapter(tmp_path / "port")
    adapter.plug_in()
    stack.callback(adapter.unplug)
    with closing(open_radio(f"tty:{adapter.path}:pn532")) as radio:
        assert radio.poll(keep_field=True) is None and adapter.board.is_field_on
    assert (adapter.board.is_field_on, adapter.board.commands[POWER_DOWN], adapter.rate) == (False, 0, FIRST_BAUD)


def test_board_that_another_program_has_put_to_sleep_is_woken(tmp_path, stack):
    adapter = UsbAdapter(tmp_path / "port")
    adapter.plug_in()
    stack.callback(adapter.unplug)
    opening.open_frontend(f"tty:{adapter.path}:pn532").close()  # nfcpy's own way.
    assert adapter.board.commands[POWER_DOWN] == 1
    with closing(open_radio(f"tty:{adapter.path}:pn532")) as radio:
        assert radio.poll() is None


@pytest.mark.parametrize(
    ("quoted", "message"),
    [
        ("PermissionError(13, 'Zugriff verweigert', None, 5)", "using the NFC reader at COM3: close that program"),
        ("FileNotFoundError(2, 'The system cannot find the file specified.', None, 2)", "Device Manager lists"),
        ("OSError(22, 'The semaphore timeout period has expired.', None, 121)", "reconnect it"),
    ],
)
def test_windows_port_that_cannot_be_opened_gets_advice_for_windows(monkeypatch, quoted, message):
    error = serial.SerialException(f"could not open port 'COM3': {quoted}")  # As in pyserial's serialwin32.py.
    monkeypatch.setattr("serial.Serial", Mock(side_effect=error))
    assert message in error_message("tty:COM3:pn532")


def test_windows_port_is_opened_by_its_name(board, monkeypatch):
    names = []
    monkeypatch.setattr("serial.Serial", lambda name, *rest, **options: names.append(name) or board.opened(name, *rest))
    board.set_low_latency_mode = Mock(side_effect=AttributeError)
    with closing(open_radio("tty:COM3:pn532")) as radio:
        assert radio.poll() is None and names == ["COM3"]


def test_pcsc_says_that_it_needs_linux(monkeypatch):
    monkeypatch.setattr("reader.chips.pcsc.sys", Mock(platform="darwin"))
    monkeypatch.setattr("reader.chips.pcsc.Context", Mock(side_effect=OSError("libpcsclite.so.1")))
    assert "need Linux" in error_message("pcsc")


def test_serial_adapter_is_asked_for_low_latency(board):
    with closing(open_radio(PATH)):
        assert board.is_low_latency


@pytest.mark.parametrize(
    ("fastest", "found"),
    [
        (921_600, "PN532v1.6 at /dev/ttyUSB0"),
        (460_800, "460,800 baud adds up to 8 ms"),
        (115_200, "115,200 baud adds up to 55 ms"),
    ],
)
def test_doctor_warns_of_a_slow_serial_line(board, monkeypatch, fastest, found):
    monkeypatch.setattr("nfc.clf.pn532.os.system", lambda stty: int(stty.split()[3]) > fastest)
    (check,) = nfc_device(Mock(running=None, device_path=PATH))
    assert found in check.found
    assert check.severity is (Severity.GOOD if fastest == SPEEDS[7] else Severity.REMARK)


def test_failed_start_releases_the_nfc_reader(board, monkeypatch, tmp_path):
    """The service manager retries a failed start, for example at boot, and the reader must be free then."""
    speeds = []

    async def warm_up(device: object, output: object, *, radio: LazyRadio) -> None:
        assert radio.poll() is None
        speeds.append(board.speed)
        raise LocalError("the address is not there yet")

    monkeypatch.setattr("reader.program.run.warm_up", warm_up)
    monkeypatch.setattr(
        "reader.program.run.run_program", lambda options, body, prepare, output: trio.run(prepare, None, None)
    )
    result = CliRunner().invoke(main, ["reader", "run", "--dir", str(tmp_path), "--device", PATH])
    assert "not there yet" in result.output and speeds == [SPEEDS[7]]
    assert (board.speed, board.is_open) == (FIRST_BAUD, False)


@pytest.mark.parametrize("command", ["run", "warm"])
def test_device_directory_is_checked_before_the_nfc_reader_is_opened(board, tmp_path, command):
    """A duplicate process must fail on the directory lock without disturbing the running one's NFC reader."""
    result = CliRunner().invoke(main, ["reader", command, "--dir", str(tmp_path / "nope"), "--device", PATH])
    assert result.exit_code == 2 and str(tmp_path / "nope") in result.output
    assert not board.is_open


def test_unreadable_directory_error_names_its_owner(tmp_path, monkeypatch):
    """A device that joined as root and runs as the user tapmesh."""
    monkeypatch.setattr(os, "access", lambda path, mode: False)
    result = CliRunner().invoke(main, ["reader", "warm", "--dir", str(tmp_path)])
    output = " ".join(result.output.split())
    assert result.exit_code == 2 and f"belongs to {tmp_path.owner()}" in output and f" {tmp_path}'. Nothing" in output


def test_serial_line_is_open_for_one_program_only(monkeypatch):
    """A second open must not change the baud rate, which all users of the port share."""
    _, other_end = pty.openpty()
    port = os.ttyname(other_end)
    monkeypatch.setattr(nfc.clf.transport.TTY, "find", lambda path: ([port], "pn532", False))
    with closing(opening.open_exclusive_tty(port)) as first:
        first.open(port, 921_600)
        with pytest.raises(NoReaderDevice, match=r"another program is using .* 'fuser -v /dev/ttyUSB0'"):
            open_radio(PATH)
        assert first.baudrate == 921_600 and termios.tcgetattr(other_end)[5] == termios.B921600


def error_message(path: str) -> str:
    with pytest.raises(NoReaderDevice) as refused:
        open_radio(path)
    assert str(refused.value).endswith(Effect.NOTHING_CHARGED)
    return str(refused.value)


@pytest.mark.parametrize(
    ("code", "usb", "serial"),
    [
        (errno.EACCES, r"denied.* 'sudo sh .*packaging/install'", r"denied.* /dev/ttyUSB0.*'sudo sh "),
        (errno.EBUSY, r"another program: run 'sudo sh .*'systemctl stop pcscd", r"'fuser -v /dev/ttyUSB0'"),
        (errno.ENOENT, r"'apt-get install libusb-1.0-0'", r"/dev/ttyUSB0 does not exist. Plug"),
        (errno.ENODEV, r"found on USB: plug it in", r"switches are set to UART"),
        (errno.EIO, r"plug it in", r"reconnect it"),
    ],
)
def test_each_failure_has_its_own_message_and_fix(monkeypatch, code, usb, serial):
    """nfcpy says why only where one device was asked for by its number on the bus; 'usb' finds nothing then."""

    def connect(path: str) -> None:
        if path == "usb:001:004":
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(nfc.clf.device, "connect", connect)
    monkeypatch.setattr(nfc.clf.transport.USB, "find", lambda path: [(1, 1, 1, 3), (0x054C, 0x06C1, 1, 4)])
    assert re.search(usb, error_message("usb"))
    monkeypatch.setattr(nfc.clf.transport.TTY, "find", Mock(side_effect=OSError(code, os.strerror(code))))
    assert re.search(serial, error_message(PATH))


def test_invalid_path_error_suggests_a_valid_path(monkeypatch):
    assert "use 'usb', or 'tty:USB0:pn532'" in error_message("/dev/ttyUSB0")
    assert "/dev/ttyNOSUCH9 does not exist" in error_message("tty:NOSUCH9:pn532")
    monkeypatch.setattr(nfc.clf.transport.TTY, "find", lambda path: (["/dev/ttyUSB0"], "pn53", False))
    assert "unknown serial NFC driver" in error_message("tty:USB0:pn53")


def test_documented_usb_readers_have_udev_rules_that_are_installed():
    tree = Path(__file__).parents[4]
    offered = re.findall(r"`usb:(\w{4}):(\w{4})`", (tree / "docs/guide/hardware.md").read_text(encoding="utf-8"))
    rules = (tree / "packaging" / "nfc" / "60-tapmesh-nfc.rules").read_text(encoding="utf-8")
    assert offered
    for vendor, product in offered:
        assert f'ATTR{{idVendor}}=="{vendor}", ATTR{{idProduct}}=="{product}", GROUP="plugdev"' in rules
    script = (tree / "packaging" / "install").read_text(encoding="utf-8")
    for file in (tree / "packaging" / "nfc").iterdir():
        assert f" nfc/{file.name}\n" in script


def test_serial_reader_keeps_working_after_a_wristband_is_removed(board):
    band = Memory(blank_image(b"serial 1", Chip.NTAG424))
    with closing(open_radio(PATH)) as radio:
        board.board.chip = band.on_antenna()
        chip = find(radio)
        board.board.chip = None
        with pytest.raises(ChipLost):
            chip.read_slots()
        assert radio.poll() is None
        board.board.chip = band.on_antenna()
        assert find(radio).read_slots() == (BLANK_SLOT, BLANK_SLOT)


@pytest.mark.parametrize("kind", [termios.error, OSError])
def test_unplugged_reader_is_reported_in_words(board, monkeypatch, kind):
    with closing(open_radio(PATH)) as radio, monkeypatch.context() as patch:
        patch.setattr(board, "write", Mock(side_effect=kind(errno.EIO, "Input/output error")))
        with pytest.raises(NoReaderDevice, match=r"not responding \(Input/output error\): reconnect it"):
            radio.poll()
