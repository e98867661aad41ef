"""COMPLETED_TOP_UP: a till credits a torn top-up whose payment was kept (spec/entry.md, "Completed top-up").

::

    body = [tap_id(16), card(8), amount_minor, serial, night, bar, ...]

`serial`, `night` and `bar` are those of the till that has the money. The entry counts only beside that till's
KEPT_TOP_UP, so no till can invent a payment for another. Further fields are ignored.
"""

from typing import Final, NamedTuple

from mesh.core.codec import decode_array, encode
from mesh.core.device_name import check_device_name
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import encode_serial, is_encoded_serial
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, NIGHTS_MAX
from mesh.payments.entries.definition import TILLS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_bytes_of, is_int_in
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES

BY_TILL: Final = 0
"""The number of a completion's adjustment. A manager's begin at 1, and so supersede it."""


class CompletedTopUp(NamedTuple):
    tap_id: bytes
    card: bytes
    amount_minor: int
    serial: int
    night: int = 1
    bar: str = ""

    @property
    def payment(self) -> bytes:
        """What the KEPT_TOP_UP must confirm."""
        return encode([self.tap_id, self.card, self.amount_minor, encode_serial(self.serial)])

    def as_adjustment(self) -> ManagerAdjustment:
        """Return what a manager would sign to accept this top-up."""
        return ManagerAdjustment(
            reason=Reason.MISSING_TAPS,
            subject=self.tap_id,
            number=BY_TILL,
            card=self.card,
            wristband_minor=self.amount_minor,
            serial=self.serial,
            top_ups_minor=self.amount_minor,
            trader=self.bar,
            night=self.night,
            gap=UNFINISHED_TOP_UP,
        )

    def encode(self) -> bytes:
        return encode([self.tap_id, self.card, self.amount_minor, encode_serial(self.serial), self.night, self.bar])


def decode_completed_top_up(body: bytes) -> CompletedTopUp:
    """Decode and validate a COMPLETED_TOP_UP body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [tap_id, card, amount_minor, serial, night, str(bar), *_] if (
            is_bytes_of(tap_id, TAP_ID_BYTES)
            and is_bytes_of(card, WRISTBAND_ID_BYTES)
            and is_int_in(amount_minor, 1, AMOUNT_MINOR_MAX)
            and is_encoded_serial(serial)
            and is_int_in(night, 1, NIGHTS_MAX)
            and (not bar or check_device_name(bar) is None)
        ):
            return CompletedTopUp(tap_id, card, amount_minor, int.from_bytes(serial), night, bar)
    raise PeerError("a COMPLETED_TOP_UP body must be [tap_id, card, amount_minor, serial, night, bar]")


def _show(completed: CompletedTopUp) -> dict[str, DisplayValue]:
    return {
        "tap_id": completed.tap_id.hex(),
        "card": completed.card.hex(),
        "amount_minor": completed.amount_minor,
        "serial": str(completed.serial),
        "night": completed.night,
        "bar": completed.bar,
    }


COMPLETED_TOP_UP: Final = EntryDefinition(Kind.COMPLETED_TOP_UP, Lane.CONTROL, decode_completed_top_up, _show, TILLS)
