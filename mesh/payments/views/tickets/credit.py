"""The credit of one ticket, and what has become of it.

The credit is a range of minor units from zero, which grows when the guest buys more. Each load names the part that it
takes. Loads that overlap are a double spend, whatever the ticket has been sold since.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from msgspec import Struct

from mesh.payments.entries.ticket import TicketLoad
from mesh.payments.views.wristbands.number import wristband_number


class SignedLoad(NamedTuple):
    """A load and its entry. `entry_id` is a 16-byte prefix."""

    body: TicketLoad
    time_ms: int
    log_id: bytes
    seq: int
    entry_id: bytes

    def fields(self, till: str) -> dict[str, Any]:
        """Return the load as a JSON object."""
        return {
            "till": till,
            "wristband": wristband_number(self.body.card),
            "amount_minor": self.body.amount_minor,
            "time_ms": self.time_ms,
            "log": self.log_id.hex(),
            "seq": self.seq,
            "entry": self.entry_id.hex(),
        }


class TicketCredit(Struct, frozen=True):
    ticket: bytes
    amount_minor: int = 0
    """The credit according to the latest import."""
    imported_minor: int = 0
    """The most that any import gave it."""
    list_id: bytes = b""
    """The list with `amount_minor`."""
    loads: tuple[SignedLoad, ...] = ()
    """Those that are posted to a wristband and not voided, oldest first."""
    interrupted: tuple[SignedLoad, ...] = ()
    """Those that may be on their wristbands, but have neither been committed nor aborted."""

    @property
    def loaded_minor(self) -> int:
        """The credit that is on wristbands, without duplicates."""
        return _covered_minor(self.loads)

    @property
    def duplicate_minor(self) -> int:
        return sum(load.body.amount_minor for load in self.loads) - self.loaded_minor

    @property
    def unloaded_minor(self) -> int:
        """The credit that the guest has paid for, and is not known to have received."""
        return max(0, self.amount_minor - self.loaded_minor)

    @property
    def withdrawn_minor(self) -> int:
        return max(0, self.imported_minor - max(self.amount_minor, self.loaded_minor))

    @property
    def cancelled_minor(self) -> int:
        """The part of `loaded_minor` that was cancelled in the shop."""
        return max(0, min(self.loaded_minor, self.imported_minor) - self.amount_minor)

    @property
    def is_overdrawn(self) -> bool:
        """True if wristbands have, or may have, more than the latest import leaves."""
        return _covered_minor((*self.loads, *self.interrupted)) > self.amount_minor

    def next_part(self) -> range:
        """Return the first part that may be loaded, which is empty if there is none."""
        taken = (load.body.part for load in self.loads)
        return next(_gaps(range(self.amount_minor), taken), range(0))[: self.unloaded_minor]


def split_duplicates(loads: Sequence[SignedLoad]) -> dict[SignedLoad, int]:
    """Return the amount by which each load repeats those before it."""
    parts = [load.body.part for load in loads]
    return {
        load: len(parts[index]) - sum(map(len, _gaps(parts[index], parts[:index]))) for index, load in enumerate(loads)
    }


def _covered_minor(loads: Sequence[SignedLoad]) -> int:
    total_minor = sum(load.body.amount_minor for load in loads)
    return total_minor - sum(split_duplicates(loads).values()) if len(loads) > 1 else total_minor


def _gaps(whole: range, taken: Iterable[range]) -> Iterator[range]:
    start = whole.start
    for part in sorted(taken, key=lambda part: part.start):
        if gap := range(start, min(part.start, whole.stop)):
            yield gap
        start = max(start, part.stop)
    if start < whole.stop:
        yield range(start, whole.stop)
