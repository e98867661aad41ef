"""Finding the NFC reader, and the Raspberry Pi's UART settings."""

import errno
import os
import select
import termios
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from serial.tools.list_ports_common import ListPortInfo

from reader.board import nfc, serial_ports
from reader.board.pi_uart import PiBoot
from reader.chips.profile import NoReaderDevice
from reader.chips.radio import LazyRadio
from reader.program import detection
from tests.support.hardware.board import FakeBoard
from tests.support.hardware.serial_board import PtyBoard, UsbAdapter

CMDLINE = "console=serial0,115200 console=tty1 root=PARTUUID=1 rootwait"


@pytest.fixture
def board(tmp_path):
    board = FakeBoard(tmp_path)
    board.path("/dev/serial/by-id").mkdir(parents=True)
    return board


@pytest.fixture
def printer(board):
    """The two ends of a serial line at /dev/ttyUSB0, on which nothing answers."""
    far, near = os.openpty()
    board.path("/dev/ttyUSB0").symlink_to(os.ttyname(near))
    yield far, near
    os.close(far)
    os.close(near)


def name(board, port, link):
    board.path(f"/dev/serial/by-id/{link}").symlink_to(f"../../{port}")


@pytest.mark.parametrize("reason", ["configured", "named", "open"])
def test_pn532_is_found_and_the_printer_gets_no_byte(board, printer, reason):
    far, near = printer
    name(board, "ttyUSB0", "usb-EPSON_TM-T88-if00" if reason == "named" else "usb-FTDI_FT232R-if00")
    if reason == "open":
        board.path("/proc/7/fd").mkdir(parents=True)
        board.path("/proc/7/fd/3").symlink_to(os.ttyname(near))
    pn532 = PtyBoard(board.path("/dev/ttyUSB1"))
    pn532.plug_in()
    name(board, "ttyUSB1", "usb-1a86_USB_Serial-if00")
    try:
        found = nfc.detect(board, "/dev/ttyUSB0" if reason == "configured" else None)
    finally:
        pn532.unplug()
    assert found.path == f"tty:{board.root}/dev/serial/by-id/usb-1a86_USB_Serial-if00:pn532"
    assert not select.select([far], [], [], 0)[0]


def test_unknown_device_gets_no_line_feed_and_keeps_its_port_settings(board, printer):
    far, near = printer
    before = termios.tcgetattr(near)
    assert nfc.detect(board, None).path is None
    assert select.select([far], [], [], 60)[0]
    assert termios.tcgetattr(near) == before and not set(os.read(far, 4096)) & set(b"\n\x0c\x10\x1b\x1d")


def test_pcsc_reader_without_pcscd_names_the_packages(board):
    board.write("/sys/bus/usb/devices/1-1/idVendor", "072f\n")
    board.write("/sys/bus/usb/devices/1-1/idProduct", "223b\n")
    (problem,) = nfc.detect(board, None).problems
    assert "apt-get install pcscd libccid" in problem


@pytest.mark.parametrize(
    ("model", "config", "cmdline", "expected"),
    [
        (
            "4 Model B Rev 1.4",
            "#dtoverlay=disable-bt",
            CMDLINE,
            ["disable-bt", "enable_uart=1", "console=serial0,115200"],
        ),
        ("Zero 2 W Rev 1.0", "enable_uart=1\ndtoverlay=disable-bt", CMDLINE, ["console=serial0,115200"]),
        ("3 Model B Plus Rev 1.3", "dtoverlay=miniuart-bt\r\n", "console=tty1", []),
        ("5 Model B Rev 1.0", "", CMDLINE, ["dtparam=uart0=on"]),
        ("5 Model B Rev 1.0", "dtparam=uart0=on", CMDLINE, []),
    ],
)
def test_uart_steps_depend_on_the_model(model, config, cmdline, expected):
    steps = PiBoot(f"Raspberry Pi {model}", "/boot/firmware", config, cmdline).missing_steps()
    assert len(steps) == len(expected) and all(map(str.__contains__, steps, expected, strict=True))


def test_uart_is_explained_only_where_it_may_be_needed(board):
    assert not nfc.uart_advice(board, None)
    board.write("/proc/device-tree/model", "Raspberry Pi 4 Model B Rev 1.4\0")
    board.write("/boot/firmware/config.txt", "[all]\n")
    for path in (None, "tty:AMA0:pn532", "tty:/dev/serial0:pn532"):
        assert "dtoverlay=disable-bt at the end of /boot/firmware/config.txt" in nfc.uart_advice(board, path)[1]
    for path in ("pcsc", "none", "tty:USB0:pn532", "tty:/dev/serial/by-id/x:pn532"):
        assert not nfc.uart_advice(board, path)


def test_port_that_the_user_may_not_open_names_the_remedy(board, monkeypatch):
    board.path("/dev/ttyUSB0").touch()
    monkeypatch.setattr("serial.Serial", Mock(side_effect=OSError(errno.EACCES, "Permission denied")))
    (problem,) = nfc.detect(board, None).problems
    assert "ttyUSB0" in problem
    assert "add this user to the device's group" in problem


def plug_in(board, stack, port="ttyUSB0", **options):
    adapter = UsbAdapter(board.path(f"/dev/{port}"), **options)
    adapter.plug_in()
    stack.callback(adapter.unplug)
    return adapter


