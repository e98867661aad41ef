"""The manager's adjustments: missing taps, corrections, payments by hand and expiry."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial

from mesh.core.kinds import Kind
from mesh.errors import LocalError
from mesh.office.adjustments.expiry import plan_expiry, plan_restoration
from mesh.office.adjustments.manual import Party, PartyType, plan_cancellation, plan_correction, plan_payment
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.office.adjustments.plan import AdjustmentPlan
from mesh.office.adjustments.purpose import NO_TAP
from mesh.office.closing.hidden_sales import hidden_sales_outcomes
from mesh.office.closing.outcome import Answers
from mesh.office.traders.book import Trader, TraderBook
from mesh.office.traders.drafts import draft_assignment, draft_payment, name_trader
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.manager_adjustment import (
    UNFINISHED_TOP_UP,
    ManagerAdjustment,
    Reason,
    decode_manager_adjustment,
)
from mesh.payments.entries.trader import Commission
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import RECORD_BYTES, key_id, record_hash
from mesh.payments.views.adjusting.unposted import Doubt, Verdict
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.lost_devices import lost_devices
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.wristbands.adjustments import adjustment_id, hidden_sales_subject, second_subject
from mesh.payments.views.wristbands.gap_split import CountAs
from mesh.payments.views.wristbands.missing_top_ups import draft_top_up_credit
from mesh.payments.views.wristbands.payouts import paid_out_minor
from tests.simulators.people.money.cases import Case
from tests.simulators.people.money.festival import TODAY, Festival, action
from tests.simulators.people.money.steps import Step
from tests.simulators.people.truth import SELLERS, Deal, Flow, Guest, Wristband, total

_VENUE = Party(PartyType.VENUE)


def _typed(cents: int) -> str:
    return f"{cents / 100:.2f}"


def _note(festival: Festival) -> str:
    return f"note {festival.rng.getrandbits(32)}"


def _known_night(festival: Festival, night: int | None) -> int | None:
    """The office refuses a night of which it has no entry."""
    return night and min(night, find_nights(festival.office.views)[-1].number)


def _wristband(festival: Festival, band: Wristband) -> Party:
    return Party(PartyType.WRISTBAND, festival.number(band))


def _correct(
    festival: Festival, cents: int, source: Party, target: Party, night: int | None = None
) -> AdjustmentPlan | None:
    plan = partial(
        plan_correction,
        amount=_typed(cents),
        source=source,
        target=target,
        note=_note(festival),
        night=_known_night(festival, night),
        replaces=NO_TAP,
    )
    return festival.adjust(f"adjust correct {_typed(cents)} --from {source.type} --to {target.type}", plan)


def _cancel(festival: Festival, adjustment: ManagerAdjustment) -> None:
    festival.adjust("adjust cancel", partial(plan_cancellation, wanted_id=adjustment_id(adjustment)))


def _newest(festival: Festival, step: Step) -> Wristband | None:
    return next(reversed(festival.person(step).wristbands), None)


def hire_trader(festival: Festival, book: TraderBook, name: str) -> Trader:
    return Trader(name_trader(book, name).name, Commission(rate=100 * festival.venue.layout.commission))


def assign_traders(festival: Festival) -> None:
    """Give each reader to a trader of the same name, for what it sells in no bar."""
    for device in festival.devices:
        book = TraderBook.read(festival.office)
        trader = hire_trader(festival, book, device.certificate.name)
        if assignment := draft_assignment(book, trader, [device.certificate], None):
            festival.venue.publish(Kind.TRADER, assignment.encode())


@action
def give_to_guest(festival: Festival, step: Step) -> None:
    if (band := _newest(festival, step)) and _correct(festival, step.amount, _VENUE, _wristband(festival, band)):
        festival.person(step).guest.gifts.append(step.amount)


@action
def make_up_for_top_up(festival: Festival, step: Step) -> None:
    """The guest shows the receipt of a top-up at a lost till, and the manager names that till."""
    guest, office = festival.person(step).guest, festival.venue.office
    lost = {device.serial for device, _ in lost_devices(festival.office)}
    for deal in festival.unprovable(one for one in guest.of(Flow.MONEY) if one.cents == one.amount > 0 and one.states):
        till = festival.venue.enrolled[deal.place].certificate
        if deal.wristband is None or till.serial not in lost:
            continue
        plan = partial(
            plan_correction,
            amount=_typed(deal.cents),
            source=_VENUE,
            target=_wristband(festival, deal.wristband),
            note=_note(festival),
            night=_known_night(festival, deal.night),
            replaces=till.fingerprint,
        )
        if festival.adjust(
            f"adjust correct {_typed(deal.cents)} --to {deal.wristband.name} --replaces {till.name}", plan
        ):
            deal.seen.append(festival.venue.knowledge.add(office.name))


@action
def give_to_trader(festival: Festival, step: Step) -> None:
    assign_traders(festival)
    if _correct(festival, step.amount, _VENUE, Party(PartyType.TRADER, name := festival.reader(step).certificate.name)):
        festival.truth.promised_to_traders[name] += step.amount


@action
def pay_trader(festival: Festival, step: Step) -> None:
    assign_traders(festival)
    book, name = TraderBook.read(festival.office), festival.reader(step).certificate.name
    festival.venue.publish(Kind.TRADER_PAYMENT, draft_payment(book, book.find(name), step.amount, TODAY).encode())
    festival.truth.paid_to_traders[name] += step.amount
    festival.story.append(f"Office pays {_typed(step.amount)} to the trader of {name}")


@action
def debit_wrong_guest(festival: Festival, step: Step) -> None:
    """The manager later cancels the debit, or credits it back."""
    if (band := _newest(festival, step)) and (
        plan := _correct(festival, step.amount, _wristband(festival, band), _VENUE)
    ):
        credit = partial(_correct, festival, step.amount, _VENUE, _wristband(festival, band))
        festival.mistakes.append(credit if step.choice % 2 else partial(_cancel, festival, plan.adjustments[0]))


@action
def notice_mistakes(festival: Festival, step: Step) -> None:
    """After the end of the event, a mistyped top-up waits for the closing, which first cancels the unpaid runs."""
    while festival.mistakes:
        festival.mistakes.pop(0)()
    for deal in list(festival.mistyped) if festival.office.views.closes.last_night() is None else ():
        if festival.truth.is_trusted(deal, festival.venue.office.name):
            correct_top_up(festival, deal)


def correct_top_up(festival: Festival, deal: Deal) -> None:
    guest, excess = festival.counters.people[deal].guest, deal.amount - deal.cents
    festival.truth.retract(guest, festival.venue.office.name, excess, festival.mistyped.pop(deal))
    repay_till(festival, guest, deal, excess, guest.wristbands)


def repay_till(festival: Festival, guest: Guest, deal: Deal, cents: int, wristbands: list[Wristband]) -> None:
    """Relieve a till of money that it never took. The venue bears what these wristbands no longer have."""
    bar, night = deal.bar if deal.bar in SELLERS else "no bar", deal.night
    till = Party(PartyType.TILL, f"{festival.venue.enrolled[deal.place].certificate.fingerprint} ({bar})")
    for band in wristbands:
        if festival.counters.cards[band] in festival.office.views.cards.known_cards():
            festival.adjust("adjust restore", partial(plan_restoration, wristband=festival.number(band)))
        if part := min(cents, festival.payable(band).amount_minor):
            cents -= part * bool(_correct(festival, part, _wristband(festival, band), till, night))
    if cents and _correct(festival, cents, _VENUE, till, night):
        guest.borne_for_tills += cents


def deduct_use_of_replaced(festival: Festival, guest: Guest, old: Wristband) -> None:
    """Take from a lost till's replacement what the old wristband has used of the same money, beyond the cap."""
    move = next((deal for deal in guest.of(Flow.MOVE) if deal.wristband is old.replaced_by), None)
    if move is None:
        return
    later = (deal for deal in guest.deals if deal.wristband is old and deal.moment not in move.knew)
    spent = -total(deal for deal in later if festival.truth.is_trusted(deal, festival.venue.office.name))
    left = festival.payable(old)
    twice = min(spent + paid_out_minor(left.payouts), move.amount - left.amount_minor)
    due = twice - festival.venue.layout.copy_cap - festival.deducted[old]  # A further claim is held back again.
    cents = min(due, festival.payable(old.newest).amount_minor)
    if cents > 0:
        festival.deducted[old] += cents
        repay_till(festival, guest, move, cents, [old.newest])


