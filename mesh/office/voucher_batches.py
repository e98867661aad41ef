"""The office's saved batches of vouchers, so that a sheet can be printed again without creating more."""

import json
from pathlib import Path
from typing import Final, NamedTuple

from mesh.office.lists import VoucherBatch
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.files import make_new_directory, write_new_file

VOUCHERS_DIRECTORY: Final = "voucher-batches"


class SavedBatch(NamedTuple):
    created_ms: int
    label: str
    worth_minor: int
    numbers: list[str]


def batch_ids(venue: Path) -> list[int]:
    """Return the ids of the saved batches, newest first."""
    stems = (path.stem for path in (venue / VOUCHERS_DIRECTORY).glob("*.json"))
    return sorted(map(int, filter(str.isdecimal, stems)), reverse=True)


def load_batch(venue: Path, batch_id: int) -> SavedBatch | None:
    """Return None if the batch's file is missing or damaged."""
    try:
        return SavedBatch(**json.loads((venue / VOUCHERS_DIRECTORY / f"{batch_id}.json").read_bytes()))
    except OSError, ValueError, TypeError:
        return None


def save_batch(venue: Path, batch: VoucherBatch, label: str) -> int:
    """Store a batch, and return its id."""
    directory, batch_id = venue / VOUCHERS_DIRECTORY, max(batch_ids(venue), default=0) + 1
    if not directory.exists():
        make_new_directory(directory)
    saved = {"created_ms": unix_ms(), "label": label, "worth_minor": batch.worth_minor, "numbers": list(batch.numbers)}
    write_new_file(directory / f"{batch_id}.json", json.dumps(saved).encode(), private=True)
    return batch_id
