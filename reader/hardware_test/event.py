"""The throwaway event. It has one till, lives in a temporary directory and is never connected to a network.

Its wristband keys are public constants. Whenever a test is interrupted, any later run on any machine can therefore
recognise the wristband and reset it. No real event accepts these keys.
"""

import hashlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from mesh.core.kinds import Role
from mesh.limits import ALLOWANCE_TAPS_MAX
from mesh.office.venue import accept_response, create_venue, edit_document, enrol
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.chip_keys import KEY_NUMBERS, ChipKeys
from mesh.payments.formats.currencies import known_currency
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.running.device import Device, open_device
from mesh.payments.views.config.automerge_document import ConfigEdit, ConfigFields
from mesh.shell.identity.enrolment import make_device
from mesh.values import replace
from reader.orders.intent import NO_SALES
from reader.program.journal import DeviceJournal
from reader.tap.venue_views import VenueViews
from reader.wristbands.terms import VenueTerms

NAME: Final = "Hardware test"


def _public_key(label: str) -> bytes:
    """Never change these values: wristbands from interrupted tests could no longer be reset."""
    return hashlib.sha256(f"tapmesh/hardware-test/1/{label}".encode()).digest()[:16]


EVENT: Final = _public_key("event")[:4]
MAC_KEY: Final = _public_key("mac")
KEYS: Final = ChipKeys(EVENT, {number: _public_key(str(number)) for number in KEY_NUMBERS}, keys_new_wristbands=True)
TERMS: Final = VenueTerms(
    EVENT, _public_key("id"), known_currency("EUR"), 100_00, b"", card_mac_key=MAC_KEY, chip_keys=KEYS
)
"""For reading and resetting a wristband outside a tap."""


class ThrowawayVenue(VenueViews):
    """The till's views, with wristband keys that the test sets instead of the office."""

    chip_keys: ChipKeys | None = None

    def terms(self) -> VenueTerms | None:
        terms = super().terms()
        return None if terms is None else replace(terms, card_mac_key=MAC_KEY, chip_keys=self.chip_keys)


class ThrowawayJournal(DeviceJournal):
    """The real journal, except that a slow temporary directory does not fail the wristband."""

    def __init__(self, device: Device) -> None:
        super().__init__(device, (), NO_SALES)

    def storage_obstacle(self) -> None:
        return None


@asynccontextmanager
async def open_throwaway_till() -> AsyncIterator[Device]:
    with TemporaryDirectory(prefix="tapmesh-hardware-test-") as directory:
        office, till, currency = Path(directory, "office"), Path(directory, "till"), TERMS.currency
        limits = ConfiguredLimits(offline_taps_max=ALLOWANCE_TAPS_MAX, velocity_taps_max=ALLOWANCE_TAPS_MAX)
        fields = ConfigFields(
            NAME, currency.code, currency.exponent, ("test",), TERMS.per_tap_cap_minor, b"", b"", rules=RULES_LATEST
        )
        await create_venue(office, "Office", replace(fields, limits=limits), is_test=True)
        await edit_document(office, ConfigEdit(event=EVENT, card_id_key=TERMS.card_id_key))
        _, response = await enrol(office, make_device(till, NAME), frozenset({Role.READER, Role.TILL}))
        accept_response(till, response)
        async with open_device(till) as device:
            yield device
