"""What a correction of a wristband is for (spec/adjustments.md, "Corrections for taps").

A credit of 20.00 may be a gift, or may make up for a torn top-up of 20.00, which the closing would credit again. No
amount tells them apart, so the manager must say which it is whenever the wristband may lack a tap.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.office.adjustments.plan import CannotAdjust
from mesh.office.payouts.planning import event_config
from mesh.office.traders.gap_nights import assign_nights
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment
from mesh.payments.remedies import SettleDoubts
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.adjusting.unposted import Doubt, UnpostedTaps
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.lost_devices import lost_devices
from mesh.payments.views.wristbands.adjustments import adjustment_id
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.untrusted_reissues import untrusted_partners
from mesh.values import replace

NO_TAP: Final = "none"


class PurposeNeeded(CannotAdjust):
    """The correction may replace a tap. `subject` describes it, and `choices` has the label of each answer."""

    def __init__(self, subject: str, choices: Mapping[str, str]) -> None:
        listed = (f"\n  --replaces {name}: {label}" for name, label in choices.items())
        super().__init__(
            "nothing was signed, because a tap could count twice. Say what this correction is for:", *listed
        )
        self.subject, self.choices = subject, choices


class KnownTaps(NamedTuple):
    detail: str
    drafts: Sequence[ManagerAdjustment]


def find_known_taps(holdings: Holdings, correction: ManagerAdjustment) -> dict[str, KnownTaps]:
    """Return the interrupted, missing and untrusted taps that it may be for, by the ids of their closing rows.

    Posted ones are included, because the guest may complain after the office has credited them.
    """
    cards = holdings.views.cards
    own = set(with_predecessors(cards, correction.card))
    search = TapSearch.of(holdings)
    found = search.find(own | untrusted_partners(cards, correction.card), with_posted=True)
    together = defaultdict[object, list[UnpostedTaps]](list)
    for taps in found:
        together[taps.draft.decision_key].append(taps)
    money = event_config(holdings.views).currency.format
    known = {}
    for parts in together.values():
        first = parts[0]
        drafts = [taps.draft for taps in assign_nights(holdings, parts, first.draft.night)]
        amounts_minor = {minor for draft in drafts if draft.card in own for minor in _changes_like(correction, draft)}
        if amounts_minor:
            state = "An interrupted" if first.doubt is Doubt.UNFINISHED else "A missing or untrusted"
            kind = "credit" if correction.wristband_minor > 0 else "debit"
            if any(draft.top_ups_minor > 0 and draft.top_ups_minor in amounts_minor for draft in drafts):
                kind = "top-up"
            amount = money(max(map(abs, amounts_minor)))
            place = "an unknown device" if first.device is None else first.device.name
            detail = f"{state} {kind} of {amount} at {place}, in night {first.draft.night}."
            known[adjustment_id(first.draft)] = KnownTaps(detail, drafts)
    return known


def _changes_like(correction: ManagerAdjustment, draft: ManagerAdjustment) -> list[int]:
    """Return the draft's credits for a credit, and its debits for a debit."""
    changes_minor = {draft.wristband_minor, draft.top_ups_minor, -draft.sales_minor}
    return [minor for minor in changes_minor if minor * correction.wristband_minor > 0]


def require_purpose(holdings: Holdings, known: Mapping[str, KnownTaps], correction: ManagerAdjustment) -> None:
    """Raise `PurposeNeeded` if the correction may be for one of these taps, or for one at a lost register."""
    choices = {row_id: taps.detail for row_id, taps in known.items()}
    for device in _lost_registers(holdings, correction):
        choices[device.fingerprint.replace(" ", "")] = f"A tap at {device.name} that the office does not know of."
    if choices:
        amount = event_config(holdings.views).currency.format(abs(correction.wristband_minor))
        direction = "to" if correction.wristband_minor > 0 else "from"
        subject = f"It moves {amount} {direction} wristband {wristband_number(correction.card)}."
        raise PurposeNeeded(subject, {**choices, NO_TAP: "No tap. It is a gift, or corrects something else."})


def require_posted(holdings: Holdings, known: Mapping[str, KnownTaps], device: DeviceCertificate) -> None:
    """Refuse a stand-in while its register has undecided taps, because accepting those would end it."""
    for taps in known.values():
        for draft in taps.drafts:
            decided = {signed.body.subject for signed in holdings.views.cards.account(draft.card).adjustments}
            if (
                draft.serial in {None, device.serial}
                and draft.gap != UNFINISHED_TOP_UP
                and draft.subject not in decided
            ):
                raise CannotAdjust(
                    f"another tap is undecided. {taps.detail} First ", SettleDoubts(), ". Nothing was changed"
                )


def _lost_registers(holdings: Holdings, correction: ManagerAdjustment) -> list[DeviceCertificate]:
    return [device for device, _since in lost_devices(holdings) if correction.serial in {None, device.serial}]


def post_instead(holdings: Holdings, taps: KnownTaps, correction: ManagerAdjustment) -> list[ManagerAdjustment]:
    """Return the taps' own adjustments, which count once whoever signs them, and lapse when the entries arrive."""
    amounts_minor = {minor for draft in taps.drafts for minor in _changes_like(correction, draft)}
    total_minor = sum(draft.wristband_minor for draft in taps.drafts)
    if correction.wristband_minor not in {*amounts_minor, total_minor}:
        amount = event_config(holdings.views).currency.format(abs(correction.wristband_minor))
        cause = f"that tap is not for {amount}. {taps.detail} Enter its amount, or "
        raise CannotAdjust(cause, SettleDoubts(), ". Nothing was changed")
    in_effect = holdings.views.cards.adjustments(only={draft.card for draft in taps.drafts})
    posted = {(body.card, body.subject, body.wristband_minor) for body, *_position in in_effect if any(body.amounts)}
    if all((draft.card, draft.subject, draft.wristband_minor) in posted for draft in taps.drafts):
        return []
    return [replace(draft, note=correction.note) for draft in taps.drafts]
