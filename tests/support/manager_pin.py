"""The manager's PIN of a real event, and one for configurations that tests write themselves."""

from functools import partial
from pathlib import Path

import trio

from mesh.office.manager_pin import read_pin
from mesh.office.state import load_office
from mesh.payments.entries.staff import SALT_BYTES, hash_pin

PIN = "40718265"
STORED_PIN = bytes(SALT_BYTES) + hash_pin(PIN, bytes(SALT_BYTES))


def manager_pin(office: Path) -> str:
    pin = read_pin(office, trio.run(partial(load_office, office, read_only=True)).config)
    assert pin is not None
    return pin
