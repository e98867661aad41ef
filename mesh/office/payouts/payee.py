"""The account to which a balance is paid, and the checks on what a guest typed or a spreadsheet contains."""

from __future__ import annotations

import re
import unicodedata
from dataclasses import dataclass, field
from typing import Final, Literal, TypeAlias

from stdnum import bic as stdnum_bic
from stdnum import iban as stdnum_iban

from mesh.errors import LocalError
from mesh.limits import PAYEE_ADDRESS_CHARS_MAX, PAYEE_NAME_CHARS_MAX

SEPA_COUNTRIES: Final = frozenset(
    """
    AT BE BG CY CZ DE DK EE ES FI FR GR HR HU IE IT LT LU LV MT NL PL PT RO SE SI SK IS LI NO
    AD AL CH GB GI MC MD ME MK RS SM VA
    """.split()
)
"""IBAN country codes in the Single Euro Payments Area: the European Economic Area, then the other members."""
_IBAN_START: Final = re.compile("[A-Z]{2}[0-9]{2}")
_ACCOUNT_NUMBER: Final = re.compile("[A-Z0-9]{4,34}")

PayeeField: TypeAlias = Literal["name", "account", "bic", "address"]


class BadPayee(LocalError):
    """A field is missing or invalid. The message never quotes bank details."""

    def __init__(self, field: PayeeField, message: str) -> None:
        super().__init__(message)
        self.field = field


@dataclass(frozen=True, slots=True)
class Payee:
    """An account holder and account, from :func:`make_payee`. The fields are hidden from `repr`, and so from logs."""

    name: str = field(repr=False)
    account: str = field(repr=False)
    """An IBAN or, outside SEPA, a national account number. Upper case, without spaces."""
    bic: str = field(default="", repr=False)
    address: str = field(default="", repr=False)
    """The holder's postal address. Only accounts outside SEPA have a BIC and an address."""

    @property
    def is_sepa(self) -> bool:
        return not self.bic

    @property
    def country(self) -> str:
        """The bank's ISO 3166 country code."""
        return self.account[:2] if self.is_sepa else self.bic[4:6]


def make_payee(name: str, account: str, bic: str = "", address: str = "") -> Payee:
    """Normalise and check bank details, or raise :class:`BadPayee`. A SEPA account's BIC and address are dropped."""
    name, account, bic = _one_line(name), _compact(account).removeprefix("IBAN"), _compact(bic)
    if not any(map(str.isalpha, name)) or len(name) > PAYEE_NAME_CHARS_MAX:
        raise BadPayee("name", f"the account holder's name is required, in at most {PAYEE_NAME_CHARS_MAX} characters")
    if not bic or bic[4:6] in SEPA_COUNTRIES or _IBAN_START.match(account):
        account = parse_iban(account)
        if account[:2] in SEPA_COUNTRIES:
            return Payee(name, account)
    elif not _ACCOUNT_NUMBER.fullmatch(account):
        raise BadPayee("account", "the account number must have 4 to 34 letters or digits")
    if not bic.isascii() or not stdnum_bic.is_valid(bic):
        raise BadPayee("bic", "an account outside SEPA needs its bank's BIC, which has 8 or 11 characters")
    address = _one_line(address)
    if not 0 < len(address) <= PAYEE_ADDRESS_CHARS_MAX:
        raise BadPayee(
            "address",
            f"an account outside SEPA needs its holder's address, in at most {PAYEE_ADDRESS_CHARS_MAX} characters",
        )
    return Payee(name, account, bic, address)


def parse_iban(text: str) -> str:
    """Return an IBAN without spaces, or raise :class:`BadPayee` if its country, format or check digits are wrong.

    >>> parse_iban("IBAN: de89 3704 0044 0532 0130 00")
    'DE89370400440532013000'
    """
    iban = _compact(text).removeprefix("IBAN")
    # National checks are skipped because they rely on lists of banks, which go out of date.
    if not _ACCOUNT_NUMBER.fullmatch(iban) or not stdnum_iban.is_valid(iban, check_country=False):
        raise BadPayee("account", "the IBAN is not valid: a character is missing or mistyped")
    return iban


def format_iban(account: str) -> str:
    """Group an account's characters in fours."""
    return " ".join(account[start : start + 4] for start in range(0, len(account), 4))


def _compact(text: str) -> str:
    return "".join(filter(str.isalnum, unicodedata.normalize("NFKC", text).upper()))


def _one_line(text: str) -> str:
    """Collapse white space, and drop invisible characters such as those that change the writing direction."""
    visible = "".join(char for char in text if char.isprintable() or char.isspace())
    return " ".join(unicodedata.normalize("NFC", visible).split())
