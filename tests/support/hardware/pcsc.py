"""The real pcscd with vsmartcard's virtual reader (vpcd), and emulated wristbands that connect to it.

vpcd listens on all addresses, so pcscd gets a network namespace and a /run of its own. Clients reach its socket through
/proc. The wristband also plays the reader's firmware, which answers the commands of class FF.
"""

import os
import shutil
import socket
import subprocess
import threading
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest

from reader.chips.emulator import activate_chip
from reader.chips.image import load_image, save_image
from reader.chips.pcsc_library import Context, SlotState
from reader.chips.timing import LAYOUTS
from tests.support.deadline import DEADLINE_S
from tests.support.hardware.radio import Memory
from tests.support.network.lan import Namespace, unavailable_reason
from tests.support.prerequisites import unless_system
from tests.support.processes.programs import eventually

DRIVER = Path("/usr/lib/pcsc/drivers/serial/libifdvpcd.so")
PORT = 35963
SERIAL = os.getpid()
"""Part of each reader's name. Programs claim a name for the whole machine, on which other tests are running."""
ACR1252U = "ACS ACR1252 Dual Reader PICC"
ISO_DEP_ATR = bytes.fromhex("3b8180018080")
NTAG21X_ATR = bytes.fromhex("3b8f8001804f0ca0000003060300030000000068")
SEND_ATR = b"\x04"
OK = b"\x90\x00"
SUCCEEDED = bytes.fromhex("c003009000")
SILENT = bytes.fromhex("c003016401")


class Pcscd:
    """A pcscd that can be restarted. `socket` stays valid across restarts."""

    def __init__(self, directory):
        self.namespace, self.socket, self.process = Namespace(), directory / "pcscd.comm", None
        self.namespace.ip("link set lo up")
        self._configuration = directory / "reader.conf.d"
        self._configuration.mkdir()

    def start(self, name=ACR1252U):
        lines = f'FRIENDLYNAME "{name} ({SERIAL})"\n'
        lines += f"DEVICENAME /dev/null:{PORT:#x}\nLIBPATH {DRIVER}\nCHANNELID {PORT:#x}\n"
        (self._configuration / "vpcd").write_text(lines if name else "")
        # Without /dev/bus, this pcscd cannot claim the machine's real readers.
        script = "mount -t tmpfs none /run && { [ ! -d /dev/bus ] || mount -t tmpfs none /dev/bus; } && "
        script += 'exec pcscd --foreground --config "$0"'
        command = [*self.namespace.inside, "unshare", "--mount", "sh", "-c", script, self._configuration]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        root = Path(f"/proc/{self.process.pid}/root")

        def is_listening():
            with suppress(subprocess.TimeoutExpired):
                pytest.fail(f"pcscd exited with {self.process.wait(0.01)}")
            is_private = (root / "run").stat().st_dev != Path("/run").stat().st_dev
            with socket.socket(socket.AF_UNIX) as probe:
                return is_private and probe.connect_ex(str(root / "run/pcscd/pcscd.comm")) == 0

        eventually(is_listening)
        self.socket.symlink_to(root / "run/pcscd/pcscd.comm")

    def stop(self):
        if self.process is not None:
            self.socket.unlink(missing_ok=True)
            self.process.kill()
            self.process.wait(DEADLINE_S)
            self.process = None

    def until_empty(self, slot=0):
        """Wait until pcscd, which polls vpcd, has noticed a removal."""
        with closing(Context()) as context:
            name, state = context.reader_names()[slot], SlotState()
            while (state := context.wait_for_change(name, known := state, DEADLINE_S * 1000)).has_card:
                assert state is not known, "the wristband was not removed"

    @contextmanager
    def presenting(self, band, intercept=lambda command, respond: respond(command), slot=0):
        """Hold a wristband on the reader. It leaves early if `intercept` returns None instead of a response."""
        with self.namespace.entered():
            connection = socket.create_connection(("127.0.0.1", PORT + slot), DEADLINE_S)
        connection.settimeout(None)
        thread = threading.Thread(target=_serve, args=(connection, Firmware(band, intercept)), daemon=True)
        thread.start()
        try:
            yield
        finally:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
            thread.join(DEADLINE_S)
            connection.close()


