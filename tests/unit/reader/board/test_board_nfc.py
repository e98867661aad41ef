"""Finding the NFC reader, and the Raspberry Pi's UART settings."""

import os
import select
import termios
from functools import partial

import pytest

from reader.board import nfc
from reader.board.pi_uart import PiBoot
from reader.chips.profile import NoReaderDevice
from reader.chips.radio import LazyRadio
from reader.program import detection
from tests.support.hardware.board import FakeBoard
from tests.support.hardware.serial_board import PtyBoard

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


def test_unknown_device_gets_no_line_feed_and_keeps_its_port_settings(board, printer, monkeypatch):
    far, near = printer
    monkeypatch.setattr(nfc, "RESPONSE_S_MAX", 0.01)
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
    assert len(steps) == len(expected) and all(map(str.__contains__, steps, expected))


def test_uart_is_explained_only_where_it_may_be_needed(board):
    assert not nfc.uart_advice(board, None)
    board.write("/proc/device-tree/model", "Raspberry Pi 4 Model B Rev 1.4\0")
    board.write("/boot/firmware/config.txt", "[all]\n")
    for path in (None, "tty:AMA0:pn532", "tty:/dev/serial0:pn532"):
        assert "dtoverlay=disable-bt at the end of /boot/firmware/config.txt" in nfc.uart_advice(board, path)[1]
    for path in ("pcsc", "none", "tty:USB0:pn532", "tty:/dev/serial/by-id/x:pn532"):
        assert not nfc.uart_advice(board, path)


def test_port_that_the_user_may_not_open_names_the_group(board, monkeypatch):
    board.path("/dev/ttyUSB0").touch()
    monkeypatch.setattr(os, "access", lambda *arguments, **options: False)
    (problem,) = nfc.detect(board, None).problems
    assert "ttyUSB0" in problem
    assert "dialout" in problem


def test_register_finds_a_reader_that_is_plugged_in_later(board, monkeypatch):
    monkeypatch.setattr(detection.OwnComputer, "has_program", lambda self, name: False)
    monkeypatch.setattr(detection, "OwnComputer", partial(detection.OwnComputer, root=board.root))
    with pytest.raises(NoReaderDevice, match="plug it in"):
        LazyRadio(partial(detection.detect_reader, None)).poll()
    pn532 = PtyBoard(board.path("/dev/ttyUSB0"))
    pn532.plug_in()
    try:
        assert detection.detect_reader(None) == f"tty:{pn532.path}:pn532"
    finally:
        pn532.unplug()