def correct_torn_top_ups(festival: Festival, guest: Guest) -> None:
    """Relieve a lost till of an unfinished top-up that was credited, and whose write was posted with a gap too."""
    enrolled, knowledge, office = festival.venue.enrolled, festival.venue.knowledge, festival.venue.office.name
    for body, *_ in list(festival.office.views.cards.adjustments(Reason.MISSING_TAPS)):
        writes = writes_of(body, guest.deals, with_second=True)
        own = [deal for deal in writes if enrolled[deal.place].certificate.serial == body.serial]
        for deal in (deal for deal in writes if deal in festival.counters.credited):
            is_unfinished = not knowledge.knows(office, deal.moment)
            if deal.flow is not Flow.MONEY or not 0 < deal.amount <= body.top_ups_minor or not is_unfinished:
                continue
            if own:
                repay_till(festival, guest, own[0], deal.amount, guest.wristbands)
            elif body.serial is None and body.wristband_minor == deal.amount:  # No till is charged for it.
                _cancel(festival, body)


def move_remainder(festival: Festival, guest: Guest, reissue: Deal) -> None:
    """Give a lost till's replacement what is left on the wristband that it replaced."""
    for band in (band for band in guest.wristbands if band.replaced_by is reissue.wristband):
        if reissue.wristband is not None:
            move_between(festival, festival.payable(band).amount_minor, band, reissue.wristband)


