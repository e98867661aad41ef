"""A replacement register takes over the traders of the register that had its name."""

from collections.abc import Iterable
from contextlib import suppress

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.office.traders.book import TraderBook
from mesh.office.traders.drafts import ALL_NIGHTS
from mesh.payments.entries.trader import Assignment, Commission
from mesh.payments.running.device import Device, QuotaExhausted
from mesh.payments.storage.stored_state import open_stored_state
from mesh.payments.views.register.predecessors import find_predecessor


async def inherit_traders(manager: Device, register: DeviceCertificate, issued: Iterable[DeviceCertificate]) -> None:
    """Copy the predecessor's assignments to a new register. Repeating this signs nothing."""
    if (predecessor := find_predecessor(register, issued)) is None:
        return
    with open_stored_state(manager.identity.directory) as stored:
        book = TraderBook.read(stored)
    for revision, (nights, name) in enumerate(book.periods(predecessor.serial, ALL_NIGHTS), book.next_revision()):
        if name is not None and book.holder(register.serial, nights.start) is None:
            commission = trader.commission if (trader := book.get(name)) else Commission()
            assignment = Assignment(revision, name, commission, nights, frozenset({register.serial}))
            with suppress(QuotaExhausted):  # Enrolment must work even then. Statements refuse an unassigned namesake.
                await manager.append(Lane.CONTROL, Kind.TRADER, assignment.encode())
