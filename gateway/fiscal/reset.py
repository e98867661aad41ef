"""`tapmesh fiscal reset`: a register whose sales waited for a day sells on with a new system.

Each step can be done again: a reset that broke off is finished by the same command.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from gateway.fiscal.client import Lost
from gateway.fiscal.lookup import held_records
from gateway.fiscal.marks import mark_of_reset
from gateway.fiscal.outbox import Outbox, Sent, System
from gateway.fiscal.records import Place, Step
from gateway.fiscal.requests import name_of
from gateway.fiscal.sales_source import Sale, Sold
from gateway.fiscal.service import GIVEN_UP, line_of
from gateway.fiscal.setup import Setup
from gateway.settlement.fiscal_marks import FiscalMarks, GoesBack
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError, PeerError
from mesh.shell.system.runtime import REAL


class NoSuchRegister(LocalError):
    """No system stands for a register of this name; nothing was changed."""


@dataclass(frozen=True, slots=True)
class Reset:
    """What became of a register: its new system, and the sales that the accountant has to declare."""

    system: System
    left: tuple[Sale, ...]


async def reset_register(directory: Path, root: VenueRoot, outbox: Outbox, register: str, setup: Setup) -> Reset:
    """Decommission the register's system, and put a new one in its place."""
    old = next((one for one in outbox.systems() if one.register == register and not one.is_over), None)
    if old is None:
        names = ", ".join(one.register for one in outbox.systems() if not one.is_over) or "none"
        raise NoSuchRegister(f"no system stands for {register!r}: there are {names}. Nothing was changed")
    client = line_of(outbox, directory).client()
    held = await held_records(client)
    if isinstance(held, Lost):
        raise PeerError(f"{held.words}. A reset needs the API: nothing was changed, and the register's sales are kept")
    theirs = {one.entry: one.record_id for one in held}
    ledger = Sold(directory, root, REAL.unix_ms)
    ledger.look()
    ledger.given_up = frozenset(bytes.fromhex(one) for one in json.loads(outbox.fact(GIVEN_UP) or "[]"))
    sales = _all_of(ledger, register, {one.nonce: one for one in outbox.sales()})
    done = [_sent(one, old.id, theirs) for one in sales]
    await setup.decommission(client, old.id)
    location = outbox.fact(f"location of {register}") or ""
    new, _ = await setup.system(client, register, location, old.turn + 1)
    outbox.keep_fact(GIVEN_UP, json.dumps(sorted(one.hex() for one in ledger.given_up)))
    outbox.replace_system(old, new, done)
    marks, now_ms = FiscalMarks(directory, root), REAL.unix_ms()
    mine = [one for one in outbox.sales() if one.system == old.id]
    for last in {one.serial: one for one in mine}.values():
        with suppress(GoesBack):  # A register that was restored from a backup counts receipts again.
            marks.put(mark_of_reset(last, new.id, now_ms))
    return Reset(new, tuple(sale for sale, sent in zip(sales, done, strict=True) if not sent.record))


def _all_of(ledger: Sold, register: str, sent: dict[bytes, Sent]) -> list[Sale]:
    """Also those behind what is missing: nobody waits for that any more."""
    found = ledger.waiting(register, sent)
    while found.missing - ledger.given_up:
        ledger.given_up |= found.missing
        found = ledger.waiting(register, sent)
    return list(found.sales)


def _sent(sale: Sale, system: str, theirs: dict[str, str]) -> Sent:
    """With the id of its record where only the answer was lost."""
    record = theirs.get(name_of(Place(sale.entry.log_id, sale.entry.seq, Step.TRANSACTION)), "")
    place = (sale.entry.log_id, sale.entry.seq, sale.body.number)
    return Sent(sale.body.nonce, sale.serial, *place, system, record, REAL.unix_ms())


def left_lines(left: tuple[Sale, ...]) -> Iterator[tuple[int, int, int]]:
    """A row for each sale: receipt, time, amount in cents."""
    for one in left:
        yield one.body.number, one.entry.time_ms, sum(line.gross_minor for line in one.body.order.lines)
