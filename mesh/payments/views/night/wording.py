"""The formats of amounts and times in the night report's sentences."""

from datetime import datetime
from typing import Final

from msgspec import Struct

from mesh.payments.formats.currency import Currency

_RECENT_MS: Final = 12 * 3600 * 1000


class Wording(Struct, frozen=True):
    currency: Currency
    now_ms: int

    def money(self, amount_minor: int) -> str:
        return self.currency.format(amount_minor)

    def clock(self, time_ms: int) -> str:
        """Format a time in the local time zone, with its date unless it is recent. Devices can sign any time."""
        try:
            moment = datetime.fromtimestamp(time_ms / 1000).astimezone()
        except ValueError, OverflowError, OSError:
            return "an invalid time"
        return moment.strftime("%H:%M" if abs(self.now_ms - time_ms) < _RECENT_MS else "%Y-%m-%d %H:%M")
