"""A wristband image behind an emulated radio."""

from __future__ import annotations

from collections.abc import Callable

from reader.chips.emulator import ANSWERS_TO_SELECT, BlockLink, activate_chip
from reader.chips.image import CardImage
from reader.chips.profile import ChipProfile, WristbandContext
from reader.chips.radio import Radio
from reader.chips.timing import FRAME_BYTES, FRAME_HEAD_BYTES, LAYOUTS
from tests.support.hardware.pn532 import OnAntenna

CARD = WristbandContext(b"\x11" * 8, b"\x22" * 4, b"m" * 16)


class Memory:
    """A wristband image with an emulated chip that applies writes to it."""

    def __init__(self, image: CardImage) -> None:
        self.image = image

    def on_antenna(self) -> OnAntenna:
        """Newly activated."""
        return OnAntenna(self.image.uid, *self._kind())

    def _kind(self) -> tuple[int, Callable[[bytes], bytes | None]]:
        chip, execute = self.image.chip, activate_chip(self.image)

        def answer(command: bytes) -> bytes:
            response = execute(command, self.image.memory)
            self.image = response.applied(self.image)
            return response.data

        if chip in LAYOUTS:
            return 0x00, answer
        link = BlockLink(FRAME_BYTES[chip] - FRAME_HEAD_BYTES)

        def framed(frame: bytes) -> bytes | None:
            if frame[0] == 0xE0:
                return ANSWERS_TO_SELECT[chip]
            reply, command = link.receive(frame)
            return reply if command is None else link.answer(answer(command))

        return 0x20, framed


def find(radio: Radio) -> ChipProfile:
    found = radio.poll()
    assert found is not None
    chip = radio.activate(found)
    chip.select()
    chip.enter(CARD)
    return chip
