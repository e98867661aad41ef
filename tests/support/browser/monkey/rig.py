"""A real register with its page in Chromium. Each action returns once the page and the reader are at rest."""

import socket
import time
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from enum import StrEnum
from pathlib import Path

from mesh.core.kinds import Kind
from mesh.shell.storage.store import OWN_FILE
from reader.chips.emulator import NO_WAITING, Emulator, PulledAway
from reader.chips.image import blank_image, load_image, save_image, slot_records
from reader.chips.loopback import FRAME_BYTES_MAX, PING, SENS_REQ
from tests.support.browser.touch_screen import Fingers
from tests.support.deadline import DEADLINE_S
from tests.support.devices.stored_logs import StoredLogs
from tests.support.manager_pin import manager_pin
from tests.support.processes.commands import CATALOGUE, STAFF
from tests.support.processes.deployment import HOST, Reader, create_office, enrol, publish_list
from tests.support.processes.panel_clock import expire_panels
from tests.support.processes.programs import free_tcp_ports

PRICES = {"Beer": 900, "Fries": 350, "Cider": 600}
CUP = 200
PRICE_LIST = """product;price;staff;vat;vat away;deposit
Beer;9;4;19;;
Fries;3.50;;19;7;
Cider;6;;19;;Cup
Cup;2;;;;
"""
STAFF_LIST = "name;pin;supervisor\nAnna;4711;\nBen;8264;yes\n"
CASHIER_PIN, SUPERVISOR_PIN = "4711", "8264"
BALANCES = {"rich": 90, "other": 50, "poor": 4}
"""The wristbands, and what another till has put on them."""
NEW_WRISTBAND = "new"
"""A blank one, which only the last guest taps."""
RECORD_BYTES = 106
"""A wristband that is pulled away after these has its whole record, which the reader has not seen."""
SOUND_ALLOWED = "--autoplay-policy=no-user-gesture-required"
"""Otherwise a hint about sound takes the place of the last result."""

_PROBE = Path(__file__).with_name("probe.js").read_text(encoding="utf-8")
_LOOK_MS = 1000 * DEADLINE_S // 2
_PAUSE_MS = 60_000
_POLLS = 3
"""After two whole polls, the reader has finished with a wristband that stays, or has missed one that left."""
_ACTIVATION = b"\xe0"
"""RATS, with which a reader begins to work on a chip."""
_MONEY = {Kind.SALE, Kind.TAP, Kind.ABORT, Kind.CARD_REFUND}


class Post(StrEnum):
    """What a register is used as. Only the bar has a staff list."""

    BAR = "reader"
    TILL = "till"
    BAR_AND_TILL = "reader till"


def minor(text):
    return int(100 * Decimal(text.replace("−", "-")))


@dataclass(frozen=True)
class Button:
    area: str
    """The class of its container, such as `actions` on the card or `keys` on the desk."""
    label: str
    amount: str
    x: float
    y: float


@dataclass(frozen=True)
class View:
    """What staff see. `state` is the reader's state for this screen, and `commands` were sent since the last view."""

    light: str
    word: str
    amount: str
    text: str
    note: str
    receipt: str
    side: str
    title: str
    typed: str
    draft: str
    """The amount on the Pay button, which is empty without an order."""
    lit_choices: list[str]
    buttons: list[Button]
    commands: list[str]
    state: dict

    def within(self, *areas):
        return [button for button in self.buttons if button.area in areas]

    @property
    def takes_orders(self):
        return bool({"sale", "topup"} & {*self.state["choices"]})

    def __str__(self):
        desk = f" | {self.title or self.side}" if self.side not in {"keys", "type"} else ""
        actions = [button.label for button in self.within("actions")]
        return f"{self.light} {self.word} {self.amount} | {self.text} {actions}{desk}"


