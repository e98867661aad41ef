"""The emulated PN532 and its chips under libnfc, a driver that shares no code with ours."""

import ctypes
import os
import subprocess

import pytest

from mesh.bench.serial_line import PtyBoard
from reader.chips.image import blank_image
from reader.chips.iso_dep import SELECT_NDEF, SELECT_TYPE_4
from reader.chips.timing import Chip
from tests.support.deadline import DEADLINE_S
from tests.support.hardware.radio import Memory

pytestmark = pytest.mark.full
TEXT = bytes(range(100, 200))
TYPE_A, AT_106_KBIT = 1, 1


@pytest.fixture
def line(tmp_path, stack, require_program, monkeypatch):
    require_program("nfc-list")
    pty = PtyBoard(tmp_path / "pn532")
    pty.plug_in()
    stack.callback(pty.unplug)
    monkeypatch.setenv("LIBNFC_AUTO_SCAN", "false")
    monkeypatch.setenv("LIBNFC_DEVICE", f"pn532_uart:{os.path.realpath(pty.path)}")
    return pty


def present(line, kind, offset=16):
    band = Memory(blank_image(b"serial 1", kind).programmed(offset, TEXT))
    line.board.chip = band.on_antenna()
    return band.image


def run(*command):
    return subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, check=True).stdout


@pytest.mark.parametrize(
    ("kind", "last_line"), [(Chip.NTAG213, "SAK (SEL_RES): 00"), (Chip.NTAG424, "ATS: 77 77 71 02 80")]
)
def test_chip_is_listed_once(line, kind, last_line):
    image = present(line, kind)
    listed = " ".join(run("nfc-list", "-t", "1").split())
    assert "1 ISO14443A passive target(s) found" in listed
    assert f"UID (NFCID1): {image.uid.hex(' ')}" in listed and listed.endswith(last_line)
    assert line.board.commands[0x4A] == 2, "libnfc halts a chip and polls again, and a halted chip is silent"


def test_ntag213_is_recognised_and_read(line, tmp_path):
    image = present(line, Chip.NTAG213)
    assert "NTAG213" in run("nfc-mfultralight", "r", tmp_path / "dump")
    dump = (tmp_path / "dump").read_bytes()
    assert len(dump) == 45 * 4 and dump[:-8] == image.memory[:-8]  # The password cannot be read.


class Modulation(ctypes.Structure):
    _fields_ = (("type", ctypes.c_int), ("rate", ctypes.c_int))


def test_ntag424_is_read_in_chained_frames(line, stack):
    """Debian has no program for this chip, so the test calls the library."""
    image = present(line, Chip.NTAG424)
    libnfc, context, size = ctypes.CDLL("libnfc.so.6"), ctypes.c_void_p(), ctypes.c_size_t
    libnfc.nfc_init(ctypes.byref(context))
    stack.callback(libnfc.nfc_exit, context)
    libnfc.nfc_open.restype = ctypes.c_void_p
    device = ctypes.c_void_p(libnfc.nfc_open(context, os.environb[b"LIBNFC_DEVICE"]))
    assert device.value
    stack.callback(libnfc.nfc_close, device)
    assert libnfc.nfc_initiator_init(device) == 0
    target = ctypes.create_string_buffer(1024)
    assert (
        libnfc.nfc_initiator_select_passive_target(device, Modulation(TYPE_A, AT_106_KBIT), None, size(0), target) == 1
    )

    def transceive(command):
        response = ctypes.create_string_buffer(264)
        count = libnfc.nfc_initiator_transceive_bytes(device, command, size(len(command)), response, size(264), 0)
        return response.raw[:count]

    assert [transceive(SELECT_TYPE_4), transceive(SELECT_NDEF)] == [b"\x90\x00"] * 2
    assert transceive(bytes.fromhex("00b00000f0")) == image.memory[:0xF0] + b"\x90\x00"
