"""Pay traders for the deposits that a revoked register refunded in cash or by card (spec/statement.md, "Lost devices").

No wristband vouches for such a receipt after a cutoff, so a statement leaves it out. But the trader has probably paid
the organiser's deposit back. So the closing pays it, up to the cups sold and to a register's cap on returns.

Suppose that the event has charged 100.00 for cups, and that other receipts have returned 90.00. Of 30.00 after a
cutoff, the trader then gets 10.00.
"""

import hashlib
from collections.abc import Iterator
from typing import Final

from mesh.core.kinds import Kind
from mesh.office.closing.outcome import Answers, Outcome, Scope, as_entries
from mesh.office.closing.untrusted_sales import read_registers, untrusted_serials
from mesh.office.payouts.planning import event_config
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import TraderBook
from mesh.office.traders.excerpts import Excerpt
from mesh.office.traders.office import local_day
from mesh.office.traders.statement import BarNight
from mesh.payments.entries.fields import BODY, KIND, SEQ
from mesh.payments.entries.manager_adjustment import NO_WRISTBAND, ManagerAdjustment, Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import decode_sale
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.deposit_returns import excess_by_bar
from mesh.payments.views.giveaways.deposits import net_deposits_minor
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.adjustments import adjustment_id

_NOTE: Final = "Deposits refunded after a cutoff"
_OPTIONS: Final = {"pay": "Pay the trader", "withhold": "Withhold"}


def cup_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    if only is not None or not rules_of(holdings.views.money_rules()).attributes_lost_taps:
        return
    money = event_config(holdings.views).currency.format
    for bar_night, draft in _draft_corrections(holdings):
        row_id = adjustment_id(draft)
        chosen = answers.changes.get(row_id, "pay")
        yield Outcome(
            id=row_id,
            topic="Deposits that traders refunded after a cutoff",
            card=NO_WRISTBAND,
            detail=f"{bar_night.bar}, night {draft.night}: the trader is due {money(draft.trader_minor)} for cups.",
            options=_OPTIONS,
            chosen=chosen,
            entries=as_entries([draft if chosen == "pay" else draft.cancelled()]),
        )


def _draft_corrections(holdings: Holdings) -> Iterator[tuple[BarNight, ManagerAdjustment]]:
    """Each states a bar night's total, and follows later cutoffs. A correction of 0 stands."""
    views = holdings.views
    book = TraderBook.of(views)
    bodies = (signed.body for signed in views.cards.account(NO_WRISTBAND).adjustments)
    decided = {body.subject: body for body in bodies if body.note == _NOTE}
    serials = {*untrusted_serials(holdings), *(body.serial for body in decided.values())}
    if not (serials and book.traders()):
        return
    cap_minor = event_config(views).caps.bar_returns_minor
    unsold_minor = max(0, excess_by_bar(views).total())  # This counts the receipts after cutoffs too.
    for bar, bar_night, trader in read_registers(BarNightReader(holdings, local_day), book, serials):
        returned_minor = 0 if trader is None else _left_out_returns_minor(holdings, bar_night)
        sold_minor = max(0, returned_minor - unsold_minor)
        unsold_minor -= returned_minor - sold_minor
        name = f"cups after a cutoff/{bar_night.serial}/{bar_night.night}/{bar}"
        subject = hashlib.sha256(name.encode()).digest()[:HASH_PREFIX_BYTES]
        earlier = decided.get(subject)
        draft = ManagerAdjustment(
            reason=Reason.CORRECTION,
            subject=subject,
            number=1 if earlier is None else earlier.number + 1,
            serial=int(bar_night.serial),
            trader="" if trader is None else trader.name,
            trader_minor=min(sold_minor, cap_minor),
            night=bar_night.night,
            note=_NOTE,
        )
        if earlier is None:
            if draft.trader_minor:
                yield bar_night, draft
        elif earlier.trader_minor and (earlier.trader, earlier.trader_minor) != (draft.trader, draft.trader_minor):
            yield bar_night, draft


def _left_out_returns_minor(holdings: Holdings, bar_night: BarNight) -> int:
    """Sum the net returns of the receipts after a cutoff that were settled in cash or by card."""
    returns_minor: dict[bytes, int] = {}
    for part in bar_night.logs:
        log_id = bytes.fromhex(part.log)
        batches = list(holdings.batches(log_id, part.first_seq, part.last_seq))
        excerpt = Excerpt(log_id, holdings.geneses[log_id], batches, frozenset())
        excluded = frozenset(map(bytes.fromhex, part.excluded))
        left_out = {
            (fields[SEQ], fields[BODY])
            for entry_id, fields in excerpt.rows()
            if entry_id[:HASH_PREFIX_BYTES] in excluded
            and holdings.views.trust.is_cut_off(log_id, fields[SEQ], entry_id)
        }
        for fields in excerpt.posted(holdings.views.root):
            if fields[KIND] == Kind.SALE and (fields[SEQ], fields[BODY]) in left_out:
                sale = decode_sale(fields[BODY])
                if all(tender.kind in {PaymentMethod.CASH, PaymentMethod.CARD} for tender in sale.tenders):
                    returns_minor[sale.nonce] = max(0, -net_deposits_minor(sale.order.lines))
    return sum(returns_minor.values())