def move_between(festival: Festival, cents: int, old: Wristband, new: Wristband) -> None:
    if cents:
        _correct(festival, cents, _wristband(festival, old), _wristband(festival, new))


@action
def pay_by_hand(festival: Festival, step: Step) -> partial[AdjustmentPlan] | None:
    """Pay a part of a balance that nothing holds back. Return the command that records it."""
    if (band := _newest(festival, step)) is None or (payable := festival.payable(band)).holds:
        return None
    cents = min(step.amount, payable.amount_minor)
    record = partial(plan_payment, wristband=festival.number(band), amount=_typed(cents), note=_note(festival))
    if not cents or not festival.adjust(f"adjust paid {band.name} {_typed(cents)}", record):
        return None
    festival.truth.add(festival.person(step).guest, Flow.BY_HAND, festival.venue.office.name, -cents)
    return record


@action
def expire(festival: Festival, step: Step) -> None:
    festival.adjust("adjust expire", partial(plan_expiry, claims=festival.claims))


@action
def credit_top_ups(festival: Festival, step: Step) -> None:
    """The guest reports the top-ups at revoked tills, which their drawers confirm, and which the office lacks."""
    guest, office, counters = festival.person(step).guest, festival.venue.office, festival.counters
    paid = [one for one in guest.of(Flow.MONEY) if one.place in festival.truth.cutoffs and one.cents == one.amount > 0]
    missing = [one for one in paid if not festival.truth.is_trusted(one, office.name)]
    for deal in missing:
        if deal.wristband is not None and (card := counters.cards[deal.wristband]) in office.cards.known_cards():
            same = (
                one.wristband is deal.wristband and (one.place, one.cents) == (deal.place, deal.cents)
                for one in missing
            )
            key = key_id(festival.venue.enrolled[deal.place].certificate.log_key)
            if credit := draft_top_up_credit(card, office.cards.account(card), key, deal.cents, sum(same)):
                festival.story.append(f"Office runs 'cases credit-top-up {deal.wristband.name} {_typed(deal.cents)}'")
                office.publish(Kind.TOP_UP_CREDIT, credit.encode())
            deal.seen.append(festival.venue.knowledge.add(office.name))


