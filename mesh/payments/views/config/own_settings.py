"""A register's own choice of card terminal and language, which takes precedence over the office's.

The register and the office both apply these rules, so what the office shows is what the register offers. A process
states its own settings by confirming their id with its first heartbeat (docs/spec/updates.md).
"""

import hashlib
from dataclasses import dataclass
from enum import StrEnum
from itertools import product, starmap
from typing import Final

from mesh.payments.entries.confirmation import UPDATE_ID_BYTES
from mesh.payments.views.config.bars import Bar
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.settings import REGISTER_LANGUAGES

OWN_TRANSLATION: Final = "file"
_LANGUAGES: Final = ("", *REGISTER_LANGUAGES, OWN_TRANSLATION)


class Terminal(StrEnum):
    UNSET = ""
    NONE = "none"
    BY_HAND = "by hand"
    CONNECTED = "connected"


@dataclass(frozen=True, slots=True)
class OwnSettings:
    terminal: Terminal = Terminal.UNSET
    language: str = ""
    """One of `REGISTER_LANGUAGES`, `OWN_TRANSLATION`, or empty to follow the office."""
    is_register: bool = True

    def terminal_at(self, bar: Bar | None) -> Terminal:
        """Return the terminal in effect. Whether it may be used for new payments is up to `Bars.methods`."""
        return self.terminal or (Terminal.BY_HAND if bar is not None and bar.has_terminals else Terminal.NONE)

    def language_in(self, config: VenueConfig | None) -> str:
        return self.language or (config and config.register_language) or "en"

    def confirmation_id(self, telemetry_log_id: bytes) -> int:
        """Return the id for one process. A restart thus withdraws the statement."""
        fact = telemetry_log_id + (f"{self.terminal}/{self.language}".encode() if self.is_register else b"")
        return int.from_bytes(hashlib.sha256(b"tapmesh/own-settings/" + fact).digest()[:UPDATE_ID_BYTES])


NO_REGISTER: Final = OwnSettings(is_register=False)
"""What any other program states in a register's directory."""
ALL_OWN_SETTINGS: Final = (*starmap(OwnSettings, product(Terminal, _LANGUAGES)), NO_REGISTER)