class Slot:
    """One of vpcd's two slots, as an antenna for image files."""

    def __init__(self, daemon, number):
        self._daemon, self._number, self.device = daemon, number, f"pcsc:({SERIAL}) 00 0{number}"

    @contextmanager
    def presenting(self, path):
        band = Memory(load_image(path))

        def remember(command, respond):
            before, response = band.image, respond(command)
            if band.image.memory != before.memory:
                band.image = band.image.remembering(before.memory)  # For attempts at a rollback.
            return response

        with self._daemon.presenting(band, remember, self._number):
            yield
        save_image(path, band.image)
        self._daemon.until_empty(self._number)


def activate(band):
    """Return the command handler of a freshly powered chip, whose writes change `band`."""
    execute = activate_chip(band.image)

    def respond(command):
        response = execute(command, band.image.memory)
        band.image = response.applied(band.image)
        return response.data

    return respond


class Firmware:
    """A wristband on an ACR1252U or ACR122U. Responses have the form of those captured from an ACR1252U."""

    def __init__(self, band: Memory, intercept=lambda command, respond: respond(command)):
        self._band, self._intercept = band, intercept
        self.atr = NTAG21X_ATR if band.image.chip in LAYOUTS else ISO_DEP_ATR
        self.reset()

    def reset(self):
        self._respond, self.in_session = activate(self._band), False

    def transmit(self, apdu):
        match apdu[:4].hex():
            case "ffca0000":
                return self._band.image.uid + OK
            case "ffc20000":
                self.in_session = apdu[5] == 0x81
                return SUCCEEDED + OK
            case "ffc20002":
                return SUCCEEDED + bytes.fromhex("8f0100") + OK
            case "ffc20001" if self.in_session:
                if (data := self._intercept(apdu[7:], self._respond)) is None:
                    return None
                framing = bytes([0x92, 1, 4 if len(data) == 1 else 0, 0x96, 2, 0, 0, 0x97, len(data)])
                return (SUCCEEDED + framing + data if data else SILENT) + OK
            case "ff000000":
                if (data := self._intercept(apdu[7:], self._respond)) is None:
                    return None
                # A PN532 that checks CRCs reports a 4-bit response as a CRC error.
                return b"\xd5\x43" + (b"\x00" + data if len(data) > 1 else b"\x02" if data else b"\x01") + OK
            case _:
                return self._intercept(apdu, self._respond)


def _serve(connection, firmware):
    def receive(count):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)  # Otherwise each APDU takes 47 ms.
        return connection.recv(count, socket.MSG_WAITALL)

    with suppress(OSError):
        while (length := receive(2)) and (message := receive(int.from_bytes(length, "big"))):
            if len(message) == 1 and message != SEND_ATR:
                firmware.reset()
                continue
            response = firmware.atr if message == SEND_ATR else firmware.transmit(message)
            if response is None:
                break
            connection.sendall(len(response).to_bytes(2, "big") + response)
        connection.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def pcscd(tmp_path_factory, monkeypatch):
    """A stopped pcscd, which this process and the programs that it starts will use."""
    unless_system(has=bool(shutil.which("pcscd")) and DRIVER.exists(), lacking="pcscd or vsmartcard-vpcd is missing")
    unless_system(has=not (reason := unavailable_reason()), lacking=reason)
    # The library reads the variable only once, so the path must be the same for all tests of a process.
    directory = tmp_path_factory.getbasetemp() / "pcscd"
    directory.mkdir()
    daemon = Pcscd(directory)
    monkeypatch.setenv("PCSCLITE_CSOCK_NAME", str(daemon.socket))
    yield daemon
    daemon.stop()
    daemon.namespace.close()
    shutil.rmtree(directory)
