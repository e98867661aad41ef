"""The page's fixed texts, by the names that its templates use, and the choice of language."""

from collections.abc import Mapping
from functools import cache
from typing import Final

from mesh.messages import _, render
from mesh.office.payouts.payee import PayeeField
from mesh.translations import shipped_catalogue

LABELS: Final = {
    "title": _("Your wristband balance"),
    "sign_in_help": _(
        "Scan the QR code on your top-up receipt, or enter the details here. Any bar can show you your access code."
    ),
    "printed_help": _("Enter the code that is printed on your wristband."),
    "printed": _("Code on your wristband"),
    "no_printed": _("My wristband has no code"),
    "number": _("Wristband number"),
    "code": _("Access code"),
    "sign_in": _("Show balance"),
    "balance": _("Balance"),
    "claim": _("Get your balance back"),
    "claim_help": _("The organiser transfers what is left on the wristband after the event."),
    "correct": _("Change your claim"),
    "correct_help": _("Your new claim replaces the earlier one, unless that is already being paid."),
    "compete": _("Make another claim"),
    "compete_help": _(
        "A claim can be changed only in the browser that sent it. If you name another account here, the organiser "
        "checks both claims before paying."
    ),
    "name": _("Account holder's name"),
    "account": _("IBAN"),
    "email": _("Email address (optional)"),
    "email_help": _("The organiser uses it only if there is a problem with your payment."),
    "abroad": _("My bank is outside the EU"),
    "abroad_help": _(
        "Add its BIC. Outside SEPA, also add your address, and enter your account number above if you have no IBAN. "
        "Your bank may charge a fee."
    ),
    "bic": _("BIC (SWIFT code)"),
    "address": _("Account holder's address"),
    "next": _("Continue"),
    "donate": _("Donate the balance instead"),
    "privacy": _(
        "Your bank details are encrypted at once, and only the organiser can read them. A cookie lets you change your "
        "claim in this browser."
    ),
    "check": _("Check your details"),
    "check_help": _("The name must match the bank account, or the bank may reject the transfer."),
    "confirm": _("Send claim"),
    "check_donation": _("Donate your balance?"),
    "check_donation_help": _("You donate all that is left on the wristband after the event. It will not be paid out."),
    "confirm_donation": _("Confirm donation"),
    "back": _("Back"),
    "history": _("Transactions"),
    "another": _("Check another wristband"),
    "legal": _("Privacy and legal notice"),
    "start": _("Go to the start page"),
}
PAYEE_ERRORS: Final[dict[PayeeField, str]] = {
    "name": _("Enter the account holder's name in Latin letters, as the bank spells it, in at most 70 characters."),
    "account": _("This IBAN or account number is not valid. Check it for missing or mistyped characters."),
    "bic": _("This account is outside SEPA. Enter its bank's BIC, which has 8 or 11 characters."),
    "address": _("Enter the account holder's address with the country, in at most 140 characters."),
    "email": _("This email address is not valid. Correct it, or leave it out."),
}
NO_MATCH: Final = _(
    "No wristband matches what you entered. Check it, and try again. A new wristband may take a while to appear here."
)
NOT_ARRIVED: Final = _("Your code is right, but no top-up has arrived here for this wristband yet. Try again later.")
TOO_MANY_ATTEMPTS: Final = _("Too many failed attempts from your network. Wait a minute, then try again.")
UNAVAILABLE: Final = _("This page is temporarily unavailable. Your balance is safe. Please try again later.")
NOT_FOUND: Final = _("This page does not exist.")


@cache
def labels(language: str) -> Mapping[str, str]:
    catalogue = shipped_catalogue(language)
    return {name: render(message, catalogue) for name, message in LABELS.items()}
