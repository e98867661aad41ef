"""Block a lost wristband from its page, and undo that."""

from functools import partial

from gateway.office.handlers import Done, Routes, Submission
from mesh.messages import _
from mesh.office.blocks import block_wristband, find_delivery, unblock_wristband
from mesh.office.manager import as_manager
from mesh.office.payouts.planning import event_config
from mesh.payments.views.config.override_pin import replacement_pin
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.use_after_block import find_use_after_block

routes = Routes()


def describe_block(views: DeviceViews, wristband: bytes) -> dict[str, object] | None:
    """Return what `wristband_block.html` shows, or None if the wristband was never reported lost."""
    if not views.blocks.was_reported(wristband, views.cards):
        return None
    blocked_ms = views.blocks.blocked_ms(wristband, views.cards)
    return {
        "blocked_ms": blocked_ms,
        "has_undecided_use": any(use.undecided for use in find_use_after_block(views.cards, wristband, blocked_ms)),
        "delivery": find_delivery(views, wristband),
        "pin": None if blocked_ms is None else replacement_pin(event_config(views).card_id_key, wristband, blocked_ms),
    }


@routes.action("/wristbands/block", _("Blocking a wristband"))
def block(form: Submission) -> Done:
    return Done(as_manager(form.venue, partial(block_wristband, number=form.text("number"))))


@routes.action("/wristbands/unblock", "Unblocking a wristband")
def unblock(form: Submission) -> Done:
    return Done(as_manager(form.venue, partial(unblock_wristband, number=form.text("number"))))
