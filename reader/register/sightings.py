"""The records that a till has read from wristbands although no valid entry wrote them.

They prove purchases at bars that are out of reach, so a later `reissue` must know them, also after a restart. They can
only reduce a reissue, and are therefore stored without their signatures, as a plain sequence of 42-byte records.
The file is not synced, so that no tap waits for it: after a power cut, present the wristband again.
"""

import os
from collections import deque
from contextlib import suppress
from typing import Final

from mesh.core.kinds import Role
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import RECORD_BYTES, BadWristbandRecord, decode_record, record_hash
from mesh.payments.running.device import Device
from reader.wristbands.authorisation import PresentedWristband
from reader.wristbands.statement import records_on_chip

SIGHTINGS_FILE: Final = "sightings.bin"
SIGHTINGS_MAX: Final = 20_000
"""The number of records that a reissue considers, from the end of the file."""


class Sightings:
    """A till's unlogged records. If the disk fails, they last until the process ends."""

    def __init__(self, device: Device) -> None:
        self._device, self._path = device, device.identity.directory / SIGHTINGS_FILE
        self._records = deque[bytes](maxlen=SIGHTINGS_MAX)
        with suppress(OSError), self._path.open("r+b") as file:
            size = file.seek(0, os.SEEK_END) // RECORD_BYTES * RECORD_BYTES
            file.truncate(size)  # An interrupted append would misalign all later records.
            file.seek(max(0, size - SIGHTINGS_MAX * RECORD_BYTES))
            self._records.extend(iter(lambda: file.read(RECORD_BYTES), b""))

    def add(self, presented: PresentedWristband) -> None:
        """Store the wristband's unlogged records. This blocks, so call it in a worker thread."""
        if Role.TILL not in self._device.certificate.roles:
            return
        with self._device.views.changing:
            logged = {transaction.written for transaction in self._device.cards.account(presented.card).counted}
        records = (record.encode() for record in records_on_chip(presented))
        unlogged = (data for data in records if record_hash(data)[:HASH_PREFIX_BYTES] not in logged)
        new = [data for data in unlogged if data not in self._records]
        if new:
            self._records.extend(new)
            with suppress(OSError), self._path.open("ab") as file:
                file.write(b"".join(new))

    def of(self, card: bytes) -> list[bytes]:
        """Return the stored records of one wristband."""
        records = []
        for data in self._records.copy():
            with suppress(BadWristbandRecord):
                if card in data and decode_record(data).card == card:
                    records.append(data)
        return records