# -- Missing taps ------------------------------------------------------------------------------------------------------


@action
def post_missing_taps(festival: Festival, step: Step) -> None:
    festival.adjust("adjust missing-taps", plan_missing_taps)


def decide_missing_taps(festival: Festival) -> None:
    """Post the proven taps, and answer truthfully for each wristband that has taps in doubt."""
    post_missing_taps(festival, Step(""))
    in_doubt = {
        one.draft.card for one in plan_missing_taps(festival.office).undecided if one.doubt is not Doubt.IN_SERVICE
    }
    for guest, band in festival.wristbands():
        if festival.counters.cards[band] in in_doubt:
            _decide(festival, guest, band)
            Case(festival, guest, band).decide(CaseAction.CREDIT)


def _decide(festival: Festival, guest: Guest, band: Wristband) -> None:
    """One verdict, bar and kind of amount apply to the whole wristband. Single gaps can then be rejected."""
    plan = partial(plan_missing_taps, wristband=festival.number(band))
    office, taps = festival.venue.office.name, [deal for deal in guest.deals if deal.wristband is band]
    doubted = [deal for deal in taps if not festival.truth.is_trusted(deal, office)]
    if any(one.doubt is Doubt.UNKNOWN_NIGHT for one in plan(festival.office).undecided):
        plan = partial(plan, night=_known_night(festival, max((one.night for one in doubted if one.states), default=1)))
    # A revoked device's tap is also in doubt before its cutoff, if it would prove that the wristband was copied.
    uncounted = festival.office.views.cards.account(festival.counters.cards[band]).uncounted
    listed = {festival.counters.deals.get(tap.tap_id) for tap in uncounted}
    at_revoked = (one for one in taps if one.place in festival.truth.cutoffs and one not in doubted)
    doubted += [one for one in at_revoked if not one.by_owner or (one in listed and not one.is_cancelled)]
    if any(deal.flow is Flow.FORGERY for deal in doubted):
        festival.adjust(f"adjust missing-taps {band.name} reject", partial(plan, verdict=Verdict.REJECT))
        for deal in doubted:
            deal.is_guessed = True
        return
    _vouch_for_moves(festival, doubted)
    real = [one for one in doubted if one.states and not one.is_cancelled and not festival.unprovable([one])]
    are_thefts = all(not one.by_owner and festival.venue.knowledge.knows(office, one.moment) for one in doubted)
    # A trader gets back the cash that its till paid to a thief only if that payout is accepted.
    if real and are_thefts and not any(one.flow is Flow.MONEY and one.trader for one in real):
        festival.adjust(f"adjust missing-taps {band.name} reject", partial(plan, verdict=Verdict.REJECT))
        return
    places, flows = {deal.place for deal in real}, {deal.flow for deal in real}
    bar = festival.venue.enrolled[min(places)].certificate if len(places) == 1 else None
    count_as = CountAs.TICKET if Flow.TICKET in flows else CountAs.SALES if flows == {Flow.GOODS} else CountAs.CASH
    if flows == {Flow.GOODS} and any(one.deposit > 0 for one in real) and not any(x.is_till for x in festival.missing):
        count_as = None  # Accept the office's guess.
    elif flows == {Flow.GOODS} and {one.deposit > 0 for one in real if one.cents > 0} == {True}:
        count_as = CountAs.DEPOSITS
    elif flows == {Flow.GOODS, Flow.MONEY}:
        count_as = _count_mixed_taps(festival, real, partial(plan, verdict=Verdict.ACCEPT, bar=bar))
    told = f"adjust missing-taps {band.name} accept --bar {bar and bar.name}"
    signed = _accept(festival, told, partial(plan, verdict=Verdict.ACCEPT, bar=bar), count_as, taps)
    for adjustment in signed.adjustments if signed else ():
        writes = writes_of(adjustment, taps)
        if adjustment.gap == UNFINISHED_TOP_UP:
            torn = festival.counters.deals.get(adjustment.subject)  # A void's deposits have another subject.
            if torn and torn.is_cancelled and festival.venue.knowledge.knows(office, torn.moment):
                _cancel(festival, adjustment)  # The till returned the money, although after its cutoff.
            elif torn:
                festival.counters.credited.add(torn)
        elif writes and all(deal.is_cancelled for deal in writes):
            _cancel(festival, adjustment)
        else:
            for deal in writes:
                deal.is_guessed |= deal.is_cancelled
            _note_hidden_fork(festival, writes, taps)
    if signed and count_as is CountAs.TICKET:
        _check_ticket(festival, guest, band, real, signed)


