"""The manager's PIN, and each payout and replacement that it has allowed."""

import trio

from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from mesh.office.manager_pin import read_pin
from mesh.office.settings import SettingsChange, change_settings
from mesh.payments.views.night.overrides import list_overrides

routes = Routes()


@routes.page("/wristbands/pin")
def show_pin(visit: Visit) -> Page:
    with visit.replica() as replica:
        config, overrides = replica.config, list(list_overrides(replica.holdings))
    return Page("manager_pin.html", config=config, pin=read_pin(visit.venue, config), overrides=overrides[::-1])


@routes.action("/wristbands/new-pin", "Changing the manager's PIN")
def change_pin(form: Submission) -> Done:
    trio.run(change_settings, form.venue, SettingsChange(new_pin=True))
    return Done("Created a new manager's PIN.", "A till accepts only the previous one until it has synced.")
