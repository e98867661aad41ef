"""The organiser's account, from which SEPA transfers are paid, and what banks must be told about its holder."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from stdnum import bic as stdnum_bic

from mesh.core.text import format_list
from mesh.limits import PAYEE_NAME_CHARS_MAX
from mesh.office.payouts.payee import EEA_COUNTRIES, SEPA_COUNTRIES, BadPayee, Payee, is_valid_bic, parse_iban
from mesh.office.payouts.sepa_text import has_sepa_spelling, to_sepa_text
from mesh.payments.remedies import Refusal, SetPayer, option
from mesh.values import replace


class PayerField(NamedTuple):
    label: str
    chars_max: int
    hint: str = ""


PAYER_FIELDS: Final = {
    "name": PayerField("Account holder", PAYEE_NAME_CHARS_MAX),
    "iban": PayerField("IBAN", 34),
    "bic": PayerField("BIC", 11, "Required if your bank is outside the EEA."),
    "street": PayerField("Street", 70, "The address is required if your bank or a guest's is outside the EEA."),
    "building": PayerField("Building number", 16),
    "postcode": PayerField("Postcode", 16),
    "town": PayerField("Town", 35),
    "country": PayerField("Country code", 2, "Such as DE."),
    "id": PayerField("Payer id", 35, "If your bank requires one. Spanish banks take the tax id with its suffix."),
}
"""By attribute of `Payer`. The lengths are those of ISO 20022."""


@dataclass(frozen=True, slots=True)
class Payer:
    """From :func:`make_payer`. All text is in the SEPA character set, and all but the first two fields may be empty."""

    name: str
    iban: str = field(repr=False)
    bic: str = ""
    street: str = ""
    building: str = ""
    postcode: str = ""
    town: str = ""
    country: str = ""
    id: str = ""

    def needs_address(self, payees: Iterable[Payee]) -> bool:
        """Return True if any of the banks is outside the EEA (EPC rulebook, AT-P005)."""
        return not EEA_COUNTRIES.issuperset({self.iban[:2], *(payee.country for payee in payees)})


def make_payer(typed: Mapping[str, str]) -> Payer:
    """Normalise and check the values of `PAYER_FIELDS`, or raise `LocalError`."""
    values = {key: " ".join(typed.get(key, "").split()) for key in PAYER_FIELDS}
    if not any(map(str.isalpha, values["name"])) or not has_sepa_spelling(values["name"]):
        raise Refusal(option("--name must give", "enter"), " the holder of the account to pay from, in Latin letters")
    try:
        iban = parse_iban(values.pop("iban"))
    except BadPayee as error:
        raise Refusal(option("--iban", "the IBAN"), f" must give the account to pay from, but {error}") from error
    if iban[:2] not in SEPA_COUNTRIES:
        raise Refusal(option("--iban must be", "pay from"), " an account in a SEPA country")
    bic, country = stdnum_bic.compact(values.pop("bic")), values.pop("country").upper()
    if bic and not is_valid_bic(bic):
        raise Refusal(option("--bic", "this"), " is not a valid BIC, which has 8 or 11 letters and digits")
    if not re.fullmatch("([A-Z]{2})?", country) or country == "UK":
        raise Refusal(option("--country", "the country"), " must be an ISO code of two letters, such as DE or GB")
    for key, value in values.items():
        label, chars_max, _ = PAYER_FIELDS[key]
        if not has_sepa_spelling(value) or (key != "name" and len(value) > chars_max):
            raise Refusal(option(f"--{key}", f"'{label}'"), f" takes at most {chars_max} Latin letters or digits")
    texts = {key: to_sepa_text(value, PAYER_FIELDS[key].chars_max) for key, value in values.items()}
    return Payer(iban=iban, bic=bic, country=country, **texts)


def complete_payers(given: Sequence[Payer], stored: Sequence[Payer]) -> list[Payer]:
    """Return the payers for an export. One that is `given` gets the other details that are stored for its IBAN."""
    completed = [
        replace(other, name=one.name, bic=one.bic or other.bic)
        for one in given
        for other in stored
        if other.iban == one.iban
    ]
    return [*completed, *given] or list(stored)


def require_complete(payer: Payer, payees: Iterable[Payee]) -> None:
    """Raise `Refusal` if a bank would reject transfers to these payees because it lacks a detail of the payer."""
    needs = list[tuple[str, Sequence[str]]]()
    if payer.needs_address(payees):
        needs.append(("a bank is outside the EEA", ("street", "postcode", "town", "country")))
    if payer.iban[:2] not in EEA_COUNTRIES:
        needs.append(("your own bank is outside the EEA", ("bic",)))
    if payer.iban.startswith("ES"):
        needs.append(("Spanish banks require the tax id with its suffix", ("id",)))
    causes = {cause: absent for cause, keys in needs if (absent := [key for key in keys if not getattr(payer, key)])}
    if missing := [key for keys in causes.values() for key in keys]:
        labels = format_list([PAYER_FIELDS[key].label.lower().replace("bic", "BIC") for key in missing], len(missing))
        flags = " ".join(f"--{key} ..." for key in missing)
        raise Refusal(
            f"the bank file needs more of the payer's address or details ({labels}), because {' and '.join(causes)}. ",
            "Nothing was released. ",
            SetPayer().phrase(
                f"Run '{{}} {flags}', with this account's --name and --iban", "Add them to the account to pay from"
            ),
            ", then export again",
        )
