"""What a payment device states in the nonce of each log that it opens: its features, its night and its bar.

A genesis cannot be changed, so a new night or bar needs a new money log. :mod:`mesh.core.log_flags` has the format.
"""

from typing import Final

from mesh.core.kinds import Lane
from mesh.core.log_flags import LogFlag, flagged_prefix
from mesh.device.own_logs import ACKNOWLEDGEMENTS, OpenLogs

_COMMON_FLAGS: Final = LogFlag.READS_ACK_BATCHES
_ACKNOWLEDGEMENT_FLAGS: Final = _COMMON_FLAGS | LogFlag.ACKNOWLEDGEMENTS | LogFlag.ACKNOWLEDGES_DECISIONS


class LogNonces:
    """Sets the nonce prefixes of `logs`. Call its methods only with the lock for writing to them."""

    def __init__(self, logs: OpenLogs) -> None:
        self._logs = logs
        self._money_flags = _COMMON_FLAGS
        self._night: int | None = None
        self._bar_tag = b""
        self._set_prefixes()

    def flag_money_logs(self, flags: LogFlag) -> None:
        """Set flags in the genesis of each money log that is opened from now on."""
        self._money_flags |= flags
        self._set_prefixes()

    def enter_night(self, night: int) -> None:
        """Record further money in this night. A money log never spans two nights."""
        if night != self._night:
            self._night = night
            self._logs.finish(Lane.MONEY)
            self._set_prefixes()

    def enter_bar(self, tag: bytes) -> None:
        """Record further money for the bar with this tag. A money log never spans two bars."""
        if tag != self._bar_tag:
            self._bar_tag = tag
            self._logs.finish(Lane.MONEY)
            self._set_prefixes()

    def _set_prefixes(self) -> None:
        self._logs.set_nonce_prefix(Lane.MONEY, flagged_prefix(self._money_flags, self._night, self._bar_tag))
        self._logs.set_nonce_prefix(Lane.CONTROL, flagged_prefix(_COMMON_FLAGS, self._night))
        self._logs.set_nonce_prefix(Lane.TELEMETRY, flagged_prefix(_COMMON_FLAGS, self._night))
        self._logs.set_nonce_prefix(ACKNOWLEDGEMENTS, flagged_prefix(_ACKNOWLEDGEMENT_FLAGS, self._night))
