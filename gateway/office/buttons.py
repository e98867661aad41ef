"""Messages on pages: their page wording, and a button for each remedy that they carry."""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import quote_plus

from gateway.office.language import translate
from gateway.office.roles import ORGANISER, User
from mesh.messages import _
from mesh.payments import remedies
from mesh.web.markup import Markup, render, tag


class Button(NamedTuple):
    """A link to the page with a remedy's form. It changes nothing by itself."""

    label: str
    page: str
    subject_page: str = ""
    """The start of the address for a remedy with one subject."""
    form: str = ""
    """The form's route, if more roles may open the page than submit it."""


class Link(NamedTuple):
    label: str
    address: str


BUTTONS: Final[Mapping[type[remedies.Remedy], Button]] = {
    remedies.Publish: Button("Sync with all devices", "/lists#bars", form="/publish"),
    remedies.ShowDevices: Button("Open the devices", "/devices"),
    remedies.Enrol: Button("Add a device", "/devices#add", form="/devices/add"),
    remedies.Revoke: Button("Revoke", "/devices#enrolled", "/devices/remove?device=", form="/devices/revoke"),
    remedies.Retire: Button(
        "Retire", "/devices#enrolled", "/devices/show?action=retire&device=", form="/devices/retire"
    ),
    remedies.ConfirmMove: Button("Confirm the move", "/devices", form="/devices/moved"),
    remedies.BackUp: Button("Back up the event", "/backup"),
    remedies.PublishPrices: Button("Upload a price list", "/lists#prices", form="/lists/prices"),
    remedies.PublishStaff: Button("Upload a staff list", "/lists#staff", form="/lists/staff"),
    remedies.CountStock: Button("Count stock", "/lists/count", "/lists/count?bar="),
    remedies.ChangeLimits: Button("Change the limits", "/settings#limits"),
    remedies.AcceptReturns: Button("Open the settings", "/settings#venue"),
    remedies.ChangePin: Button("Change the PIN", "/wristbands/pin", form="/wristbands/new-pin"),
    remedies.UseNewestRules: Button("Open the settings", "/settings#rules"),
    remedies.RotateKey: Button("Wristband keys", "/settings#keys"),
    remedies.ListCases: Button(_("Open the cases"), "/cases"),
    remedies.ShowCase: Button("Open the case", "/cases", "/cases/show?case="),
    remedies.ShowWristband: Button("Open the wristband", "/wristbands", "/wristbands?number="),
    remedies.ShowNight: Button("Show the report", "/closing"),
    remedies.WriteOff: Button("Write off", "/closing", "/closing?device="),
    remedies.WriteOffPermanently: Button("Write off", "/closing?decision=lost", "/closing?decision=lost&device="),
    remedies.CloseFor: Button("Close the night for it", "/closing?decision=closed", "/closing?decision=closed&device="),
    remedies.SettleDoubts: Button("Resolve open items", "/closing#settle"),
    remedies.SettleMissingTaps: Button("Decide the taps", "/adjustments#missing-taps"),
    remedies.ListAdjustments: Button("Open the adjustments", "/adjustments"),
    remedies.CancelAdjustment: Button("Open the adjustments", "/adjustments"),
    remedies.CorrectAmount: Button("Correct an amount", "/adjustments#correct"),
    remedies.ReleaseMoney: Button("Release reserved money", "/adjustments#reserved"),
    remedies.EnterTotals: Button("Enter the totals", "/summary#totals"),
    remedies.EndEvent: Button("End the event", "/closing"),
    remedies.SetGuestPage: Button("Open the settings", "/settings#venue"),
    remedies.WriteGuestPageSettings: Button("Open the settings", "/settings#guest-page"),
    remedies.FetchClaims: Button("Collect claims", "/payouts#claims"),
    remedies.ListClaims: Button("Go to the claims", "/payouts#claims"),
    remedies.EraseClaims: Button("Erase claims", "/payouts#erase"),
    remedies.SetPayer: Button("Enter the account", "/payouts#payer"),
    remedies.SignRun: Button("Sign a run", "/payouts#sign"),
    remedies.CancelRun: Button("Go to the runs", "/payouts#runs"),
    remedies.RetryBackend: Button("Open the backends", "/backends"),
    remedies.RemoveBackend: Button("Open the backends", "/backends"),
    remedies.RecordTaken: Button("Open the lost tills", "/traders#lost-tills"),
    remedies.AssignBars: Button("Assign bars", "/traders#assign"),
}
_NAMES_COMMAND: Final = re.compile(r"('|: |sudo )tapmesh [a-z]")


def with_buttons(message: str, user: User = ORGANISER, language: str = "en") -> Markup:
    buttons = dict.fromkeys(_render_button(remedy, user, language) for remedy in remedies.remedies_in(message))
    return Markup(render([page_text(message, user, language), *((" ", button) for button in buttons)]))


def page_text(message: str, user: User, language: str = "en") -> str:
    """Return a message's wording for pages. Only the organiser has a terminal, so others are told no command."""
    text = translate(language, message)
    if user.is_organiser or not _NAMES_COMMAND.search(text):
        return text
    kept = (sentence for sentence in re.split(r"(?<=\.) ", text) if not _NAMES_COMMAND.search(sentence))
    return " ".join([*kept, translate(language, _("This needs the organiser."))])


def first_link(message: str, user: User) -> Link | None:
    """Return the button of the first remedy in a message that the user may carry out."""
    links = (_find_link(remedy, user) for remedy in remedies.remedies_in(message))
    return next(filter(None, links), None)


def _render_button(remedy: remedies.Remedy, user: User, language: str) -> Markup:
    if (link := _find_link(remedy, user)) is None:
        return tag("small", translate(language, _("(Ask the organiser.)")))
    return tag("a.button.remedy-button", translate(language, link.label), href=link.address)


def _find_link(remedy: remedies.Remedy, user: User) -> Link | None:
    label, address, subject_page, form = BUTTONS[type(remedy)]
    if not (user.may("POST", form) if form else user.may("GET", address)):
        return None
    if subject_page and len(remedy.subjects) == 1:
        address = subject_page + quote_plus(remedy.subjects[0])
    if remedy.night is not None:
        address += f"{'&' if '?' in address else '?'}night={remedy.night}"
    return Link(label, address)