def problem_of(detector):
    with pytest.raises(NoReaderDevice) as failure:
        detector.open()
    return failure.value.problem


@pytest.mark.parametrize("port", ["ttyUSB0", "ttyACM0"])
def test_register_finds_a_reader_that_is_plugged_in_later_and_opens_it_once(board, stack, monkeypatch, port):
    monkeypatch.setenv(detection.ROOT_VARIABLE, str(board.root))
    detector = detection.create_detector(None)
    radio = stack.enter_context(closing(LazyRadio(lambda: detector.open()[1])))
    with pytest.raises(NoReaderDevice, match="plug it in"):
        radio.poll()
    adapter = plug_in(board, stack, port)
    assert radio.poll() is None
    assert adapter.board.commands[0x14] == 1, "SAMConfiguration is sent at each opening"


def test_board_that_a_killed_register_left_at_the_fast_rate_is_found(board, stack):
    adapter = plug_in(board, stack)
    adapter.rate = 921_600
    assert nfc.detect(board, None).path == f"tty:{adapter.path}:pn532"
    assert adapter.board.commands[0x10] == 3, "reset, raised again, and reset on closing"


def test_every_candidate_is_named_with_its_problem(board, stack):
    silent, modem, busy = (plug_in(board, stack, port, fastest=0) for port in ("ttyUSB0", "ttyACM0", "ttyUSB1"))
    name(board, "ttyACM0", "usb-Quectel_EM05-if00")
    board.path("/proc/7/fd").mkdir(parents=True)
    board.path("/proc/7/fd/3").symlink_to(busy.path.resolve())
    problem = problem_of(nfc.ReaderDetector(board, None))
    assert f"responds at {silent.path}" in problem and "UART (HSU)" in problem and "plug it in" not in problem
    assert f"{busy.path} was not tried, because another program" in problem
    assert "Quectel_EM05-if00 was not tried" in problem and f"--device tty:{modem.path}:pn532" in problem
    assert silent.unheard and not modem.unheard and not busy.unheard


def test_silent_port_is_asked_ever_less_often_until_it_is_replugged(board, monkeypatch):
    port, clock, asked = board.path("/dev/ttyUSB0"), SimpleNamespace(s=0), []

    def open_hardware(path):
        asked.append(clock.s)
        raise NoReaderDevice("silent")

    monkeypatch.setattr(nfc, "open_hardware", open_hardware)
    detector = nfc.ReaderDetector(board, None, monotonic_s=lambda: clock.s)
    port.touch()
    for clock.s in range(200):
        assert problem_of(detector).endswith("Silent")
    assert asked == [0, 2, 6, 14, 30, 62, 122, 182]
    port.unlink()
    assert "plug it in" in problem_of(detector)
    port.touch()
    problem_of(detector)
    assert asked[-1] == clock.s


@pytest.mark.parametrize(("tries_usb_first", "paths"), [(True, ["usb", "pcsc"]), (False, ["pcsc", "usb:072f:2200"])])
def test_usb_comes_first_except_for_a_path_that_is_saved(board, monkeypatch, tries_usb_first, paths):
    board.write("/sys/bus/usb/devices/1-1/idVendor", "072f\n")
    board.write("/sys/bus/usb/devices/1-1/idProduct", "2200\n")
    board.programs.add("pcscd")
    antenna = Mock()
    monkeypatch.setattr(nfc, "open_hardware", opening := Mock(side_effect=[NoReaderDevice("busy"), antenna]))
    assert nfc.ReaderDetector(board, None, tries_usb_first=tries_usb_first).open() == (paths[1], antenna)
    assert [call.args[0] for call in opening.call_args_list] == paths and not antenna.close.called


def test_other_systems_use_pyserials_list(board, monkeypatch):
    def listed(device, description, vid=None):
        port = ListPortInfo(device, skip_link_detection=True)
        port.description, port.vid, port.pid = description, vid, vid and 1
        return port

    ports = [listed("COM1", "Bluetooth"), listed("COM3", "TM-T88", 0x04B8), listed("COM4", "USB Serial", 0x1A86)]
    monkeypatch.setattr(serial_ports.list_ports, "comports", lambda: ports)
    for module in (nfc, serial_ports):
        monkeypatch.setattr(module, "sys", SimpleNamespace(platform="win32"))
    monkeypatch.setattr(nfc, "open_hardware", opening := Mock(side_effect=NoReaderDevice("silent")))
    problem = problem_of(nfc.ReaderDetector(board, None))
    opening.assert_called_once_with("tty:COM4:pn532")
    assert "tty:COM3:pn532" in problem and "COM1" not in problem and "need Linux" in problem


def test_commands_without_a_device_directory_avoid_the_machines_printer(board, printer, monkeypatch):
    board.write("/etc/tapmesh/board.toml", 'printer = "/dev/ttyUSB0"\n')
    monkeypatch.setenv("TAPMESH_SETTINGS", str(board.path("/etc/tapmesh/device.toml")))
    monkeypatch.setenv(detection.ROOT_VARIABLE, str(board.root))
    with pytest.raises(NoReaderDevice, match="plug it in"):
        detection.open_reader(None)
    assert not select.select([printer[0]], [], [], 0)[0]
