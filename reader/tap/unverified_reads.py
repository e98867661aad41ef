"""The wristbands that a register has declined because it lacked their writer's certificate.

That writer may be lost before it syncs, and its record is then the only evidence of the tap. But the record cannot be
logged yet: anyone can make one that names an unknown key, and a SIGHTING is believed. So the register keeps the slots,
and reads them again once it has a key with that id (spec/tap.md, "Payouts and sightings").
"""

from collections.abc import Iterable
from typing import Final

from reader.card import KeysById, UnreadableWristband, ValidWristband, read_card

UNVERIFIED_READS_MAX: Final = 1_000


class UnverifiedReads:
    """The latest of those reads."""

    def __init__(self) -> None:
        self._writers: dict[tuple[bytes, bytes], bytes] = {}

    def add(self, view: UnreadableWristband) -> None:
        if view.unproven is not None and view.slots is not None:
            self._writers[view.slots] = view.unproven.reader
        if len(self._writers) > UNVERIFIED_READS_MAX:
            del self._writers[next(iter(self._writers))]

    def restore(self, reads: Iterable[tuple[bytes, bytes]]) -> None:
        """Add the slots that an earlier process has stored."""
        for slots in reads:
            if isinstance(view := read_card(slots, lambda writer: ()), UnreadableWristband):
                self.add(view)

    def pop_verified(self, keys_by_id: KeysById) -> tuple[ValidWristband, tuple[bytes, bytes]] | None:
        """Examine one read whose writer has become known, so that no tap waits long. Return it if it is valid."""
        slots = next((slots for slots, writer in self._writers.items() if keys_by_id(writer)), None)
        if slots is None:
            return None
        del self._writers[slots]
        view = read_card(slots, keys_by_id)
        if isinstance(view, UnreadableWristband):
            self.add(view)  # The other slot may be from a further unknown writer.
        return (view, slots) if isinstance(view, ValidWristband) else None
