"""The records that a till has read from wristbands although no valid entry wrote them.

They prove purchases at bars that are out of reach, so a later `reissue` must know them, also after a restart. They can
only reduce a reissue, and are therefore stored without their signatures, as a plain sequence of 42-byte records.
The file is not synced, so that no tap waits for it: after a power cut, present the wristband again.

Every register also stores the slots that it could not verify (:mod:`reader.tap.unverified_reads`), in a second file.
"""

import os
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.core.kinds import Role
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import (
    RECORD_BYTES,
    SIGNED_RECORD_BYTES,
    BadWristbandRecord,
    decode_record,
    record_hash,
)
from mesh.payments.running.device import Device
from reader.card import UnreadableWristband
from reader.tap.unverified_reads import UNVERIFIED_READS_MAX
from reader.wristbands.authorisation import PresentedWristband
from reader.wristbands.statement import records_on_chip

SIGHTINGS_FILE: Final = "sightings.bin"
SIGHTINGS_MAX: Final = 20_000
"""The number of records that a reissue considers, from the end of the file."""
UNVERIFIED_FILE: Final = "unverified.bin"


def _read_latest(path: Path, row_bytes: int, rows_max: int) -> deque[bytes]:
    rows = deque[bytes](maxlen=rows_max)
    with suppress(OSError), path.open("r+b") as file:
        size = file.seek(0, os.SEEK_END) // row_bytes * row_bytes
        file.truncate(size)  # An interrupted append would misalign all later rows.
        file.seek(max(0, size - rows_max * row_bytes))
        rows.extend(iter(lambda: file.read(row_bytes), b""))
    return rows


def _append_new(path: Path, rows: deque[bytes], candidates: Iterable[bytes]) -> None:
    if new := [row for row in candidates if row not in rows]:
        rows.extend(new)
        with suppress(OSError), path.open("ab") as file:
            file.write(b"".join(new))


class Sightings:
    """A till's unlogged records. If the disk fails, they last until the process ends."""

    def __init__(self, device: Device) -> None:
        self._device, self._path = device, device.identity.directory / SIGHTINGS_FILE
        self._records = _read_latest(self._path, RECORD_BYTES, SIGHTINGS_MAX)
        self._unverified_path = device.identity.directory / UNVERIFIED_FILE
        self._unverified = _read_latest(self._unverified_path, 2 * SIGNED_RECORD_BYTES, UNVERIFIED_READS_MAX)

    def unverified_slots(self) -> list[tuple[bytes, bytes]]:
        """Return the latest reads whose writer was unknown. Some may have been logged since."""
        return [(row[:SIGNED_RECORD_BYTES], row[SIGNED_RECORD_BYTES:]) for row in self._unverified]

    def add(self, presented: PresentedWristband) -> None:
        """Store the wristband's unlogged records. This blocks, so call it in a worker thread."""
        view = presented.view
        if isinstance(view, UnreadableWristband) and view.slots is not None and view.names_card(presented.card):
            _append_new(self._unverified_path, self._unverified, [b"".join(view.slots)])
        if Role.TILL not in self._device.certificate.roles:
            return
        with self._device.views.changing:
            logged = {transaction.written for transaction in self._device.cards.account(presented.card).counted}
        records = (record.encode() for record in records_on_chip(presented))
        unlogged = (data for data in records if record_hash(data)[:HASH_PREFIX_BYTES] not in logged)
        _append_new(self._path, self._records, unlogged)

    def of(self, card: bytes) -> list[bytes]:
        """Return the stored records of one wristband."""
        records = []
        for data in self._records.copy():
            with suppress(BadWristbandRecord):
                if card in data and decode_record(data).card == card:
                    records.append(data)
        return records