class Rig:
    def __init__(self, post, directory, stack, browser):
        office = create_office(directory / "event")
        self.manager_pin = manager_pin(office)
        self._directory, (self._port,) = directory, free_tcp_ports(1)
        self.chip_balances = {name: 100 * balance for name, balance in BALANCES.items()}
        self._fund_wristbands(Reader(enrol(office, "Entrance", "till"), stack))
        publish_list(office, CATALOGUE, PRICE_LIST)
        if post is Post.BAR:
            publish_list(office, STAFF, STAFF_LIST)
        self._reader = Reader(enrol(office, "Register", *post.split()), stack)
        self.page = browser.open("about:blank", 800, 480)
        self.page.call("Page.enable")
        self.page.call("Page.addScriptToEvaluateOnNewDocument", source=_PROBE)
        self.page.navigate(self._start())
        self.page.watch_errors()
        self.page.until("document.querySelector('.sell .go') !== null")

    def _fund_wristbands(self, till):
        till.start()
        for name, balance in BALANCES.items():
            assert till.tap(f"topup {balance}", name)["event"] == "green"
        till.program.kill()
        save_image(self._directory / NEW_WRISTBAND, blank_image())

    def _start(self):
        program = self._reader.start("--screen", str(self._port), "--card-terminal", "by hand")
        return program.first("screen")["address"]

    # -- Actions --

    def touch(self, button):
        self.page.touch_at(button.x, button.y)

    def type(self, digits):
        Fingers(self.page, connects=False).type(digits)

    def tap(self, name, tear_after_bytes=None):
        """Present a wristband until the reader has finished with it, or pull it away during a write."""

        def on_write(event, count):
            if event in {"programmed", "torn"} and count == RECORD_BYTES:
                records = filter(None, slot_records(load_image(self._directory / name).memory, is_keyed=False))
                self.chip_balances[name] = max(records, key=lambda record: record.seq).balance

        emulator = Emulator(self._directory / name, self._reader.nfc_port, NO_WAITING, tear_after_bytes, on_write)
        device = emulator._frontend.device
        receive, polls, deadline = device._recv_data, 0, time.monotonic() + DEADLINE_S

        def receive_until_ignored(*arguments):
            nonlocal polls
            assert time.monotonic() < deadline, "the reader never finished with the wristband"
            frame = receive(*arguments)
            polls = 0 if frame[1].startswith(_ACTIVATION) else polls + (frame[1] == SENS_REQ)
            if polls == _POLLS:
                raise PulledAway("the tap is over")
            return frame

        device._recv_data = receive_until_ignored
        with suppress(PulledAway):
            emulator.run()
        self._await_empty_polls(_POLLS - 1)  # `look` waits for another.

    def restart(self):
        """Cut the register's power. The page stays open."""
        self._reader.program.kill()
        self.page.until("document.body.innerText.includes('The register is not responding')")
        self._start()

    def reload(self):
        self.page.reload()
        self.page.until("document.querySelector('.sell .go') !== null")

    def pause(self):
        """Let a minute pass for the page, and end the reader's message or result."""
        expire_panels()
        self.page.run(f"probe.advance({_PAUSE_MS})")

    def _await_empty_polls(self, count):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as field:
            field.bind((HOST, self._reader.nfc_port))
            field.settimeout(DEADLINE_S)
            while count:
                frame, sender = field.recvfrom(FRAME_BYTES_MAX)
                if frame.startswith(PING.encode()):
                    field.sendto(frame, sender)
                count -= frame.split()[1:] == [SENS_REQ.hex().encode()]

    # -- Observations --

    def look(self, *, is_after_touch=False):
        """Wait until all is at rest, and return the view."""
        seen = self.page.run(f"probe.look({_LOOK_MS})") if is_after_touch else None
        if seen is None:
            self.page.run("probe.untilProcessed()")
            self._await_empty_polls(1)  # The reader does its own work before each poll.
            seen = self.page.run(f"probe.lookWithReader({_LOOK_MS})")
        assert seen.pop("errors") == []
        return View(**seen | {"buttons": [Button(**button) for button in seen["buttons"]]})

    def money_entries(self):
        stored = StoredLogs(self._reader.directory)
        own_logs = (log for log in stored.logs() if log.file == OWN_FILE)
        return {
            seen.entry.id: seen.entry for log in own_logs for seen in stored.entries(log) if seen.entry.kind in _MONEY
        }
