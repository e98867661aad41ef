"""The checks that need no order: a wristband is readable and genuine, and the logs hold nothing against it."""

from collections.abc import Callable

from mesh.messages import _, sentences
from mesh.payments.entries.wristband_record import PACKED_VERSION, WristbandRecord
from mesh.payments.formats.currency import Currency
from mesh.payments.views.wristbands.standing import TapRef, WristbandStanding, WristbandStatus
from mesh.values import replace
from reader.card import BlankWristband, InconsistentWristband, UnreadableWristband, ValidWristband
from reader.wristbands.presented import PresentedWristband
from reader.wristbands.refusal import DeclineReason, TapRefusal
from reader.wristbands.terms import VenueTerms


def check_wristband(
    presented: PresentedWristband, terms: VenueTerms, name_of: Callable[[bytes], str]
) -> TapRefusal | None:
    """Run checks 2 and 3 of :mod:`reader.wristbands.authorisation`."""
    if presented.chip_refusal is not None and presented.view == UnreadableWristband(None):
        return presented.chip_refusal  # It explains why the slots cannot be read.
    return _check_readable(presented, terms) or _check_standing(presented, terms, name_of) or presented.chip_refusal


def _check_readable(presented: PresentedWristband, terms: VenueTerms) -> TapRefusal | None:
    match presented.view:
        case BlankWristband():
            return None
        case ValidWristband(record=record):
            return _check_origin(record, presented.card, terms)
        case InconsistentWristband():
            return TapRefusal(
                DeclineReason.SLOTS_DISAGREE,
                _("Send the guest to a till: the data on this wristband is damaged.").vary(
                    at_till="Replace this wristband: its data is damaged."
                ),
            )
        case UnreadableWristband(unproven=None, version=version) if version == PACKED_VERSION:
            return TapRefusal(
                DeclineReason.OVERWRITTEN,
                _("Send the guest to a till: this wristband is from another event, or was overwritten.").vary(
                    at_till="Replace this wristband: it is from another event, or was overwritten."
                ),
            )
        case UnreadableWristband(unproven=None):
            return TapRefusal(
                DeclineReason.UNREADABLE,
                _("Tap again, or send the guest to a till: this wristband cannot be read.").vary(
                    at_till="Tap again, or replace this wristband: it cannot be read."
                ),
            )
        case UnreadableWristband(unproven=record):
            assert record is not None
            return _check_origin(record, presented.card, terms) or TapRefusal(
                DeclineReason.UNKNOWN_WRITER,
                _(
                    "Send the guest to a till, or let this reader sync: the wristband was used at an unknown device."
                ).vary(at_till="Let this till sync, or replace the wristband: it was used at an unknown device."),
                detail=f"last written with key {record.reader.hex()}",
            )


def _check_origin(record: WristbandRecord, card: bytes, terms: VenueTerms) -> TapRefusal | None:
    if record.event != terms.event:
        text = _("This wristband is from another event.")
        return TapRefusal(DeclineReason.WRONG_EVENT, text, text)
    if record.card != card:
        return TapRefusal(
            DeclineReason.OTHER_CHIP,
            _("Do not serve. This wristband is a copy."),
        )
    return None


