"""What a Raspberry Pi needs before a PN532 on its header pins 8 and 10 works. No I/O.

The facts are from "Configure UARTs" in the Raspberry Pi documentation.
"""

import re
from dataclasses import dataclass
from typing import Final

_NEW_MODELS: Final = re.compile(r"Raspberry Pi (5|500\+?|Compute Module 5)\b")
_BLUETOOTH_MODELS: Final = re.compile(r"Raspberry Pi (3|4|400|Zero W|Zero 2|Compute Module 4)\b")
_FREES_UART: Final = re.compile(r"dtoverlay=(pi3-)?(disable|miniuart)-bt\b.*")
_ENABLES_UART: Final = re.compile(r"dtparam=uart0(=on)?|dtoverlay=uart0-pi5\b.*")


@dataclass(frozen=True, slots=True)
class PiBoot:
    """A Pi's model, and the text of config.txt and cmdline.txt in its boot `directory`."""

    model: str
    directory: str
    config: str
    cmdline: str

    @property
    def header_port(self) -> str:
        """On a Pi 5, /dev/serial0 is the separate debug connector."""
        return "/dev/ttyAMA0" if _NEW_MODELS.match(self.model) else "/dev/serial0"

    def missing_steps(self) -> list[str]:
        """Return what the owner has yet to change, if anything."""
        lines = [line.partition("#")[0].replace(" ", "") for line in self.config.splitlines()]
        consoles, wanted = ["ttyAMA0"], []
        if _NEW_MODELS.match(self.model):
            if not any(map(_ENABLES_UART.fullmatch, lines)):
                wanted.append("dtparam=uart0=on")
            if "dtparam=uart0_console" in self.config or "enable_uart=1" in lines:
                consoles.append("serial0")
        else:
            consoles += ["serial0", "ttyS0"]
            if _BLUETOOTH_MODELS.match(self.model) and not any(map(_FREES_UART.fullmatch, lines)):
                wanted.append("dtoverlay=disable-bt")
            if "enable_uart=0" in lines or (wanted and "enable_uart=1" not in lines):
                wanted.append("enable_uart=1")
        steps = [f"Add the line {line} at the end of {self.directory}/config.txt, under [all]." for line in wanted]
        unwanted = {f"console={port}" for port in consoles}
        words = (word for word in self.cmdline.split() if word.partition(",")[0] in unwanted)
        return steps + [f"Remove {word} from {self.directory}/cmdline.txt." for word in words]
