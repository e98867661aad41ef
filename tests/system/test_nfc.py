"""Emulated wristbands through the real NFC stack: reads, writes, torn writes and loopback binding."""

import json
import os
import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import nfc.clf
import nfc.clf.udp
import pytest
from nfc.clf import RemoteTarget

from mesh.payments.entries.wristband_record import SIGNED_RECORD_BYTES
from reader.chips.image import load_image
from reader.chips.loopback import LoopbackReader
from reader.chips.profile import ChipLost, ChipProfile, DetectedChip, NoReaderDevice
from reader.chips.radio import Radio, open_radio
from tests.support.processes.commands import WRISTBAND
from tests.support.processes.programs import Program, free_udp_port, run, run_ok

OLD, NEW = b"\x01" * SIGNED_RECORD_BYTES, bytes(range(1, SIGNED_RECORD_BYTES + 1))
POLLS_MAX = 2000


@pytest.fixture
def port() -> int:
    return free_udp_port()


@pytest.fixture
def radio(port: int) -> Iterator[Radio]:
    with closing(open_radio(f"udp:127.0.0.1:{port}")) as opened:
        yield opened


def wristband(image: Path, port: int, *options: str) -> Program:
    program = Program(WRISTBAND, "run", "--port", str(port), "--image", image, "--no-waiting", "--json", *options)
    program.until("ready")
    return program


def find(radio: Radio) -> ChipProfile:
    """Activate the wristband that is there; a poll may get lost on a busy machine, as on air."""
    for _ in range(POLLS_MAX):
        found = radio.poll()
        if found is not None:
            chip = radio.activate(found)
            chip.select()
            return chip
    raise AssertionError("no wristband answered")


def addresses_of(port: int) -> set[str]:
    """Return the addresses bound to this UDP port, in the notation of /proc/net/udp."""
    rows = [line.split() for line in Path("/proc/net/udp").read_text().splitlines()[1:]]
    local = [row[1].split(":") for row in rows]
    return {address for address, number in local if int(number, 16) == port}


def test_a_wristband_is_read_written_and_read_back(tmp_path: Path, port: int, radio: Radio) -> None:
    with wristband(tmp_path / "band", port, "--chip", "ntag424"):
        chip = find(radio)
        assert chip.capacity == SIGNED_RECORD_BYTES
        assert chip.read_slots() == (bytes(SIGNED_RECORD_BYTES), bytes(SIGNED_RECORD_BYTES))
        chip.write_slot(1, NEW)
        assert chip.read_slot(1) == NEW
        assert find(radio).read_slots() == (bytes(SIGNED_RECORD_BYTES), NEW)


def test_wristband_keeps_its_identity_and_memory_across_restarts(tmp_path: Path, port: int, radio: Radio) -> None:
    identities = []
    for _ in range(2):
        with wristband(tmp_path / "band", port):
            chip = find(radio)
            identities.append(chip.select())
            chip.write_slot(0, NEW)
    assert identities[0] == identities[1] and load_image(tmp_path / "band").memory[:SIGNED_RECORD_BYTES] == NEW


@pytest.mark.proves("S1.17")
@pytest.mark.parametrize("count", [0, 1, 16, 42, 105])
def test_a_wristband_pulled_away_in_a_write_holds_exactly_what_was_programmed(
    tmp_path: Path, port: int, radio: Radio, count: int
) -> None:
    with wristband(tmp_path / "band", port):
        find(radio).write_slot(0, OLD)
    with wristband(tmp_path / "band", port, "--tear-after", str(count)) as band:
        chip = find(radio)
        with pytest.raises(ChipLost):
            chip.write_slot(0, NEW)
        assert band.until("torn")["bytes"] == count and band.wait() == 0
    with wristband(tmp_path / "band", port):
        assert find(radio).read_slots() == (NEW[:count] + OLD[count:], bytes(SIGNED_RECORD_BYTES))


@pytest.mark.parametrize("chip", ["ntag213", "ntag424"])
def test_emulator_that_misses_every_radio_deadline_is_not_taken_for_a_removed_wristband(
    tmp_path, port, radio, chip, monkeypatch
):
    send, receive = nfc.clf.udp.Device._send_data, nfc.clf.udp.Device._recv_data
    missed = []

    def freeze_and_send(*arguments):
        os.kill(band.process.pid, signal.SIGSTOP)
        send(*arguments)

    def receive_and_thaw(*arguments):
        try:
            return receive(*arguments)
        except nfc.clf.TimeoutError as error:
            missed.append(error)
            raise
        finally:
            os.kill(band.process.pid, signal.SIGCONT)

    with wristband(tmp_path / "band", port, "--chip", chip) as band, monkeypatch.context() as patch:
        patch.setattr(nfc.clf.udp.Device, "_send_data", freeze_and_send)
        patch.setattr(nfc.clf.udp.Device, "_recv_data", receive_and_thaw)
        found = radio.poll()
        assert found is not None
        assert radio.activate(found).select().uid == load_image(tmp_path / "band").uid
    assert missed


@pytest.mark.full
def test_a_wristband_killed_while_programming_is_torn_at_a_block(tmp_path: Path, port: int, radio: Radio) -> None:
    with wristband(tmp_path / "band", port, "--block-ms", "500") as band:
        chip = find(radio)
        pulling = threading.Thread(target=_kill_when_programming, args=(band,))
        pulling.start()
        with pytest.raises(ChipLost):
            chip.write_slot(0, NEW)
        pulling.join()
    memory = load_image(tmp_path / "band").memory[:SIGNED_RECORD_BYTES]
    programmed = memory.rstrip(b"\x00")
    assert NEW.startswith(programmed) and len(programmed) % 16 == 0 and len(programmed) < SIGNED_RECORD_BYTES


