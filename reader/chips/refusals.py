"""Tells a chip's lasting refusal from a radio error: only the former repeats after a fresh activation."""

from typing import Final

from reader.chips.profile import AuthenticationFailed, ChipRefused

REFUSALS_MAX: Final = 3
"""Activations in which a chip must refuse. Two errors in a row are not rare at the edge of the field."""


class RefusalCounter:
    """Counts the refusals of the chip on the reader."""

    def __init__(self) -> None:
        self._uid: bytes | None = None
        self._count = 0

    @property
    def has_repeated(self) -> bool:
        return self._count > 1

    def confirm(self, uid: bytes | None, refusal: ChipRefused) -> bool:
        """Count a refusal. Return True if it stands, or False if the chip should be activated again."""
        self._count = self._count + 1 if uid == self._uid else 1
        self._uid = uid
        return self._count >= REFUSALS_MAX or isinstance(refusal, AuthenticationFailed)

    def clear(self) -> None:
        self._count = 0