def _check_standing(
    presented: PresentedWristband, terms: VenueTerms, name_of: Callable[[bytes], str]
) -> TapRefusal | None:
    standing = presented.standing
    if standing is None:
        return None

    def with_evidence(reason: DeclineReason, explanation: str, label: str, tap: TapRef) -> TapRefusal:
        detail = f"{label}: {_describe_tap(tap, terms.currency, name_of)}"
        return TapRefusal(reason, explanation, taps=(tap,), detail=detail)

    if standing.replaced_by is not None:
        text = _("Do not serve. Keep this wristband for its owner: it has been replaced.")
        refusal = with_evidence(DeclineReason.REPLACED, text, "balance moved", standing.replaced_by)
        attendee = _("This wristband has been replaced. Please ask at a till.").vary(
            at_till="This wristband has been replaced."
        )
        return replace(refusal, attendee=attendee)
    if standing.is_lost:
        text = _("Do not serve or pay out. Send the guest to the help desk: this wristband was reported lost.")
        return TapRefusal(DeclineReason.LOST, text, _("This wristband is blocked. Please ask at the help desk."))
    if standing.is_paid_out:
        text = _("Do not serve or pay out. This wristband's balance was paid to a bank account or donated.")
        return TapRefusal(DeclineReason.PAID_OUT, text, _("This wristband's balance has been paid out."))
    if standing.status is WristbandStatus.HELD:
        return _blocked(presented.card, standing, terms, name_of)
    if standing.is_rejected_copy:
        return TapRefusal(DeclineReason.COPY, _("Do not serve. A manager has confirmed that this wristband is a copy."))
    if standing.unvouched is not None and not _account_confirms_balance(presented):
        problem = _("This wristband was last used at {device}, which is out of service.")
        advice = _("Send the guest to a till, or let this reader sync.").vary(
            at_till="Let this till sync, or replace the wristband."
        )
        return TapRefusal(DeclineReason.UNVOUCHED, sentences(advice, problem.format(device=standing.unvouched)))
    if standing.consumed_by is not None:
        text = _("Do not serve. Send the guest to a till: this wristband is out of date and may be a copy.").vary(
            at_till="Do not serve. Replace this wristband: it is out of date and may be a copy."
        )
        return with_evidence(
            DeclineReason.OLDER_STATE, text, "it shows an older state than the tap", standing.consumed_by
        )
    if standing.sibling is not None:
        text = _("Do not serve. Send the guest to a till: this wristband was copied.").vary(
            at_till="Do not serve. Replace this wristband: it was copied."
        )
        return with_evidence(DeclineReason.COPY, text, "its previous state was also used", standing.sibling)
    return None


def _account_confirms_balance(presented: PresentedWristband) -> bool:
    """Return True if a record is safe although a missing device signed it (spec/revocation.md, "Wristband records")."""
    if presented.settlement.omits_sales:  # The account may have been spent at another site.
        return False
    return presented.is_within_account


def _blocked(
    card: bytes, standing: WristbandStanding, terms: VenueTerms, name_of: Callable[[bytes], str]
) -> TapRefusal:
    taps = tuple(tap for conflict in standing.conflicts for tap in conflict.taps)
    own = [conflict for conflict in standing.conflicts if conflict.card == card]
    is_dispute = bool(own) and not any(conflict.is_clone for conflict in own)
    detail = "disputed: " if is_dispute else "double spend: "
    detail += " and ".join(_describe_tap(tap, terms.currency, name_of) for tap in taps)
    if standing.at_risk_minor:
        detail += f"; {terms.currency.format(standing.at_risk_minor)} at risk"
    if is_dispute:
        text = _("Do not serve. Send the guest to a till: this wristband is blocked.").vary(
            at_till="Do not serve. Replace this wristband: it is blocked."
        )
    elif own:
        text = _("Do not serve. Send the guest to a till: this wristband is blocked because it was copied.").vary(
            at_till="Do not serve. Replace this wristband: it is blocked because it was copied."
        )
    else:  # Its balance came from a wristband that was replaced twice.
        text = _("Do not serve. Send the guest to a till: this wristband is blocked.").vary(
            at_till="Do not serve. Send the guest to the office: this wristband is blocked."
        )
    return TapRefusal(DeclineReason.HELD, text, taps=taps, detail=detail)


def _describe_tap(tap: TapRef, currency: Currency, name_of: Callable[[bytes], str]) -> str:
    """Describe a tap by its amount, its device and its position in that device's log."""
    return f"{currency.format(tap.amount_minor)} at {name_of(tap.log_id)} (entry {tap.seq})"
