"""The tills that may load credit, and what is known about them."""

from collections.abc import Iterable

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import folded_name
from mesh.core.kinds import Role
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.lost_devices import lost_serials
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.night.undelivered import is_in_service
from mesh.payments.views.tickets.credit import SignedLoad
from mesh.payments.views.wristbands.replacements import with_predecessors


def tills_in_service(views: DeviceViews) -> list[DeviceCertificate]:
    return [one for one in views.devices.all() if Role.TILL in one.roles and is_in_service(views, one)]


def chosen_names(views: DeviceViews) -> list[str]:
    """Return the names to which the organiser has restricted loading. Without any, every till may load."""
    config = views.venue.document()
    names = "" if config is None else config.ticket_tills or ""
    return [name.strip() for name in names.split(",") if name.strip()]


def may_load(views: DeviceViews, device: DeviceCertificate) -> bool:
    names = {folded_name(name) for name in chosen_names(views)}
    return Role.TILL in device.roles and (not names or folded_name(device.name) in names)


def loading_tills(views: DeviceViews) -> list[DeviceCertificate]:
    return [till for till in tills_in_service(views) if may_load(views, till)]


def lost_tills(views: DeviceViews) -> list[DeviceCertificate]:
    """Return the tills that may have made loads which never sync. The choice of tills may have changed since."""
    lost = lost_serials(views, find_nights(views))
    return [one for one in views.devices.all() if one.serial in lost and Role.TILL in one.roles]


def may_have_unseen_duplicate(views: DeviceViews, card: bytes, balance_minor: int) -> bool:
    """Return True if this wristband's balance may include credit that another till has also loaded.

    If two such loads pass, one of their tills has heard of both, and pays out neither. A wristband that shows more
    than its account may have a load whose entries have not arrived.
    """
    tickets = views.tickets
    if not tickets.is_used or len(tills := loading_tills(views)) < 2:
        return False
    members = set(with_predecessors(views.cards, card))
    credits_ = (tickets.credit(ticket) for member in members for ticket in tickets.tickets_of(member))
    loads = (load for one in credits_ for load in (*one.loads, *one.interrupted) if load.body.card in members)
    lacks_credits = balance_minor > views.cards.account(card).balance_minor
    return lacks_credits or not all(_is_only_load(views, load, tills) for load in loads)


def _is_only_load(views: DeviceViews, load: SignedLoad, tills: Iterable[DeviceCertificate]) -> bool:
    """Return True if the ledger has the load, or if every other till has been heard from or has closed since."""
    if views.receipts.covers(load.log_id, load.seq):
        return True
    heard = {log.device.serial for log in views.heartbeats.logs() if log.time_ms > load.time_ms}
    heard.update(views.trust.author(log_id) or 0 for log_id in (load.log_id, *views.own_logs))
    if not (silent := {till.serial for till in tills} - heard):
        return True
    nights = find_nights(views)
    parts = (part for night in nights for part in night.devices)
    silent -= {part.device.serial for part in parts if part.close and part.close.time_ms > load.time_ms}
    return silent.isdisjoint(part.device.serial for part in current_night(nights).devices if not part.write_off)
