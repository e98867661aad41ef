"""The input of the night report: the logs of one device or ledger, and the views derived from them."""

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Protocol

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Role
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.missing_taps import ReadEntry


class LogExtents(Protocol):
    """The part of :class:`Holdings` that decides whether a night is complete."""

    @property
    def views(self) -> DeviceViews: ...

    def held_seq(self, log_id: bytes) -> int:
        """Return the last seq up to which the log is stored without a gap, or -1."""
        ...

    def settled_seq(self, log_id: bytes) -> int:
        """Return the last seq that the ledger is known to have, or -1."""
        ...


class Holdings(LogExtents, Protocol):
    """A read-only snapshot. A query must not read more than the recent end of a log, so that its cost stays small."""

    @property
    def certificate(self) -> DeviceCertificate:
        """The device that holds these logs."""
        ...

    @property
    def geneses(self) -> Mapping[bytes, Genesis]:
        """By log id."""
        ...

    @property
    def last_ms(self) -> Mapping[bytes, int]:
        """The time of each log's newest entry, by its author's clock."""
        ...

    def batches(self, log_id: bytes, first_seq: int, last_seq: int) -> Iterator[EntryBatch]:
        """Yield the stored entries in a range of seqs. The branches of a fork follow one another."""
        ...


def has_ledger(views: DeviceViews) -> bool:
    """Return True if the venue has a settlement service, whose acknowledgements a night then waits for."""
    return any(
        Role.SETTLEMENT in one.roles and one.serial not in views.trust.revocations for one in views.devices.all()
    )


def entry_reader(holdings: Holdings) -> ReadEntry:
    return partial(_read_entry, holdings)


def _read_entry(holdings: Holdings, log_id: bytes, seq: int) -> list[bytes]:
    batches = holdings.batches(log_id, seq, seq) if log_id in holdings.geneses else ()
    return [entry for batch in batches for entry in batch.entries]
