"""Creating the event, restoring it or opening the last one."""

from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio

from gateway.office import backup_status
from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.pages.this_computer import host_ledger, host_register
from gateway.office.restore import RESTORE_ROUTE, describe_restore, restore_event
from mesh.errors import LocalError, TapmeshError
from mesh.office.location import is_venue, last_venue, remember_venue
from mesh.office.settings import create_event
from mesh.office.state import load_office
from mesh.payments.formats.currencies import known_currency
from mesh.payments.views.config.settings import PER_TAP_CAP
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, ROOT_FILE
from mesh.shell.system.browser import find_page

_DEFAULT_ZONE: Final = "main"
_DEFAULT_CAPS: Final = {
    **dict.fromkeys("AUD CAD CHF EUR GBP NZD SGD USD".split(), 50),
    **dict.fromkeys("BRL ILS MYR PLN RON".split(), 250),
    **dict.fromkeys("CNY DKK HKD NOK SEK".split(), 500),
    **dict.fromkeys("CZK MXN ZAR".split(), 1000),
    **dict.fromkeys("ISK JPY".split(), 8000),
    "HUF": 20000,
}
"""The per-tap cap in whole units, enough for a round of drinks. One figure for all would decline every sale in yen."""

routes = Routes()


@routes.page("/create")
def create_page(visit: Visit) -> Page:
    last = last_venue()
    last_name = _read_event_name(last) if last and is_venue(last) else None
    return Page(
        "create.html",
        directory=visit.venue.absolute(),
        default_zone=_DEFAULT_ZONE,
        default_caps=_DEFAULT_CAPS,
        last_directory=last,
        last_name=last_name,
        running_address=find_page(last / MANAGER_DIRECTORY) if last else None,
    )


def _read_event_name(venue: Path) -> str:
    """A damaged event is still offered, under its directory's name. Opening it shows what is wrong."""
    with suppress(TapmeshError, OSError):
        if config := trio.run(partial(load_office, venue, read_only=True)).views.venue.document():
            return config.name
    return venue.name


@routes.action("/create/open", "Opening the event")
def open_last(form: Submission) -> Done:
    venue = last_venue()
    if venue is None or str(venue) != form.text("directory") or not is_venue(venue):
        raise LocalError("that event has moved, or is no longer the last one used. Nothing was opened")
    form.office.switch_to(venue)
    trio.from_thread.run(form.office.attach_services)
    return Done(f"Opened the event in {venue}.", to="/")


@routes.action(RESTORE_ROUTE, "Restoring the event")
def restore(form: Submission) -> Done:
    if form.data.large_file is None:
        raise LocalError("choose the backup file first")
    restore_event(form.data.large_file, form.venue, partial(form.text, "key"))
    remember_venue(form.venue)
    lines = list(describe_restore(form.venue))
    form.office.open_if_created()
    return Done(*lines, to="/")


@routes.action("/create", "Creating the event")
def create(form: Submission) -> Done:
    def add_devices(venue: Path) -> None:
        if form.flag("keep_ledger"):
            host_ledger(venue, zones[0])
        if form.flag("be_register"):
            host_register(venue, zones[0])

    currency = known_currency(form.text("currency")).code
    zones = [zone.strip() for zone in form.text("zones").split(",") if zone.strip()] or [_DEFAULT_ZONE]
    event = form.text("name"), currency, zones, {PER_TAP_CAP.key: form.text("cap") or _default_cap(currency)}
    with suppress(OSError):
        form.venue.rmdir()  # Only if it is empty.
    marker = backup_status.BACKUP_PENDING_FILE
    trio.run(partial(create_event, form.venue, *event, manager="manager", marker=marker, complete=add_devices))
    form.office.open_if_created()
    return Done("The event was created.", to="/")


def _default_cap(currency: str) -> str:
    if currency not in _DEFAULT_CAPS:
        raise LocalError(f"enter the maximum amount per tap, which has no default in {currency}. Nothing was created")
    return str(_DEFAULT_CAPS[currency])


@routes.page("/venue.pem")
def root_certificate(visit: Visit) -> Download:
    return Download("venue.pem", "application/x-pem-file", visit.venue / AUTHORITY_DIRECTORY / ROOT_FILE)
