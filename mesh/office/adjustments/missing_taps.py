"""Post the taps that only wristband records show, and those in suspense."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from functools import cache, partial
from itertools import product
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.text import format_list
from mesh.office.adjustments.plan import AdjustmentPlan, make_plan
from mesh.office.manager import append_entries, as_manager, manager_holdings
from mesh.office.payouts.planning import entry_reader
from mesh.office.sign_off import SignedOff, check_reason, sign_off
from mesh.office.traders.gap_nights import assign_nights
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import CorrectAmount, SettleMissingTaps, UseNewestRules, advise, option
from mesh.payments.running.device import Device
from mesh.payments.views.adjusting import Doubt, TapSearch, UnpostedTaps, Verdict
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

_NAMED_MAX: Final = 20
_MAY_BE_REPLACEMENTS: Final = advise(
    "A new wristband's first top-up may really be a replacement. Ask the till's staff. To move its amount from the old "
    "wristband to that till, and any remainder to the new wristband, ",
    CorrectAmount(),
    ".",
)
_ONLY_UNPOSTED: Final = (
    "Taps that are already posted stay where they are. To move one, give its wristband and a decision."
)
_REPLACES: Final = "This replaces your earlier decision. Its bar and how amounts count stay, unless you chose others."
_NO_DEVICE: Final = advise(
    "Amounts without a device count for the organiser, as returned deposits should. If a trader took others, "
    "name its device",
    option(" with --bar.", " under 'The taps in doubt were made at'."),
)
_INCLUDES_DEPOSITS: Final = advise(
    "Wristbands show no products, so these sales include any deposits that were charged. Count the bar's cups. To move "
    "their deposits from the bar to the venue, ",
    CorrectAmount(),
    ".",
)
_BAR_IS_PROVEN: Final = advise(
    "Taps whose device is proven stay with that device. To pay another bar, ", CorrectAmount(), "."
)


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

    For one `wristband`, a verdict applies to all its taps, also to proven ones and those that are posted.
    """
    check_reason(note)
    views, serials = holdings.views, {device.serial for device in devices}
    unfinished = {one.tap.card for one in listed_top_ups(views).values()}
    cards = [find_wristband(wristband, views.cards.known_cards() | unfinished)] if wristband else None
    is_revision = cards is not None and verdict is not None
    drafts, undecided, guessed = [], [], set()
    search = partial(TapSearch, views, entry_reader(holdings), devices)
    find = cache(lambda *choices: search(*choices).find(cards, with_posted=is_revision))
    taps = _with_earlier_choices(views, find, bar, count_as) if is_revision else find(bar, count_as)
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
        select_night(find_nights(views), night)
    prices = views.catalogue.current()
    applies = {
        _guess_note(guessed): bool(guessed),
        _MAY_BE_REPLACEMENTS: any(one.may_be_replacement for one in drafts),
        _ONLY_UNPOSTED: bool(night or bar or count_as) and not is_revision,
        _BAR_IS_PROVEN: bar is not None and bool(drafts) and all(one.serial != bar.serial for one in drafts),
        _NO_DEVICE: any(one.serial is None and (one.sales_minor or one.top_ups_minor) for one in drafts),
        _INCLUDES_DEPOSITS: bool(prices and prices.deposits) and any(one.sales_minor > 0 for one in drafts),
        _REPLACES: is_revision and any(one.number > 1 for one in drafts),
    }
    notes = [text for text, is_true in applies.items() if is_true]
    for device in (one for one in views.devices.all() if any(draft.serial == one.serial for draft in drafts)):
        if bars_in_night(views, device)[-1] != views.venue.bars().group_of(device.name):
            text = f"{device.name} never confirmed its last move, so its taps count where it was. If it did move, "
            notes.append(advise(text, CorrectAmount(), "."))
    if cards and not drafts and (previous := previous_wristbands(views.cards, cards[0])):
        notes.append(
            f"For the taps of a previous wristband, give its number: {', '.join(map(wristband_number, previous))}."
        )
    return make_plan(views, (replace(draft, note=note) for draft in drafts), undecided, notes)


def _with_earlier_choices(
    views: DeviceViews, find: Callable[..., list[UnpostedTaps]], bar: DeviceCertificate | None, count_as: CountAs | None
) -> Iterator[UnpostedTaps]:
    """Yield `find(bar, count_as)`, where a choice that is None defaults to the earlier one for each gap.

    Entries do not state the choices, so take the first that reproduce them. A rejection has no amounts to tell
    choices apart, so the entries that it superseded break the tie.
    """
    for card, gap in dict.fromkeys((one.draft.card, one.draft.gap) for one in find(bar, count_as)):
        earlier = [one.body for one in signed_adjustments(views.cards.account(card).claims) if one.body.gap == gap]
        earlier.sort(key=lambda one: -one.number)
        named = (device for device in views.devices.all() if any(one.serial == device.serial for one in earlier))
        matches = {}
        for choices in product((None, *named), (None, *CountAs)):
            drafts = (one.under(verdict) for one in find(*choices) for verdict in Verdict)
            possible = {(one.subject, one.serial, one.amounts) for one in drafts}
            matches[choices] = [(one.subject, one.serial, one.amounts) in possible for one in earlier]
        kept_bar, kept_count_as = max(matches, key=matches.__getitem__)
        yield from (one for one in find(bar or kept_bar, count_as or kept_count_as) if one.draft.gap == gap)


def _guess_note(cards: Collection[bytes]) -> str:
    numbers = format_list([*map(wristband_number, sorted(cards))], _NAMED_MAX)
    return advise(
        f"Sales and top-ups are a guess for {numbers}: a void looks like a top-up or a returned deposit, and a sale "
        "of the whole balance like a cash payout. This decides what traders are due, so check the cash drawers. "
        "To choose, ",
        option(
            "run 'tapmesh adjust missing-taps' with --count-as sales, cash or deposits, and --wristband NUMBER for one "
            "guest.",
            "set 'Count ambiguous amounts as' under Adjustments, for all guests or for one.",
        ),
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
            advice = advise(cause, ". Update all devices, ", UseNewestRules(), ", then ", SettleMissingTaps(), ".")
            plan = make_plan(holdings.views, (), notes=[advice])
        review(holdings, plan)
    del holdings  # Signing loads the views again.

    async def sign(manager: Device) -> list[SignedOff]:
        results = await sign_off(manager, devices, sign_off_type, night, reason)
        await append_entries(manager, plan.entries)
        return results

    return as_manager(venue, sign), plan
