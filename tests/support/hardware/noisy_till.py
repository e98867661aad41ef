"""The real tap loop and NFC drivers, with an emulated NFC reader whose radio frames can fail."""

from contextlib import asynccontextmanager, nullcontext
from itertools import chain, repeat

import nfc.clf.pn532
import trio

from mesh.bench.pn532 import ChipState, OnAntenna, Transport, present_chip
from mesh.bench.radio_errors import FrameError, memory_error
from reader.chips import pcsc, radio
from reader.chips.pcsc_library import SlotState
from reader.chips.timing import LAYOUTS
from reader.hardware_test.event import ThrowawayJournal, ThrowawayVenue, open_throwaway_till
from reader.program.app import identity_of
from reader.program.tap_loop import MISSES_TO_BE_GONE, TapLoop
from reader.tap.commands import Barrier
from reader.tap.events import Balance, Green, Red
from tests.support.deadline import DEADLINE_S
from tests.support.hardware.pcsc import OK, Firmware
from tests.support.hardware.radio import frontend


class Pn532Reader:
    def __init__(self, monkeypatch, driver=nfc.clf.pn532.Device):
        monkeypatch.setattr(radio, "FIELD_OFF_S", 0)
        self.board = Transport()
        self.antenna = radio.Radio(frontend(self.board, driver))

    def present(self, band, errors):
        self.board.radio_errors = errors
        self.board.chip = present_chip(band)


class PcscReader:
    """Stands in for pcscd's context and connection. As the worst case, the firmware never retransmits."""

    def __init__(self, monkeypatch, model):
        self._model = model
        self._insertions = 0
        monkeypatch.setattr(pcsc, "Context", lambda: self)
        monkeypatch.setattr(pcsc, "_claim", nullcontext)
        monkeypatch.setattr(pcsc, "has_buzzer", lambda model: False)
        self.antenna = pcsc.PcscAntenna("")

    def present(self, band, errors):
        def answer(command):
            is_refused = self._chip.error is FrameError.REFUSED_COMMAND
            return memory_error(command, is_type_2=False) if is_refused else band.transceive(command)

        self._is_type_2 = band.image.chip in LAYOUTS
        self._chip = present_chip(band) if self._is_type_2 else OnAntenna(b"", radio.ISO_DEP_BIT, answer, band.reset)
        self._firmware = Firmware(band, lambda command, _: self._chip.exchange(command, next(errors)) or b"")
        self._insertions += 1
        self.reset()

    def transmit(self, apdu):
        self._chip.error = None
        response = self._firmware.transmit(apdu)
        if self._chip.error is not FrameError.GARBLED_RESPONSE:
            return response
        if not self._is_type_2:
            return b"\x63\x00"
        if "ACR122" in self._model:
            return b"\xd5\x43\x02" + OK
        return response.replace(b"\x96\x02\x00", b"\x96\x02\x01", 1)[:-3] + bytes([response[-3] ^ 1]) + OK

    def reset(self):
        self._firmware.reset()
        self._chip.reset()
        self._chip.state = ChipState.SELECTED

    def reader_names(self):
        return [self._model]

    def wait_for_change(self, reader, known, timeout_ms):
        return SlotState(self._insertions << 16 | 0x20, self._firmware.atr)

    def connect(self, reader):
        return self

    def close(self, *, reset=False):
        pass


class NoisyTill:
    """The tap loop's antenna and display. A wristband is visible from :meth:`tap` until the first verdict."""

    def __init__(self, reader, venue, commands):
        self.reader, self.venue, self._commands = reader, venue, commands
        self.activate, self.close = reader.antenna.activate, reader.antenna.close
        self.screens, self.exchanges = [], 0
        self._is_tapping, self._misses = False, 0

    async def tap(self, band, order=None, errors=()):
        """Return the verdict: a screen, or the reason why the chip cannot be read. `errors` has one per exchange."""
        if order is not None:
            await self._commands.send(order)
        await self._commands.send(Barrier(armed := trio.Event()))
        await armed.wait()
        self.screens, self.exchanges, self._ended = [], 0, trio.Event()
        self.reader.present(band, self._count(errors))
        self._is_tapping = True
        with trio.fail_after(DEADLINE_S):
            await self._ended.wait()
        return self.screens[-1]

    def _count(self, errors):
        for error in chain(errors, repeat(None)):
            self.exchanges += 1
            yield error

    def poll(self, *, keep_field=False):
        self._misses += 1
        return self.reader.antenna.poll() if self._is_tapping and self._misses > MISSES_TO_BE_GONE else None

    def show(self, screen, stages_ms):
        self.screens.append(screen)
        if isinstance(screen, Green | Red | Balance | str):
            self._is_tapping, self._misses = False, 0
            self._ended.set()

    def show_foreign_tag(self, reason):
        self.show(reason, {})


@asynccontextmanager
async def open_noisy_till(reader):
    async with open_throwaway_till() as device, trio.open_nursery() as nursery:
        venue = ThrowawayVenue(device.views, lambda log_id: "till")
        send, receive = trio.open_memory_channel(2)
        till = NoisyTill(reader, venue, send)
        till.loop = TapLoop(till, ThrowawayJournal(device), venue, identity_of(device), till, device.surroundings)
        nursery.start_soon(till.loop.run, receive)
        yield till
        nursery.cancel_scope.cancel()
