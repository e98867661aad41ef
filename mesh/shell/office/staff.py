"""The office's side of the list of staff: a new one takes the place of all that its manager knows."""

from __future__ import annotations

import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from mesh.core.kinds import Kind, Lane
from mesh.entries.staff import SALT_BYTES, Cashier, StaffList, decode_staff, hash_pin
from mesh.shell.devices.device import open_device
from mesh.shell.office.authority import MANAGER_DIRECTORY
from mesh.spreadsheets.staff import StaffRow

_PIN_MIN: Final = 1000
_PINS: Final = 9000
"""PINs of four digits, without a zero at the start."""


async def known_staff(venue: Path) -> StaffList | None:
    """As the office's manager has it."""
    async with open_device(venue / MANAGER_DIRECTORY) as device:
        return device.views.staff.current()


async def record_staff(venue: Path, people: Sequence[StaffRow]) -> tuple[StaffList, dict[str, str]]:
    """Put a list into the manager's log; returns it with the PINs that were given or drawn, by name.

    Somebody who was on the list before keeps number and PIN, unless this list has another one for them.
    """
    async with open_device(venue / MANAGER_DIRECTORY) as device:
        rivals = device.views.staff.rivals()
        before = rivals[0] if rivals else StaffList(secrets.token_bytes(SALT_BYTES), ())
        known = {one.name.casefold(): one for one in before.cashiers}
        pins = _pins(people, known, before.salt)
        fresh = max((one.number for one in before.cashiers), default=0)
        cashiers = []
        for person in people:
            old = known.get(person.name.casefold())
            fresh += old is None
            hashed = hash_pin(pins[person.name], before.salt) if person.name in pins else b""
            number = fresh if old is None else old.number
            cashiers.append(Cashier(number, person.name, hashed or (b"" if old is None else old.hash)))
        if len(rivals) == 1 and before.cashiers == tuple(cashiers):
            return before, {}
        body = StaffList(before.salt, tuple(cashiers), tuple(one.digest for one in rivals)).encode()
        await device.append(Lane.CONTROL, Kind.STAFF, body)
    return decode_staff(body), pins


def _pins(people: Sequence[StaffRow], known: Mapping[str, Cashier], salt: bytes) -> dict[str, str]:
    """PINs that are new: those of the list, and one for each who has none; all differ."""
    stated = {person.name: person.pin for person in people if person.pin}
    kept = {known[person.name.casefold()].hash for person in people if person.name.casefold() in known}
    for person in people:
        if person.name in stated or person.name.casefold() in known:
            continue
        while True:
            pin = str(_PIN_MIN + secrets.randbelow(_PINS))
            if pin not in stated.values() and hash_pin(pin, salt) not in kept:
                break
        stated[person.name] = pin
    return stated
