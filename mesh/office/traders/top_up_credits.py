"""Deduct managers' top-up credits from the tills that took the money (docs/spec/statement.md)."""

from collections.abc import Iterator

from mesh.core.certificate import DeviceCertificate
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.top_up_credit import TopUpCredit
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.adjustments import NightAdjustment
from mesh.payments.views.night.record import DeviceRecord
from mesh.payments.views.workplaces import bars_in_night, with_bar
from mesh.payments.views.wristbands.losses import suspense_transactions
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS


def credit_adjustments(views: DeviceViews, last_night: int) -> Iterator[NightAdjustment]:
    """Yield the part of each credit that is in effect, in the last night in which its till may have been open."""
    if not rules_of(views.money_rules()).reports_all_missing_taps:
        return
    log_ids = views.cards.log_ids()
    for (credit, entry_id, log, seq), granted_minor in views.cards.top_up_credits():
        amount_minor = max(0, granted_minor - _forked_minor(views, credit))
        if amount_minor and (tills := views.devices.sealing(credit.till)):
            night, _, till = max((min(open_night(views, till), last_night), till.serial, till) for till in tills)
            body = as_adjustment(credit, till.serial, amount_minor)
            body = with_bar(views, till, body, bars_in_night(views, till, night)[-1])
            yield NightAdjustment(night, log_ids[log], seq, entry_id, body)


def as_adjustment(credit: TopUpCredit, serial: int, amount_minor: int) -> ManagerAdjustment:
    """Return the equivalent of so much of a credit. Credits that supersede each other get the same subject."""
    return ManagerAdjustment(
        reason=Reason.CORRECTION,
        subject=credit.till + credit.amount_minor.to_bytes(4),
        card=credit.card,
        serial=serial,
        top_ups_minor=max(0, min(amount_minor, credit.count * credit.amount_minor)),
    )


def _forked_minor(views: DeviceViews, credit: TopUpCredit) -> int:
    """Sum the credited top-ups that a statement already counts, because only a fork makes them untrusted."""
    account, log_ids = views.cards.account(credit.card), views.cards.log_ids()
    accepted = {one.body.subject for one in account.adjustments if one.body.wristband_minor}
    return sum(
        tap.amount_minor
        for tap in suspense_transactions(account, set(filter(views.cards.is_aborted, account.uncounted)))
        if tap.operation in TOP_UPS and (tap.author, tap.amount_minor) == (credit.till, credit.amount_minor)
        if tap.written not in accepted and not views.trust.is_revoked(log_ids[tap.log])
    )


def open_night(views: DeviceViews, till: DeviceCertificate) -> int:
    record = DeviceRecord(views, till, ())
    return max(1, record.stated_night, *(close.night + 1 for close in record.closes))