def _note_hidden_fork(festival: Festival, writes: list[Deal], taps: list[Deal]) -> None:
    """A gap begins after a copy's record if the write with that counter is lost, and nothing shows the fork."""
    office = festival.venue.office.name
    skipped = writes[-1].previous if len(writes) > 1 else None
    if skipped is None or festival.venue.knowledge.knows(office, skipped.moment):
        return
    start = skipped
    while start.previous is not None and not festival.venue.knowledge.knows(office, start.moment):
        start = start.previous
    if any(festival.venue.knowledge.knows(office, deal.moment) for deal in _twins(start, taps)):
        return
    for deal in _twins(skipped, taps):
        deal.is_guessed = skipped.is_guessed = True


def _twins(write: Deal, taps: list[Deal]) -> list[Deal]:
    """Return the writes to other copies that have the same counter."""
    return [tap for tap in taps if tap is not write and tap.states and tap.states[-1].writes == write.states[-1].writes]


def decide_hidden_sales(festival: Festival) -> None:
    """The guest says whether the lost register has sold more than its gap was posted for."""
    office, cards = festival.venue.office.name, festival.counters.cards
    for row in list(hidden_sales_outcomes(festival.office, Answers())):
        gap = decode_manager_adjustment(row.entries[0][1])
        taps = [deal for deal in festival.truth.deals() if deal.wristband and cards[deal.wristband] == row.card]
        skipped = next((deal.previous for deal in writes_of(gap, taps)[-1:]), None)
        if skipped is None or festival.venue.knowledge.knows(office, skipped.moment):
            choice = "reject"
        else:
            choice = "guest" if skipped.by_owner else "venue"
        festival.story.append(f"Office chooses '{choice}': {row.detail}")
        (decided,) = (
            one for one in hidden_sales_outcomes(festival.office, Answers(changes={row.id: choice})) if one.id == row.id
        )
        festival.venue.publish(Kind.MANAGER_ADJUSTMENT, *(body for _, body in decided.entries))


def _vouch_for_moves(festival: Festival, doubted: list[Deal]) -> None:
    """The manager accepts a real replacement that only a revoked device has read, and so must also correct it."""
    knowledge, office = festival.venue.knowledge, festival.venue.office.name
    for deal in doubted:
        if deal.flow is Flow.MOVE and any(knowledge.knows(office, moment) for moment in deal.seen):
            deal.seen.append(knowledge.add(office))


def _count_mixed_taps(festival: Festival, real: list[Deal], draft: Callable[..., AdjustmentPlan]) -> CountAs:
    """Choose the preview that is nearest to the true sales. As cash, a purchase of the whole balance is a payout."""
    sold = -total(deal for deal in real if deal.flow is Flow.GOODS)
    errors = {}
    for count_as in (CountAs.CASH, CountAs.SALES, CountAs.DEPOSITS):
        with suppress(LocalError):
            previewed = sum(body.sales_minor for body in draft(festival.office, count_as=count_as).adjustments)
            errors[count_as] = abs(previewed - sold)
    return min(errors, key=errors.__getitem__, default=CountAs.CASH)


