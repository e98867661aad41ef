"""Post the taps that only wristband records show, and those in suspense."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.text import format_list
from mesh.office.adjustments.plan import AdjustmentPlan, CannotAdjust, make_plan
from mesh.office.manager import append_entries, as_manager, manager_holdings
from mesh.office.payouts.planning import event_config
from mesh.office.sign_off import SignedOff, check_reason, sign_off
from mesh.office.traders.gap_nights import assign_nights
from mesh.payments.entries.manager_adjustment import GapExtent, ManagerAdjustment, Reason
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import Caution, CorrectAmount, SettleDoubts, UseNewestRules, advise, option
from mesh.payments.running.device import Device
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.adjusting.unposted import Doubt, UnpostedTaps, Verdict
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.scope import select_night
from mesh.payments.views.unfinished_top_ups import listed_top_ups
from mesh.payments.views.workplaces import bars_in_night
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.payments.views.wristbands.gap_split import CountAs
from mesh.payments.views.wristbands.number import find_wristband, wristband_number
from mesh.payments.views.wristbands.replacements import previous_wristbands
from mesh.payments.views.wristbands.untrusted_reissues import untrusted_partners
from mesh.progress import show_step
from mesh.values import replace

_NAMED_MAX: Final = 20
_MAY_BE_REPLACEMENTS: Final = (
    "A new wristband's first top-up may really be a replacement, so the old wristband could be paid that amount too."
)
_ONLY_UNPOSTED: Final = (
    "Taps that are already posted stay where they are. To move one, give its wristband and a decision."
)
_REPLACES: Final = "This replaces your earlier decision. Any choice that you left blank stays as it was."
_NO_DEVICE: Final = advise(
    "Amounts without a device count for the organiser, which is right for returned deposits. If a trader took the "
    "money, name the trader's device",
    option(" with --bar.", " under 'The taps in doubt were made at'."),
)
_INCLUDES_DEPOSITS: Final = "Wristbands show no products, so these sales include any deposits that were charged."
_BAR_IS_PROVEN: Final = advise(
    "Taps whose device is proven stay with that device. To pay another bar, ", CorrectAmount(), "."
)


class _Choices(NamedTuple):
    """What a manager may state about taps in doubt, besides the verdict. None leaves it to the search."""

    bar: DeviceCertificate | None
    count_as: CountAs | None


type _FindTaps = Callable[[_Choices], list[UnpostedTaps]]


@show_step("Searching for missing taps")
def plan_missing_taps(
    holdings: Holdings,
    devices: Collection[DeviceCertificate] = (),
    verdict: Verdict | None = None,
    wristband: str | None = None,
    bar: DeviceCertificate | None = None,
    note: str = "",
    night: int | None = None,
    count_as: CountAs | None = None,
) -> AdjustmentPlan:
    """Plan for the taps of some devices, or else of all that have been written off, retired or revoked.

    For one `wristband`, a verdict applies to all its taps, also to proven ones and those that are posted, and
    to the other side of its untrusted reissues.
    """
    check_reason(note)
    views = holdings.views
    serials = {device.serial for device in devices}
    unfinished = {top_up.tap.card for top_up in listed_top_ups(views).values()}
    cards = [find_wristband(wristband, views.cards.known_cards() | unfinished)] if wristband else None
    is_revision = cards is not None and verdict is not None

    @cache
    def find(choices: _Choices) -> list[UnpostedTaps]:
        search = TapSearch.of(holdings, given_up=devices, bar=choices.bar, count_as=choices.count_as)
        return search.find(cards, with_posted=is_revision)

    stated = _Choices(bar, count_as)
    taps = list(_with_earlier_choices(views, find, stated) if is_revision else find(stated))
    if cards and is_revision:
        taps += _other_sides(holdings, cards[0], taps)
    drafts: list[ManagerAdjustment] = []
    undecided: list[UnpostedTaps] = []
    guessed: set[bytes] = set()
    for found in assign_nights(holdings, taps, night, is_forced=cards is not None):
        if serials and found.device is not None and found.device.serial not in serials:
            continue
        if found.is_split_guessed and found.doubt is not Doubt.IN_SERVICE:
            guessed.add(found.draft.card)
        if verdict is not None and is_revision and found.doubt is not Doubt.UNKNOWN_NIGHT:
            drafts.append(found.under(verdict))
        elif draft := found.decide(verdict):
            drafts.append(draft)
        else:
            undecided.append(found)
    if night is not None:
        select_night(find_nights(views), night)  # Refuses a night that does not exist.

    notes = [_guess_note(guessed)] if guessed else []
    notes.extend(_draft_notes(views, drafts, stated, night, is_revision=is_revision))
    if cards and not drafts:
        previous = ", ".join(map(wristband_number, previous_wristbands(views.cards, cards[0])))
        if previous:
            notes.append(f"For the taps of a previous wristband, give its number: {previous}.")
    return make_plan(views, (replace(draft, note=note) for draft in drafts), undecided, notes)


def _other_sides(holdings: Holdings, card: bytes, taps: Iterable[UnpostedTaps]) -> list[UnpostedTaps]:
    """A reissue is decided for both wristbands at once. Otherwise its money would be on both, or on neither."""
    subjects = {found.draft.subject for found in taps if found.doubt is Doubt.UNTRUSTED}
    search = TapSearch.of(holdings)
    others = search.find(untrusted_partners(holdings.views.cards, card), with_posted=True)
    return [found for found in others if found.doubt is Doubt.UNTRUSTED and found.draft.subject in subjects]


def _with_earlier_choices(views: DeviceViews, find: _FindTaps, stated: _Choices) -> Iterator[UnpostedTaps]:
    """Yield one wristband's taps. For each gap, a choice that the manager does not state again stays as it was.

    Otherwise a new verdict alone would move money between traders (spec/adjustments.md, "What the office drafts").
    """
    gaps = dict.fromkeys((found.draft.card, found.draft.gap) for found in find(stated))
    for card, gap in gaps:
        ever_signed = signed_adjustments(views.cards.account(card).claims)
        earlier = _infer_choices(views, find, [signed.body for signed in ever_signed if signed.body.gap == gap])
        choices = _Choices(bar=stated.bar or earlier.bar, count_as=stated.count_as or earlier.count_as)
        # "Ticket" says who took the money for a credit, and "sales" what a debit was. One wristband can need both, so
        # neither replaces the other in a gap about which it says nothing.
        is_about_ticket = CountAs.TICKET in {stated.count_as, earlier.count_as}
        if is_about_ticket and _in_gap(find(choices), gap) == _in_gap(find(choices._replace(count_as=None)), gap):
            choices = choices._replace(count_as=earlier.count_as)
        yield from _in_gap(find(choices), gap)


def _in_gap(taps: Iterable[UnpostedTaps], gap: GapExtent | None) -> list[UnpostedTaps]:
    return [found for found in taps if found.draft.gap == gap]


def _infer_choices(views: DeviceViews, find: _FindTaps, adjustments: Collection[ManagerAdjustment]) -> _Choices:
    """Return the choices that best explain a gap's adjustments, including the superseded ones.

    An adjustment stores its device and amounts, but not the choices that led to them. So draft the gap again with every
    combination of choices and every verdict, and see which combination reproduces the newest adjustment. If several do,
    the next older adjustment decides, and so on. In a complete tie, making no choice wins.

    For example, a gap's debit of 20.00 emptied the wristband at a device that is both a reader and a till, so by
    default it is a cash payout. The manager counted it as sales, and later rejected it. Every `count_as` reproduces the
    rejection, which has no amounts, but the default does not reproduce the sale. If the manager now accepts the gap,
    it is therefore a sale again.
    """
    newest_first = sorted(adjustments, key=lambda body: -body.number)
    serials = {body.serial for body in adjustments}
    named = [device for device in views.devices.all() if device.serial in serials]
    candidates = [_Choices(bar, count_as) for bar in (None, *named) for count_as in (None, *CountAs)]

    def reproduced_by(choices: _Choices) -> list[bool]:
        drafts = (found.under(verdict) for found in find(choices) for verdict in Verdict)
        outcomes = {(draft.subject, draft.serial, draft.amounts) for draft in drafts}
        return [(body.subject, body.serial, body.amounts) in outcomes for body in newest_first]

    # Lists compare item by item, so one newer match outweighs all older ones. Of equals, `max` returns the first.
    return max(candidates, key=reproduced_by)


def _draft_notes(
    views: DeviceViews, drafts: Sequence[ManagerAdjustment], stated: _Choices, night: int | None, *, is_revision: bool
) -> Iterator[str]:
    """Yield what the manager should know before signing these drafts."""
    serials = {draft.serial for draft in drafts}
    prices = views.catalogue.current()
    if any(draft.may_be_replacement for draft in drafts):
        yield _MAY_BE_REPLACEMENTS
    if (night or stated.bar or stated.count_as) and not is_revision:
        yield _ONLY_UNPOSTED
    if drafts and stated.bar is not None and stated.bar.serial not in serials:
        yield _BAR_IS_PROVEN
    if any(draft.sales_minor or draft.top_ups_minor for draft in drafts if draft.serial is None):
        yield _NO_DEVICE
    if prices and prices.deposits and any(draft.sales_minor > 0 for draft in drafts):
        yield _INCLUDES_DEPOSITS
    if is_revision and any(draft.number > 1 for draft in drafts):
        yield _REPLACES
    if is_revision:
        yield from _reissue_notes(views, drafts)
    for device in views.devices.all():
        if device.serial in serials and bars_in_night(views, device)[-1] != views.venue.bars().group_of(device.name):
            text = f"{device.name} never confirmed its last move, so its taps count where it was. If it did move, "
            yield advise(text, CorrectAmount(), ".")


def _reissue_notes(views: DeviceViews, drafts: Sequence[ManagerAdjustment]) -> Iterator[str]:
    """Name the wristbands of a reissue. Refuse or warn if one no longer has the money that it would give up."""
    changes_minor = Counter[bytes]()
    for draft in drafts:
        earlier = (signed.body for signed in views.cards.account(draft.card).adjustments)
        replaced = (body for body in earlier if (body.reason, body.subject) == (draft.reason, draft.subject))
        changes_minor[draft.card] += draft.wristband_minor - sum(body.wristband_minor for body in replaced)
    if len(changes_minor) < 2:
        return
    numbers = ", ".join(map(wristband_number, changes_minor))
    yield f"A decision about a replacement applies to both the old and the new wristband: {numbers}."
    for card, change_minor in changes_minor.items():
        number = wristband_number(card)
        has_other_reissue = bool(untrusted_partners(views.cards, card) - changes_minor.keys())
        if change_minor < 0 and (overdraft_minor := -views.cards.account(card).balance_minor - change_minor) > 0:
            amount = event_config(views).currency.format(overdraft_minor)
            twice = f"nothing was signed, because {amount} of wristband {number} would be paid twice. "
            if has_other_reissue:
                raise CannotAdjust(twice, f"It has another untrusted replacement, so decide for {number} instead")
            if any(body.wristband_minor < 0 for body, *_ in views.cards.adjustments(Reason.CORRECTION, only=[card])):
                raise CannotAdjust(twice, "A correction has taken that money, so cancel it first")
            yield Caution(
                f"Warning: this overdraws wristband {number} by {amount}, at your cost. If that money has expired, "
                "restore it first. If it was spent or paid out, it would be paid twice."
            )
        elif has_other_reissue:
            yield Caution(f"Warning: {number} has another untrusted replacement. To change both, decide for {number}.")


def _guess_note(cards: Collection[bytes]) -> str:
    numbers = format_list([*map(wristband_number, sorted(cards))], _NAMED_MAX)
    return advise(
        f"Sales and top-ups are a guess for {numbers}: a void looks like a top-up or a returned deposit, and a sale "
        "of the whole balance like a cash payout. This decides what traders are due.",
        option(" To choose, give --count-as sales, cash or deposits, and --wristband NUMBER for one guest."),
    )


def sign_off_and_post(
    venue: Path,
    devices: Sequence[DeviceCertificate],
    sign_off_type: SignOffType,
    night: int | None,
    reason: str,
    review: Callable[[Holdings, AdjustmentPlan], None],
) -> tuple[list[SignedOff], AdjustmentPlan]:
    """Close or write off devices (:func:`sign_off`). A write-off also posts the taps that the records prove. Blocks."""
    check_reason(reason)
    with manager_holdings(venue) as holdings:
        is_close = sign_off_type is SignOffType.CLOSED
        plan = make_plan(holdings.views, ()) if is_close else plan_missing_taps(holdings, devices)
        if not rules_of(holdings.views.money_rules()).has_adjustments and (plan.adjustments or plan.undecided):
            cause = f"Wristbands show missing taps, and posting them needs accounting rules version {RULES_ADJUSTMENTS}"
            advice = advise(cause, ". Update all devices, ", UseNewestRules(), ", then ", SettleDoubts(), ".")
            plan = make_plan(holdings.views, (), notes=[advice])
        review(holdings, plan)
    del holdings  # Signing loads the views again.

    async def sign(manager: Device) -> list[SignedOff]:
        results = await sign_off(manager, devices, sign_off_type, night, reason)
        await append_entries(manager, plan.entries)
        return results

    return as_manager(venue, sign), plan
