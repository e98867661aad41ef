"""The wristbands that have paid and may still be at the reader. The next order may be another guest's."""

from typing import Final

PAID_WRISTBANDS_MAX: Final = 2
"""One that rests on the reader and one in front of it. Others have left, even if the field was never empty."""


class PaidWristbands:
    def __init__(self) -> None:
        self._uids: list[bytes] = []
        """The one that was seen last comes last."""
        self._payer = b""

    def __bool__(self) -> bool:
        return bool(self._uids)

    def __contains__(self, uid: bytes) -> bool:
        return uid in self._uids

    def hold_back(self, uid: bytes) -> None:
        self._uids = [*(other for other in self._uids if other != uid), uid][-PAID_WRISTBANDS_MAX:]

    def add_payer(self, uid: bytes) -> None:
        self._payer = uid
        self.hold_back(uid)

    def release_payer(self) -> None:
        """Let the wristband that last paid for the current order be used again without being lifted."""
        self._uids = [uid for uid in self._uids if uid != self._payer]

    def begin_order(self) -> None:
        self._payer = b""

    def clear(self) -> None:
        self._uids.clear()
