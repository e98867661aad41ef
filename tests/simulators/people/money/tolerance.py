"""By how much the books may differ from the truth, with each manager (docs/design/simulator.md). All else is exact."""

from collections import Counter
from collections.abc import Iterable, Iterator

from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.entries import EventJournal
from mesh.office.closing.open_items import Risk
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.wristband_record import RECORD_BYTES, WristbandRecord, decode_record
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.workplaces import bars_in_night
from mesh.payments.views.wristbands.answers import unreimbursed_clones
from tests.simulators.people.money.excuses import Doubted, Excuse, Margin
from tests.simulators.people.money.festival import Assertion, Festival
from tests.simulators.people.truth import SELLERS, Bounds, Deal, Flow, Guest, Wristband, euros, total
from tests.simulators.people.venue import CUP_DEPOSIT


class Tolerance:
    """What even the informed manager cannot get right."""

    def __init__(self, festival: Festival, journal: EventJournal) -> None:
        self._festival = festival
        self._journal = journal
        self._cap = festival.venue.layout.copy_cap
        self._truth = festival.truth
        self._office = festival.venue.office.name

    def unproven(self, deals: Iterable[Deal]) -> Doubted:
        """Return the deals of which the books may count any part."""
        deals = list(deals)
        refunds = self._refunds_in_doubt()
        return {
            **dict.fromkeys(self._festival.unprovable(deals), Excuse.UNPROVEN_TAP),
            **{deal: Excuse.UNKNOWN_OPERATION for deal in deals if deal in refunds},
        }

    def _refunds_in_doubt(self) -> set[Deal]:
        """A void ends a manager's refund of the same sale, but only if it can be recognised."""
        voided = (sale for sale in self._truth.deals() if sale.refunds and any(map(self._is_hidden_void, sale.voids)))
        return {refund for sale in voided for refund in sale.refunds}

    def _is_hidden_void(self, void: Deal) -> bool:
        """Return True if only a wristband shows it, where it looks like a top-up or cups, or is netted with others."""
        if not (void.states and void.moment and self._is_missing(void)):
            return False
        lost = self.without_receipt(tap for tap in self._truth.deals() if tap.wristband is void.wristband)
        has_lost_till = any(device.is_till for device in self._festival.missing)
        has_cups = self._festival.office.views.catalogue.current() is not None
        return has_lost_till or lost != [void] or (has_cups and void.amount % CUP_DEPOSIT == 0)

    def taken_for_payouts(self) -> int:
        """Return the lost sales that the closing posted as cash payouts, less the payouts that it posted as sales.

        A record shows only that a till emptied the wristband. Summary must name each such guess.
        """
        festival = self._festival
        adjustments = [signed.body for signed in festival.venue.office.cards.adjustments(Reason.MISSING_TAPS)]
        debits = self.without_receipt(deal for deal in self._truth.deals() if deal.cents < 0)
        tills = {device.name for device in festival.missing if device.is_till}
        at_tills = (deal for deal in debits if deal.place in tills)
        emptied = {deal.wristband for deal in at_tills if deal.flow is Flow.MONEY or _empties_chip(deal)}
        cents = 0
        for band in (band for _, band in festival.wristbands() if band in emptied):
            own = [deal for deal in debits if deal.wristband is band]
            paid_out = -total(deal for deal in own if deal.flow is Flow.MONEY)
            sold = -total(deal for deal in own if deal.flow is Flow.GOODS)
            posted = [body for body in adjustments if body.card == festival.counters.cards[band]]
            extra_payouts = sum(max(0, -body.top_ups_minor) for body in posted) - paid_out
            extra_sales = sum(max(0, body.sales_minor) for body in posted) - sold
            swapped = max(0, min(extra_payouts, sold)) - max(0, min(extra_sales, -extra_payouts))
            if not self.unproven(own):
                named = named_risk(festival, self._journal, band, Risk.GUESSED)
                message = f"{euros(abs(swapped))} on {band.name} is a wrong guess, and Summary names {euros(named)}"
                festival.require(abs(swapped) <= named, Assertion.VERDICT_TRUE, message)
            cents += swapped
        return cents

    def voids_taken_for_top_ups(self) -> Margin:
        """A lost till's void leaves the same record as a top-up, so the sale may stay in its trader's turnover."""
        tills = {device.name for device in self._festival.missing if device.is_till}
        voids = (void for sale in self._truth.deals() for void in sale.voids if void.place in tills)
        uncovered = set(self.without_receipt(voids)).difference(self.for_organiser())
        return Excuse.UNKNOWN_OPERATION.up_to(total(void for void in uncovered if void.flow is Flow.GOODS))

    def credits_taken_for_top_ups(self, credited: Iterable[Deal]) -> Margin:
        """A lost till's credit leaves the same record as a top-up, so the reported credits may lack it."""
        tills = {device.name for device in self._festival.missing if device.is_till}
        lost = self.without_receipt(deal for deal in credited if deal.place in tills and deal.cents > 0)
        uncovered = set(lost).difference(self.for_drawers())
        return Excuse.UNKNOWN_OPERATION.within(Bounds(-total(uncovered), 0))

    def without_receipt(self, deals: Iterable[Deal]) -> list[Deal]:
        """Return the taps of which the books may not know what they were for."""
        return [deal for deal in deals if deal.wristband and not self._truth.is_trusted(deal, self._office)]

    def returns_after_cutoff(self, deals: Iterable[Deal]) -> list[Deal]:
        """Return the cups for cash or card that a thief could have invented. A statement must leave them out."""
        returns = (deal for deal in deals if not deal.wristband and deal.deposit > 0 and (deal.cash or deal.card))
        arrived = (deal for deal in returns if self._truth.knowledge.knows(self._office, deal.moment))
        return [deal for deal in arrived if not self._truth.is_trusted(deal, self._office)]

    def unsold_cups(self) -> int:
        """Return the deposits that were returned or forged, beyond those that the office knows to have been charged."""
        deals = self._truth.deals()
        known = (deal for deal in deals if deal.deposit > 0 or self._truth.knowledge.knows(self._office, deal.moment))
        return max(0, sum(max(0, deal.amount) if deal.flow is Flow.FORGERY else deal.deposit for deal in known))

    def for_guest(self, guest: Guest) -> Margin:
        granted = sum(abs(deal.amount) for deal in self.cancelled_in_doubt(guest.deals))
        return Margin.of_amounts(self.unproven(guest.deals)) + Excuse.CANCELLED_TAP.up_to(granted)

    def for_gains(self, guest: Guest) -> Margin:
        """Return how much more than is due a guest may really get, whatever the books make of it."""
        return self.for_guest(guest) + self.for_presumptions(guest)

    def for_lost_allowances(self, guest: Guest) -> Margin:
        """A lost till's allowance looks like a top-up, and can be paid out until the manager has deducted it."""
        lost = total(self.without_receipt(deal for deal in guest.allowances if deal.cents > 0))
        payments = (deal for deal in guest.of(Flow.MONEY, Flow.BANK, Flow.BY_HAND) if deal.cents < 0)
        early = (deal for deal in payments if self._festival.is_hurried or deal.begun <= self._festival.closing_began)
        return Excuse.UNKNOWN_OPERATION.up_to(min(lost, -total(early)))

    def cancelled_in_doubt(self, deals: Iterable[Deal]) -> Doubted:
        """Return the cancelled taps that a lost device may have repeated, or whose place its taps may have taken.

        The venue may pay the trader for such a sale, or the guest for such a top-up, but never charge the guest.
        """
        places = {device.name for device in self._festival.missing}

        def is_in_doubt(sale: Deal) -> bool:
            taps = (tap for tap in self._truth.deals() if tap.wristband is sale.wristband and tap.states)
            return sale.place in places or len(self.without_receipt(tap for tap in taps if tap.begun > sale.begun)) > 1

        cancelled = [deal for deal in deals if deal.is_cancelled]
        sales = [deal for deal in cancelled if deal.amount < 0 and is_in_doubt(deal)]
        top_ups = [deal for deal in cancelled if deal.amount > 0 and deal.states and deal.place in places]
        return dict.fromkeys(sales + top_ups, Excuse.CANCELLED_TAP)

    def for_thefts(self, guest: Guest) -> Margin:
        """Return how much of what thieves took the guest may be left to bear."""
        return Excuse.UNREIMBURSED_THEFT.up_to(guest.unreimbursed(self._cap))

    def for_presumptions(self, guest: Guest) -> Margin:
        """Return how much of a guest's own spending the standard outcomes may take for somebody else's."""
        return Margin()

    def forgeries(self, deals: Iterable[Deal]) -> Doubted:
        """Return the invented taps that may appear as both takings and a loss, although nobody is paid for them."""
        return {}  # They are among the unproven ones.

    def oversold_beside_clones(self, deals: Iterable[Deal]) -> Margin:
        """Return how much more than these deals the venue may pay for, because their gap may continue a richer copy."""
        return Margin()

    def for_replaced(self, guest: Guest) -> Margin:
        """Return what may be paid for replaced wristbands, whatever their replacements owe."""
        return Margin()

    def excuse_for_expiry(self, guest: Guest, band: Wristband) -> Excuse | None:
        """Return why this wristband's balance may expire, if it may."""
        return None if guest.claims else Excuse.NEVER_CLAIMED

    def unexpired(self, guest: Guest) -> int:
        """Return the balances that are neither claimed nor expired."""
        return 0

    def for_trader(self, trader: str) -> Margin:
        deals = self._truth.deals_of(trader)
        mixed_up = Excuse.UNKNOWN_SELLER.either_way(self._mixed_up(trader))
        unitemised = Excuse.UNKNOWN_OPERATION.within(self._unitemised(deals))
        return Margin.of_amounts({**self._cancelled_beside(deals), **self.unproven(deals)}) + mixed_up + unitemised

    def _cancelled_beside(self, deals: list[Deal]) -> Doubted:
        """Return the cancelled sales in doubt that are among these deals, or on a wristband with a lost one of them."""
        wristbands = {deal.wristband for deal in self.without_receipt(deals)}
        sales = (one for one in self._truth.deals() if one.amount < 0)
        return self.cancelled_in_doubt(one for one in sales if one in deals or one.wristband in wristbands)

    def for_commission(self, trader: str) -> Margin:
        """Without a receipt, a sale may also be taken for a cash payout, or a void for a top-up, and conversely."""
        deals = self._truth.deals_of(trader)
        doubted = {*self.unproven(deals), *self.without_receipt(deals), *self._cancelled_beside(deals)}
        sales = sum(deal.size for deal in doubted) + self._mixed_up(trader)
        sales += sum(deal.cash + deal.card + deal.deposit for deal in self.returns_after_cutoff(deals))
        return Excuse.COMMISSION_IN_DOUBT.either_way(sales * self._festival.venue.layout.commission // 100)

    def for_organiser(self) -> Doubted:
        """Without a trusted receipt, nothing says for which of the sellers that share its gap a tap was made."""
        deals = self._truth.deals()
        untrusted = self.without_receipt(deals)
        own_gaps = {deal.wristband for deal in untrusted if not deal.trader or deal.deposit}
        return {  # Of a deal's several excuses, the last counts.
            **{deal: Excuse.UNKNOWN_SELLER for deal in untrusted if deal.wristband in own_gaps},
            **{deal: Excuse.UNKNOWN_SELLER for deal, stated in self._moved_unseen().items() if not stated},
            **self.cancelled_in_doubt(deals),
            **self.forgeries(deals),
            **self.unproven(deals),
        }

    def for_drawers(self) -> Doubted:
        return self.for_organiser()

    def _unitemised(self, deals: list[Deal]) -> Bounds:
        """A wristband does not show what a tap was for, so deposits without a receipt may count as the trader's."""
        unproven = self.unproven(deals)
        doubted = {*unproven, *self.without_receipt(deals)}
        cents = [deal.deposit for deal in doubted if deal in unproven or not self._is_evident_return(deal)]
        # The void of a sale looks like returned cups, if the same wristband has those too.
        with_cups = {deal.wristband for deal in doubted if deal.deposit > 0}
        cents += (-deal.cents for deal in doubted if deal.wristband in with_cups and deal.cents > max(0, deal.deposit))
        return _any_of(cents)

    def _is_evident_return(self, deal: Deal) -> bool:
        """Return True for cups that came back without a drink, if the wristband shows them apart from any top-up."""
        festival = self._festival
        if deal.wristband is None or deal.wristband.is_copied:
            return False
        suspects = (device for device in festival.devices if device in festival.missing or device.name == deal.place)
        lost = self.without_receipt(tap for tap in self._truth.deals() if tap.wristband is deal.wristband)
        is_distinct = deal.wristband.is_signed and not any(device.is_till for device in suspects)
        return deal.cents == deal.deposit > 0 and (is_distinct or lost == [deal])

    def _mixed_up(self, trader: str) -> int:
        """A wristband has one bar and night for its missing taps, so several traders' cannot be told apart."""
        cents = 0
        for guest, band in self._festival.wristbands():
            missing = [tap for tap in guest.deals if tap.wristband is band and tap.states and self._is_missing(tap)]
            if {trader} < {tap.trader for tap in missing}:
                cents += sum(abs(tap.amount) for tap in missing)
        return cents + sum(
            deal.size for deal, stated in self._moved_unseen().items() if trader in {deal.trader, stated}
        )

    def _moved_unseen(self) -> dict[Deal, str]:
        """Map the lost taps of a register that moved without the office knowing to the seller at its earlier bar."""
        missing = {device.name: device.certificate for device in self._festival.missing}
        moved = {}
        for deal in self.without_receipt(deal for deal in self._truth.deals() if deal.place in missing):
            bar = bars_in_night(self._festival.office.views, missing[deal.place])[-1] or missing[deal.place].name
            if self._is_missing(deal) and SELLERS.get(bar, bar) != deal.trader:
                moved[deal] = SELLERS.get(bar, bar)
        return moved

    def _is_missing(self, deal: Deal) -> bool:
        return deal.is_guessed or not self._truth.knowledge.knows(self._office, deal.moment)


class HurriedTolerance(Tolerance):
    """What the standard outcomes cannot get right, given what the lost devices really did."""

    def __init__(self, festival: Festival, journal: EventJournal) -> None:
        super().__init__(festival, journal)
        self._places = {device.name for device in festival.missing}
        real = (deal for deal in self._truth.deals() if deal.place in self._places and deal.flow is not Flow.FORGERY)
        self._lost = {deal for deal in real if not self._counts(deal)}
        self._unproven = {
            **dict.fromkeys(filter(self._could_be_forged, self._lost), Excuse.UNPROVEN_TAP),
            **super().unproven(self._lost),
            **dict.fromkeys(self._refunds_in_doubt(), Excuse.UNKNOWN_OPERATION),
        }

    def unproven(self, deals: Iterable[Deal]) -> Doubted:
        return {deal: self._unproven[deal] for deal in deals if deal in self._unproven}

    def without_receipt(self, deals: Iterable[Deal]) -> list[Deal]:
        return super().without_receipt(deal for deal in deals if deal in self._lost)

    def for_guest(self, guest: Guest, cap: int | None = None) -> Margin:
        voided = Excuse.UNKNOWN_OPERATION.up_to(self._refunded_beside_torn_voids(guest))
        named = voided.if_named(self._journal.risks[Risk.REFUNDS])
        return super().for_guest(guest) + self._taken_for_top_ups(guest, cap) + named

    def for_gains(self, guest: Guest) -> Margin:
        return self.for_guest(guest, self._cap) + self.for_presumptions(guest)

    def for_replaced(self, guest: Guest) -> Margin:
        """Only a lost till's disk links its replacement, and so that wristband's debts, to the old one."""
        moved = sum(min(self._cap, deal.amount) for deal in self.without_receipt(guest.of(Flow.MOVE)))
        shortage = max(0, self._journal.balances().get(Account.DRAWERS, 0))
        return Excuse.UNKNOWN_OPERATION.up_to(moved).if_named(self._journal.risks[Risk.REPLACEMENTS] + shortage)

    def oversold_beside_clones(self, deals: Iterable[Deal]) -> Margin:
        # Only a gap of several writes has an unknown start.
        starts = {self._start_of_gap(deal) for deal in self.without_receipt(deals) if deal.previous in self._lost}
        cents = 0
        for start in filter(None, starts):
            cents += max([0, *(_record(last).balance - _record(start).balance for last in self._rivals_of(start))])
        return Excuse.BENEFIT_OF_THE_DOUBT.up_to(cents)

    def _start_of_gap(self, deal: Deal | None) -> Deal | None:
        return self._start_of_gap(deal.previous) if deal is not None and deal in self._lost else deal

    def _rivals_of(self, deal: Deal) -> list[Deal]:
        """Return the last known writes to the other copies of its wristband."""
        taps = (tap for tap in self._truth.deals() if tap.wristband is deal.wristband and tap.states)
        others = [tap for tap in taps if tap not in self._lost and not (tap.follows(deal) or deal.follows(tap))]
        return [tap for tap in others if not any(later.follows(tap) for later in others)]

    def for_thefts(self, guest: Guest) -> Margin:
        """Nobody has to complain of a theft that follows a report, or that the logs show. A chain has one cap."""
        shown = [self._shown_thefts(guest, band) for band in guest.wristbands if not band.is_written_off]
        due = min(self._cap, sum(shown)) if not self._festival.defers_clones else 0
        stolen = -total(deal for deal in guest.deals if not deal.by_owner)
        disputed = Counter[Wristband]()
        for band in guest.wristbands:
            disputed[band.newest] -= total(deal for deal in guest.thefts(band) if deal.is_disputed)
        due = max(due, sum(min(self._cap, cents) for cents in disputed.values()))
        return Excuse.UNREIMBURSED_THEFT.up_to(stolen - due)

    def _shown_thefts(self, guest: Guest, band: Wristband) -> int:
        """Return what thieves took after a report or a replacement, or on another branch than the guest's."""
        taps = (deal for deal in guest.of(Flow.GOODS, Flow.MONEY) if deal.wristband is band and deal.states)
        trusted = [tap for tap in taps if self._counts(tap)]
        own = [tap for tap in trusted if tap.by_owner]
        thefts = [tap for tap in trusted if not tap.by_owner]
        forked = {theft for theft in thefts for tap in own if not (_continues(theft, tap) or _continues(tap, theft))}
        late = {theft for theft in thefts if theft.is_after_report or theft.is_after_replacement}
        return max(0, -total(forked | late))

    def for_presumptions(self, guest: Guest) -> Margin:
        """A chain of replacements has one cap, and only spending that may be somebody else's counts towards it."""
        chains = Counter[Wristband]()
        for deal in guest.of(Flow.GOODS, Flow.MONEY):
            if (band := deal.wristband) is not None and deal.cents < 0 and self._is_in_doubt(deal, band):
                chains[band.newest] -= deal.cents
        capped = Excuse.BENEFIT_OF_THE_DOUBT.up_to(sum(min(self._cap, cents) for cents in chains.values()))
        return capped + Excuse.BENEFIT_OF_THE_DOUBT.up_to(-total(self._bought_with_replaced(guest)))

    def _bought_with_replaced(self, guest: Guest) -> Iterator[Deal]:
        """The offline limits bound these, and not the cap, unless the manager's PIN stood in for the ledger."""
        for deal in guest.of(Flow.GOODS):
            band = deal.wristband
            is_approved = band is not None and band.is_replaced and not band.is_replaced_by_override
            if deal.cents < 0 and is_approved and self._is_in_doubt(deal, band):
                yield deal

    def _is_in_doubt(self, deal: Deal, band: Wristband) -> bool:
        is_lost = band.is_replaced or band.is_reported
        is_misdated = is_lost and self._festival.has_stopped_clock
        is_late = deal.is_after_report or deal.is_after_replacement
        return band.is_copied or is_late or is_misdated or self._follows_lost_write(deal, band)

    def _follows_lost_write(self, deal: Deal, band: Wristband) -> bool:
        """A torn credit that is committed for a replacement may have reached the chip. The deal is then a clone's."""
        counters = self._festival.counters
        counted = self._festival.office.views.cards.account(counters.cards[band]).counted
        committed = filter(None, (counters.deals.get(tap.tap_id) for tap in counted))
        unwritten = (one for one in committed if one.wristband is band and one.amount > 0 and not one.states)
        return band.is_replaced and any(one.begun < deal.begun for one in unwritten)

    def forgeries(self, deals: Iterable[Deal]) -> Doubted:
        return {deal: Excuse.FORGERY for deal in deals if deal.flow is Flow.FORGERY and deal.place in self._places}

    def unexpired(self, guest: Guest) -> int:
        """A cloned wristband's money does not expire while nobody has decided about reimbursing it."""
        cards = [self._festival.counters.cards[band] for band in guest.wristbands]
        if (
            guest.claims
            or not self._festival.defers_clones
            or not unreimbursed_clones(HeldCases(self._festival.office), cards)
        ):
            return 0
        return sum(self._festival.payable(band).amount_minor for band in guest.wristbands)

    def for_drawers(self) -> Doubted:
        """The organiser also bears the credits for which a trader's lost till took no money."""
        cashless = (deal for deal in self._truth.deals() if deal.amount > 0 and deal.flow is not Flow.MONEY)
        return {
            **super().for_drawers(),
            **{deal: Excuse.UNKNOWN_OPERATION for deal in cashless if deal in self._lost},
            **dict.fromkeys(self._torn_before_lost_taps(self._truth.deals()), Excuse.UNKNOWN_OPERATION),
            **self._hidden_in_credits(self._truth.deals()),
            **dict.fromkeys(self._payouts_beside_credits(self._truth.deals()), Excuse.UNKNOWN_OPERATION),
        }

    def for_trader(self, trader: str) -> Margin:
        deals = self._truth.deals_of(trader)
        hidden = Margin.of_amounts(self._hidden_in_credits(deals))
        paid_twice = Excuse.UNKNOWN_OPERATION.within(Bounds(total(self._payouts_beside_credits(deals)), 0))
        return super().for_trader(trader) + hidden + paid_twice + -self.oversold_beside_clones(deals)

    def _payouts_beside_credits(self, deals: Iterable[Deal]) -> list[Deal]:
        """A trader's lost payout may count as a sale. Its cash then looks like a credit for which nobody paid."""
        credited = {deal.place for deal in self._lost if deal.amount > 0}
        payouts = (deal for deal in self.without_receipt(deals) if deal.flow is Flow.MONEY and deal.cents < 0)
        return [deal for deal in payouts if deal.trader and deal.place in credited and _empties_chip(deal)]

    def excuse_for_expiry(self, guest: Guest, band: Wristband) -> Excuse | None:
        """Only its disk says which wristband a lost till replaced, so later credits stay with the old number."""
        lost = (deal.wristband for deal in self.without_receipt(guest.of(Flow.MOVE)))
        if guest.claims and band.replaced_by in lost:
            return Excuse.UNKNOWN_OPERATION
        return super().excuse_for_expiry(guest, band)

    def _counts(self, deal: Deal) -> bool:
        """Even before its cutoff, a revoked device's word does not prove that a wristband was copied."""
        accuses = deal.place in self._truth.cutoffs and deal.wristband is not None and deal.wristband.is_copied
        return self._truth.is_trusted(deal, self._office) and not accuses

    def _refunded_beside_torn_voids(self, guest: Guest) -> int:
        """Return the manager's refunds of sales whose void a lost till wrote to the wristband, but never logged."""
        torn = {deal for deal in self._lost if deal.states and deal.moment is None}
        return sum(refund.amount for sale in guest.deals if torn.intersection(sale.voids) for refund in sale.refunds)

    def _could_be_forged(self, deal: Deal) -> bool:
        """Only a trusted signature rules that out, and a record has only that of its last writer."""
        if self._was_read_before_any_theft(deal):
            return False
        if deal.wristband is not None and not deal.wristband.is_signed:
            return bool(self._truth.cutoffs) or self._truth.is_manager_revoked  # Each of them has the MAC key.
        if not self._truth.cutoffs or deal.wristband is None:
            return deal.place in self._truth.cutoffs
        gap = [tap for tap in self._lost if tap is deal or tap.follows(deal)]
        is_hidden_credit = deal.amount > 0 and any(tap.follows(deal) or deal.follows(tap) for tap in self._lost)
        has_revoked_writer = any(tap.place in self._truth.cutoffs for tap in gap)
        return has_revoked_writer or is_hidden_credit

    def _was_read_before_any_theft(self, deal: Deal) -> bool:
        """Return True if every revoked device made a trusted tap after a trusted reader had read the deal's result."""
        truth, festival = self._truth, self._festival
        suspects = {tap.place for tap in truth.deals() if tap.wristband is deal.wristband and not self._counts(tap)}
        if not suspects.isdisjoint(truth.cutoffs) or truth.is_manager_revoked or festival.has_stopped_clock:
            return False
        readings = [moment for moment in deal.seen if truth.knowledge.authors[moment] not in self._places]
        taps = (
            [tap for tap in truth.deals_at(place) if truth.is_trusted(tap, self._office)] for place in truth.cutoffs
        )
        return bool(readings) and all(any(tap.begun > min(readings) for tap in trusted) for trusted in taps)

    def _hidden_in_credits(self, deals: Iterable[Deal]) -> Doubted:
        """A lost till's void looks like a top-up. A record with only a MAC also nets credits and debits."""
        tills = {device.name for device in self._festival.missing if device.is_till}
        credited = {deal.wristband for deal in self._lost if deal.amount > 0 and deal.place in tills}
        netted = {band for band in credited if band is not None and not band.is_signed}
        lost = self.without_receipt(deals)
        voids = [deal for deal in lost if deal.flow is Flow.GOODS and deal.cents > 0 and deal.wristband in credited]
        debits = [deal for deal in lost if deal.cents < 0 and deal.wristband in netted]
        return dict.fromkeys(voids + debits, Excuse.UNKNOWN_OPERATION)

    def _taken_for_top_ups(self, guest: Guest, cap: int | None) -> Margin:
        """A lost replacement, balance sync or ticket load looks like a top-up. `cap` bounds each replacement."""
        amounts = [
            min(deal.amount, cap + self._spent_untraceably(deal, guest))
            if cap is not None and _is_replacement(deal, guest)
            else deal.amount
            for deal in self.without_receipt(guest.deals)
            if deal.flow in {Flow.MOVE, Flow.TICKET}
        ]
        amounts += (deal.amount for deal in self._torn_before_lost_taps(guest.deals))
        return Excuse.UNKNOWN_OPERATION.within(_any_of(amounts))

    def _spent_untraceably(self, move: Deal, guest: Guest) -> int:
        """Return what a lost replacement has spent, if lost taps keep its amount from pointing to the old wristband."""
        if not any(tap.states and tap.wristband.replaced_by is move.wristband for tap in self._lost):
            return 0
        later = (deal for deal in guest.of(Flow.GOODS, Flow.MONEY) if deal.wristband and deal.begun > move.begun)
        return -total(deal for deal in later if deal.cents < 0 and deal.wristband.newest is move.wristband.newest)

    def _torn_before_lost_taps(self, deals: Iterable[Deal]) -> list[Deal]:
        """Return the unfinished top-ups whose write a lost till may as well have made, for another payment."""
        has_lost_till = any(device.is_till for device in self._festival.missing)
        top_ups = (deal for deal in deals if has_lost_till and deal.flow is Flow.MONEY and deal.amount > 0)
        return list(filter(self._is_torn_within_gap, top_ups))

    def _is_torn_within_gap(self, deal: Deal) -> bool:
        if deal.place in self._places:
            return deal in self._lost and deal in self._festival.counters.credited and bool(deal.states and deal.seen)
        return deal.moment is None and sum(tap.follows(deal) for tap in self._lost) > 1

    def _is_missing(self, deal: Deal) -> bool:
        return deal in self._lost and super()._is_missing(deal)


def named_risk(festival: Festival, journal: EventJournal, band: Wristband, risk: Risk) -> int:
    items = (item for item in journal.open_items if item.wristband == festival.number(band))
    return sum(item.risk_minor for item in items if item.risk is risk)


def _is_replacement(deal: Deal, guest: Guest) -> bool:
    is_first_write = not deal.states or not deal.states[0].writes
    return (
        deal.flow is Flow.MOVE and is_first_write and any(old.replaced_by is deal.wristband for old in guest.wristbands)
    )


def _continues(later: Deal, earlier: Deal) -> bool:
    """Return True if the chip had the earlier tap's record, even if a cancelled twin of that tap wrote it there."""
    write = later.previous
    while write is not None and write is not earlier:
        if write.is_cancelled and write.states == earlier.states:
            return True
        write = write.previous
    return write is not None


def _empties_chip(deal: Deal) -> bool:
    return bool(deal.states) and not _record(deal).balance


def _record(deal: Deal) -> WristbandRecord:
    return decode_record(deal.states[-1].data[:RECORD_BYTES])


def _any_of(amounts: list[int]) -> Bounds:
    return Bounds(sum(min(0, cents) for cents in amounts), sum(max(0, cents) for cents in amounts))
