"""Withhold a trader's sales that a revoked or copied key could have made (spec/statement.md, "Lost devices").

A statement counts them even if their taps are rejected, so a trader could earn money by inventing them. The
closing therefore withholds the difference between what the statement pays and what the accepted taps would pay.

Suppose that a trader with 10 % commission has sales of 500.00, of which 200.00 follow its reader's cutoff and are
rejected. No guest pays those, so 180.00 of the 450.00 is withheld. That is also the risk: the trader is owed it if the
sales were real. If a manager later accepts 100.00 of them, the next closing lowers the amount withheld to 90.00.
"""

import hashlib
from collections.abc import Container, Iterator
from functools import partial
from typing import Final

from mesh.limits import AMOUNT_MINOR_MAX
from mesh.office.closing.outcome import Answers, Outcome, Scope, as_entries
from mesh.office.payouts.planning import event_config
from mesh.office.traders.accounts import Accounts
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import Trader, TraderBook
from mesh.office.traders.figures import amount_due, night_amounts
from mesh.office.traders.office import local_day
from mesh.office.traders.statement import WHOLE_EVENT, BarNight
from mesh.payments.entries.manager_adjustment import NO_WRISTBAND, ManagerAdjustment, Reason
from mesh.payments.entries.trader import ORGANISER
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night
from mesh.payments.views.wristbands.adjustments import adjustment_id
from mesh.values import replace

_NOTE: Final = "Withheld: sales of a revoked or copied device"
_OPTIONS: Final = {"withhold": "Withhold", "pay": "Pay the trader"}


def untrusted_sales_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    if only is not None:
        return  # These rows are about no wristband.
    money = event_config(holdings.views).currency.format
    for bar_night, draft in _draft_corrections(holdings):
        serial = int(bar_night.serial)
        standard = "pay" if serial in answers.not_stolen or not draft.trader_minor else "withhold"
        row_id = adjustment_id(draft)
        chosen = answers.changes.get(row_id, standard)
        amount = money(-draft.trader_minor)
        yield Outcome(
            id=row_id,
            topic="Traders' sales that a stolen key could have made",
            card=NO_WRISTBAND,
            detail=f"{bar_night.bar}, night {draft.night}: the trader would get {amount} for unaccepted sales.",
            options={name: _OPTIONS[name] for name in (standard, *_OPTIONS)},
            chosen=chosen,
            entries=as_entries([draft if chosen == "withhold" else draft.cancelled()]),
            suspects=[serial],
        )


def withheld_sales(holdings: Holdings) -> list[ManagerAdjustment]:
    """Return the corrections that withhold sales. Traders are still due these amounts if the sales were honest."""
    bodies = (signed.body for signed in holdings.views.cards.account(NO_WRISTBAND).adjustments)
    return [body for body in bodies if body.note == _NOTE]


def _draft_corrections(holdings: Holdings) -> Iterator[tuple[BarNight, ManagerAdjustment]]:
    """Each states a bar night's total, and follows later verdicts and cutoffs. A decision to pay stands."""
    views = holdings.views
    book = TraderBook.of(views)
    decided = {signed.body.subject: signed.body for signed in views.cards.account(NO_WRISTBAND).adjustments}
    serials = {*untrusted_serials(holdings), *(body.serial for body in decided.values() if body.note == _NOTE)}
    if not (serials and book.traders()):
        return
    reader = BarNightReader(holdings, local_day)
    for bar, bar_night, trader in read_registers(reader, book, serials):
        draft = _draft_correction(reader, bar, bar_night, trader)
        earlier = decided.get(draft.subject)
        if earlier is None:
            if draft.trader_minor and not _has_final_statement(reader, draft):
                yield bar_night, draft
        elif earlier.trader_minor and replace(draft, number=earlier.number) != earlier:
            yield bar_night, replace(draft, number=earlier.number + 1)


def untrusted_serials(holdings: Holdings) -> Iterator[int]:
    """Read only the end of each suspect log: most revoked devices have nothing after their cutoff."""
    trust = holdings.views.trust
    for log_id, genesis in holdings.geneses.items():
        if trust.is_revoked(log_id) or trust.contested_from(log_id) is not None:
            seq = holdings.held_seq(log_id)
            if not all(trust.counts(log_id, seq, batch.tip_id) for batch in holdings.batches(log_id, seq, seq)):
                yield genesis.certificate.serial


def read_registers(
    reader: BarNightReader, book: TraderBook, serials: Container[int | None]
) -> Iterator[tuple[str, BarNight, Trader | None]]:
    def holder(serial: int, night: int, bar: str) -> str:
        return book.holder(serial, night, current_night(reader.nights).number, bar) or ORGANISER

    for register in reader.registers:
        if register.serial in serials:
            for bar, bar_night in reader.read(register, partial(holder, register.serial)):
                yield bar, bar_night, book.get(holder(register.serial, bar_night.night, bar))


def _draft_correction(
    reader: BarNightReader, bar: str, bar_night: BarNight, trader: Trader | None
) -> ManagerAdjustment:
    subject = hashlib.sha256(f"untrusted sales/{bar_night.serial}/{bar_night.night}/{bar}".encode()).digest()
    draft = ManagerAdjustment(
        reason=Reason.CORRECTION,
        subject=subject[:HASH_PREFIX_BYTES],
        serial=int(bar_night.serial),
        night=bar_night.night,
        note=_NOTE,
    )
    if trader is None:
        return draft
    stated_minor = amount_due(night_amounts([bar_night.figures], trader.commission))
    accepted_minor = amount_due(night_amounts([reader.accepted_figures(bar_night)], trader.commission))
    withheld_minor = max(0, stated_minor - accepted_minor)
    return replace(draft, trader=trader.name, trader_minor=-min(withheld_minor, AMOUNT_MINOR_MAX))


def _has_final_statement(reader: BarNightReader, draft: ManagerAdjustment) -> bool:
    """Return True if an earlier release has settled these sales."""
    accounts = Accounts(reader, TraderBook.read(reader.holdings), [draft.trader])
    config = event_config(reader.holdings.views)
    periods = (accounts.contents(accounts.traders[0], config, night) for night in (WHOLE_EVENT, draft.night))
    return not all(contents.lost_devices for contents in periods)
