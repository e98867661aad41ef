"""The night report's cash drawers for every other report, and why they differ from the Z reports. No I/O.

A Z report expects only the cash that was rung up. For example, Cat answers "kept" for a torn top-up of 45.00, and
counts just her float of 100.00. Her Z report has no difference, but her shift is 45.00 short (spec/sales.md).
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec import Struct, field

from mesh.core.chain import Fields
from mesh.core.kinds import Kind, Role
from mesh.core.revocation import encode_serial
from mesh.errors import PeerError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.manager_adjustment import ADJUSTMENT_KINDS, decode_manager_adjustment
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.register.day import BusinessDay

if TYPE_CHECKING:  # Most reports have `NO_DRAWERS`, and need not load the night report.
    from mesh.payments.views.night.drawers import DrawerShift
    from mesh.payments.views.night.report import Drawer


class ShiftKey(NamedTuple):
    """Identifies a shift. It includes the count, because a restored register may have signed one Z number twice."""

    serial: int
    z: int | None = None
    counted_minor: int | None = None

    @classmethod
    def of_drawer(cls, drawer: Drawer) -> ShiftKey:
        return cls(int(drawer.serial), drawer.z, drawer.counted_minor)

    @classmethod
    def of_day(cls, serial: int, day: BusinessDay) -> ShiftKey:
        return cls(serial, day.z if day.is_closed else None, day.drawer.counted_minor)


class KeptCash(NamedTuple):
    """What a torn top-up adds to a shift's expected cash. Negative in a later shift that ended the tap."""

    cashier: str
    """Who answered "kept". Empty if nobody had signed in."""
    wristband: str
    amount_minor: int


class Drawers(Struct, frozen=True):
    shifts: Sequence[DrawerShift] = ()
    kept: Mapping[ShiftKey, Sequence[KeptCash]] = field(default_factory=dict)
    adjusted_minor: Mapping[ShiftKey, int] = field(default_factory=dict)
    """The top-ups that managers have added to each shift."""
    before_float_minor: Mapping[ShiftKey, int] = field(default_factory=dict)
    """Like `kept`, for the time before each shift's float. It changes the till's total, but not the shift's count."""

    def by_key(self) -> dict[ShiftKey, Drawer]:
        return {ShiftKey.of_drawer(shift.drawer): shift.drawer for shift in self.shifts}

    def added_minor(self, key: ShiftKey) -> int:
        """Return the expected cash of a shift that its Z report leaves out."""
        return sum(kept.amount_minor for kept in self.kept.get(key, ())) + self.adjusted_minor.get(key, 0)

    def explain(self, key: ShiftKey, money: Callable[[int], str], *, with_numbers: bool = True) -> Iterator[str]:
        """Yield a clause for each part of :meth:`added_minor`. It names wristbands only `with_numbers`."""
        for cashier, wristband, amount_minor in self.kept.get(key, ()):
            cash = f"{money(abs(amount_minor))} that {cashier or 'staff'} reported as kept"
            top_up = f"an interrupted top-up of wristband {wristband}" if with_numbers else "an interrupted top-up"
            if amount_minor > 0:
                yield f"the expected cash includes {cash} for {top_up}."
            else:
                yield f"the expected cash excludes {cash} earlier for {top_up}, which this shift ended."
        if adjusted_minor := self.adjusted_minor.get(key):
            yield f"managers' adjustments change the expected cash by {money(adjusted_minor)}."

    def z_report_notes(self, key: ShiftKey, money: Callable[[int], str], *, with_numbers: bool = True) -> list[str]:
        """Return the sentences that correct a shift's Z report, if it needs any."""
        reasons = list(self.explain(key, money, with_numbers=with_numbers))
        drawer = self.by_key().get(key)
        if drawer is None or not reasons:
            return []
        result = f"This shift's expected cash is {money(drawer.expected_minor)}"
        if drawer.difference_minor is not None:
            result += f", and its difference is {money(drawer.difference_minor)}"
        return [f"{result}. The Z report counts only what was rung up.", *(f"Note: {reason}" for reason in reasons)]


NO_DRAWERS: Final = Drawers()


def has_kept_cash(holdings: Holdings, serials: Collection[int]) -> bool:
    """Return False if `Drawers.kept` has nothing for these tills. This reads only their logs, and no view."""
    logs = [log_id for log_id, genesis in holdings.geneses.items() if genesis.certificate.serial in serials]
    return any(fields[KIND] == Kind.KEPT_TOP_UP for fields in _read_entries(holdings, logs))


def may_be_adjusted(holdings: Holdings, serials: Collection[int]) -> bool:
    """Return False if no adjustment names one of these tills. This reads only the managers' logs, and no view."""
    logs = [log_id for log_id, genesis in holdings.geneses.items() if Role.MANAGER in genesis.certificate.roles]
    encoded = [encode_serial(serial) for serial in serials]
    for fields in _read_entries(holdings, logs):
        # Search the bytes first, because decoding every expiry would take longer than the rest of the report.
        if fields[KIND] in ADJUSTMENT_KINDS and any(serial in fields[BODY] for serial in encoded):
            with suppress(PeerError):  # The views ignore a malformed entry too.
                if decode_manager_adjustment(fields[BODY]).serial in serials:
                    return True
    return False


def _read_entries(holdings: Holdings, log_ids: Iterable[bytes]) -> Iterator[Fields]:
    for log_id in log_ids:
        for batch in holdings.batches(log_id, 1, ENTRY_SEQ_MAX):
            yield from batch.fields
