"""Where the bar's own screen is served. The web server is slow to import, and `doctor` needs only these."""

from typing import Final

LOOPBACK: Final = "127.0.0.1"
KEY_FILE: Final = "screen.key"
KEY_MEANING: Final = "the screen key"