def _accept(
    festival: Festival, told: str, draft: Callable[..., AdjustmentPlan], count_as: CountAs | None, taps: list[Deal]
) -> AdjustmentPlan | None:
    """Ticket credit that was spent in one sale takes two commands, because each states one kind of amount."""
    chosen = partial(draft, count_as=count_as)
    if count_as is CountAs.TICKET and _shows_sale_as_payout(festival, taps, chosen):
        festival.adjust(f"{told} --count-as {CountAs.SALES}", partial(draft, count_as=CountAs.SALES))
    return festival.adjust(f"{told} --count-as {count_as}", chosen)


def _shows_sale_as_payout(festival: Festival, taps: list[Deal], draft: Callable[[Holdings], AdjustmentPlan]) -> bool:
    """Return True if the preview guesses a cash payout where the guest bought goods with the whole balance."""
    with suppress(LocalError):
        payouts = (body for body in draft(festival.office).adjustments if body.top_ups_minor < 0)
        return any({deal.flow for deal in writes_of(body, taps)} == {Flow.GOODS} for body in payouts)
    return False


def _check_ticket(festival: Festival, guest: Guest, band: Wristband, real: list[Deal], signed: AdjustmentPlan) -> None:
    """Reject a lost load if any of its ticket has been loaded again, or cancelled. The shop refunds the rest."""
    office = festival.venue.office.name
    in_service = {one.name for one in festival.venue.readers}
    known = [
        x for x in guest.of(Flow.TICKET) if x.place in in_service or festival.venue.knowledge.knows(office, x.moment)
    ]
    lost = [one for one in real if one.flow is Flow.TICKET and one not in known]
    cents, left = sum(one.amount for one in lost), guest.credit - sum(one.amount for one in known) - guest.recovered
    if left >= cents:
        guest.recovered += cents
        # One kind of amount applies to the whole gap, so the books have a replacement beside it as ticket credit too.
        as_tickets = (deal for one in signed.adjustments if one.top_ups_minor > 0 for deal in writes_of(one, real))
        guest.recovered += sum(deal.amount for deal in as_tickets if lost and deal.flow is Flow.MOVE)
    elif lost and lost == real:
        plan = partial(plan_missing_taps, wristband=festival.number(band), verdict=Verdict.REJECT)
        festival.adjust(f"adjust missing-taps {band.name} reject", plan)
    elif lost:
        for adjustment in (one for one in signed.adjustments if one.top_ups_minor > 0):
            _cancel(festival, adjustment)
    credits_ = [one for one in real if one.amount > 0 or one.flow is Flow.TICKET]
    if lost and any(one.flow is not Flow.TICKET or one.amount < 0 for one in credits_):
        for deal in credits_:
            deal.is_guessed = True


def writes_of(adjustment: ManagerAdjustment, taps: list[Deal], *, with_second: bool = False) -> list[Deal]:
    """Return the writes of the gap that an adjustment fills. `with_second` admits any gap's second adjustment."""
    written = {record_hash(one.states[-1].data[:RECORD_BYTES])[:HASH_PREFIX_BYTES]: one for one in taps if one.states}
    is_single = adjustment.gap and adjustment.gap.first_seq == adjustment.gap.last_seq  # A cancelled top-up's repeat.
    if adjustment.top_ups_minor > 0 and (is_single or with_second):
        written |= {second_subject(record): one for record, one in written.items()}
    written |= {hidden_sales_subject(record): one for record, one in written.items()}
    deal, writes = written.get(adjustment.subject), []
    while deal is not None and adjustment.gap is not None and deal.states[-1].writes >= adjustment.gap.first_seq:
        writes.append(deal)
        deal = deal.previous
    return writes