def _kill_when_programming(band: Program) -> None:
    band.until("programming")
    band.process.kill()


def test_slow_chip_gets_a_waiting_time_extension(tmp_path: Path, port: int, radio: Radio, monkeypatch) -> None:
    with wristband(tmp_path / "band", port, "--block-ms", "60"):
        # Retry, because a stalled machine can miss even the extended deadline. A reader that ignored the waiting time
        # extension would fail every attempt.
        for _ in range(5):
            chip = find(radio)
            with suppress(ChipLost), monkeypatch.context() as patch:
                patch.setattr("reader.chips.loopback.STALL_S_MAX", 0.0)  # Enforce the radio's deadlines.
                chip.write_slot(0, NEW)
                break
        assert find(radio).read_slot(0) == NEW


def test_endless_waiting_time_extensions_raise_chip_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    class Stalling:
        """As much of nfcpy's frontend as an activation uses, with a card that answers S(WTX) to everything."""

        max_send_data_size = 256
        device = None

        def exchange(self, data: bytearray, timeout: float) -> bytearray:
            return bytearray(b"\x05\x78\x80\xa0\x00" if data[0] == 0xE0 else b"\xf2\x3b")

    monkeypatch.setattr("reader.chips.radio.COMMAND_S_MAX", 0.05)
    chip = Radio(Stalling()).activate(DetectedChip(b"\x02" * 7, RemoteTarget("106A", sel_res=b"\x20"), 0))
    with pytest.raises(ChipLost):
        chip.select()


def test_crashed_reader_does_not_block_the_wristband(tmp_path: Path, port: int) -> None:
    with wristband(tmp_path / "band", port):
        for number in range(3):
            radio = open_radio(f"udp:127.0.0.1:{port}")
            chip = find(radio)
            chip.write_slot(0, bytes([number + 1]) * SIGNED_RECORD_BYTES)
            radio._frontend.device.socket.close()  # no RFOFF is sent: the process is gone
            radio._frontend.device.socket = None
        with closing(open_radio(f"udp:127.0.0.1:{port}")) as last:
            assert find(last).read_slot(0) == b"\x03" * SIGNED_RECORD_BYTES


def test_late_response_is_not_matched_to_the_next_command(port: int, monkeypatch) -> None:
    monkeypatch.setattr("reader.chips.loopback.STALL_S_MAX", 0.0)
    target = RemoteTarget("106A")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as band, closing(LoopbackReader(port)) as reader:
        band.bind(("127.0.0.1", port))
        target._addr = reader.addr
        with pytest.raises(nfc.clf.TimeoutError):
            reader.send_cmd_recv_rsp(target, bytearray(b"\x01"), timeout=0.001)
        band.sendto(b"106A ff", band.recvfrom(64)[1])
        with pytest.raises(nfc.clf.TimeoutError):
            reader.send_cmd_recv_rsp(target, bytearray(b"\x02"), timeout=0.001)


@pytest.mark.proves("M7")
def test_wristband_and_reader_are_bound_to_this_machine_only(tmp_path: Path, port: int, radio: Radio) -> None:
    with wristband(tmp_path / "band", port):
        find(radio)
        assert addresses_of(port) == {"0100007F"}
        own = radio._frontend.device.socket.getsockname()
        assert own[0] == "127.0.0.1" and addresses_of(own[1]) == {"0100007F"}


def test_a_second_wristband_at_one_port_is_refused_with_its_reason(tmp_path: Path, port: int) -> None:
    with wristband(tmp_path / "band", port):
        refused = run(WRISTBAND, "run", "--port", str(port), "--image", tmp_path / "other")
        assert refused.returncode == 2 and f"port {port} is in use" in refused.stderr


@pytest.mark.parametrize("path", ["udp:192.0.2.1:54321", "udp:0.0.0.0:54321", "udp:127.0.0.1:0", "udp:127.0.0.1:x"])
def test_emulated_wristbands_elsewhere_are_refused(path: str) -> None:
    with pytest.raises(NoReaderDevice, match=r"udp:127\.0\.0\.1:PORT"):
        open_radio(path)


@pytest.mark.full
def test_a_clone_is_the_same_chip_and_a_rollback_shows_an_earlier_seq(tmp_path: Path) -> None:
    band, copy = tmp_path / "band", tmp_path / "copy"
    run_ok(WRISTBAND, "new", band, "--serial", "0102030405060708")
    run_ok(WRISTBAND, "clone", band, copy)
    assert load_image(band) == load_image(copy)
    shown = json.loads(run(WRISTBAND, "show", band, "--json").stdout)
    assert (shown["serial"], shown["slots"]) == ("0102030405060708", [None, None])
    refused = run(WRISTBAND, "rollback", band, "--to", "7")
    assert refused.returncode == 2 and "never had seq 7; it can be rolled back to 0" in refused.stderr
    assert run(WRISTBAND, "new", band).returncode == 2


def test_a_file_that_is_no_wristband_is_refused(tmp_path: Path) -> None:
    (tmp_path / "junk").write_bytes(b"\x80")
    for arguments in (("show", tmp_path / "junk"), ("show", tmp_path / "missing")):
        refused = run(WRISTBAND, *arguments)
        assert refused.returncode == 2 and "wristband" in refused.stderr
