"""The office's side of vouchers: numbers that every register of the event knows."""

from __future__ import annotations

import secrets
from dataclasses import dataclass
from pathlib import Path

from mesh.core.currency import Currency
from mesh.errors import LocalError
from mesh.shell.devices.device import open_device
from mesh.shell.office.authority import MANAGER_DIRECTORY
from mesh.views.register.voucher_number import SERIAL_DIGITS, make_voucher_number


class NoVoucherKey(LocalError):
    """This office has no key that the event's registers have too."""


@dataclass(frozen=True, slots=True)
class VoucherBatch:
    """What was made: the digits of each."""

    numbers: tuple[str, ...]
    worth_minor: int
    currency: Currency


async def make_vouchers(venue: Path, count: int, worth: str) -> VoucherBatch:
    """So many vouchers of this worth, as a person writes it. Their serials follow each other from a random one on, so
    that no office has to know what another one made."""
    async with open_device(venue / MANAGER_DIRECTORY) as device:
        document = device.venue.document()
        key = None if document is None else device.views.card_mac_key(document)
    if document is None or key is None:
        raise NoVoucherKey(
            "this event was made before there were vouchers, and its registers have no key for them: no file was "
            "written. See 'tapmesh venue edit --allow-ntag', which gives them one"
        )
    worth_minor = document.currency.parse(worth)
    first = secrets.randbelow(10**SERIAL_DIGITS - count + 1)
    numbers = tuple(make_voucher_number(key, worth_minor, first + at) for at in range(count))
    return VoucherBatch(numbers, worth_minor, document.currency)
