"""The account to which a balance is paid. The guest page, the import and payout runs share these checks."""

import re
import unicodedata
from dataclasses import dataclass, field
from functools import lru_cache
from string import ascii_uppercase, digits
from typing import Final, Literal

from stdnum import bic as stdnum_bic
from stdnum import iban as stdnum_iban

from mesh.errors import LocalError
from mesh.limits import EMAIL_BYTES_MAX, PAYEE_ACCOUNT_CHARS_MAX, PAYEE_ADDRESS_CHARS_MAX, PAYEE_NAME_CHARS_MAX
from mesh.office.payouts.sepa_text import has_sepa_spelling

EEA_COUNTRIES: Final = frozenset(
    "AT BE BG CY CZ DE DK EE ES FI FR GR HR HU IE IT LT LU LV MT NL PL PT RO SE SI SK IS LI NO".split()
)
SEPA_COUNTRIES: Final = EEA_COUNTRIES | frozenset("AD AL CH GB GI MC MD ME MK RS SM VA".split())
"""IBAN country codes in the Single Euro Payments Area."""
_IBAN_START: Final = re.compile("[A-Z]{2}[0-9]{2}")
_ACCOUNT_NUMBER: Final = re.compile("[A-Z0-9]{4,34}")
_LETTER_VALUES: Final = {ord(letter): str(value) for value, letter in enumerate(ascii_uppercase, 10)}
_CHARACTER_CLASSES: Final = str.maketrans(dict.fromkeys(digits, "0") | dict.fromkeys(ascii_uppercase, "A"))
_ACCOUNT_GROUPS: Final = re.compile(r"[A-Z0-9]+(?:(?:, |[-./:# ]+)[A-Z0-9]+)*")
_NOT_AN_ACCOUNT: Final = re.compile(
    r"""[0-9]+([.,][0-9]+)?E[-+]?[0-9]{1,2}    # a number that a spreadsheet has shortened
    | [0-9]+\.[0-9]{1,2}                       # an amount
    | (19|20)[0-9]{2}-[01][0-9]-[0-3][0-9].* | [0-3]?[0-9][./][0-3]?[0-9][./](19|20)?[0-9]{2}(\ .*)?
    | [0-9]{1,2}[-\ ][A-Z]{3}[-\ ][0-9]{2,4}      # dates
    | .*XXX.*                                  # a masked number
    | [^1-9]* | ([^0-9]*[0-9]){,3}[^0-9]*      # only zeros, or fewer than four digits
    """,
    re.VERBOSE,
)
_EMAIL: Final = re.compile(r"[^\s@,;<>]+@[^\s@,;<>.]+(?:\.[^\s@,;<>.]+)+")

type PayeeField = Literal["name", "account", "bic", "address", "email"]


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
    """In upper case: an IBAN without spaces or, outside SEPA, a national account number with its separators."""
    bic: str = field(default="", repr=False)
    """Optional within SEPA."""
    address: str = field(default="", repr=False)
    """The holder's postal address. Only accounts outside SEPA have one."""

    @property
    def is_sepa(self) -> bool:
        return not self.address

    @property
    def country(self) -> str:
        """The bank's ISO 3166 country code."""
        return self.account[:2] if self.is_sepa else self.bic[4:6]

    def canonical(self) -> Payee:
        """Return only what identifies the payee: no separators, and no BIC beside a SEPA IBAN."""
        if self.is_sepa:
            return Payee(self.name, self.account)
        return Payee(self.name, _compact(self.account), self.bic, self.address)


def make_payee(name: str, account: str, bic: str = "", address: str = "") -> Payee:
    """Return a payee whom a bank can pay, or raise :class:`BadPayee`."""
    payee = parse_payee(name, account, bic, address)
    if fault := find_fault(payee):
        raise fault
    return payee


def parse_payee(name: str, account: str, bic: str = "", address: str = "") -> Payee:
    """Normalise bank details, or raise :class:`BadPayee`. Stored claims must pass, so new rules go in `find_fault`."""
    name, number, bic = _one_line(name), _compact(account).removeprefix("IBAN"), _compact(bic)
    has_bic = is_valid_bic(bic)
    if not any(map(str.isalpha, name)) or len(name) > PAYEE_NAME_CHARS_MAX:
        raise BadPayee("name", f"the account holder's name is required, in at most {PAYEE_NAME_CHARS_MAX} characters")
    if not bic or bic[4:6] in SEPA_COUNTRIES or _IBAN_START.match(number):
        number = parse_iban(number)
        if number[:2] in SEPA_COUNTRIES:
            return Payee(name, number, bic if has_bic and is_bic_of(bic, number) else "")
    elif _ACCOUNT_NUMBER.fullmatch(number):
        number = _one_line(unicodedata.normalize("NFKC", account)).upper().removeprefix("IBAN").lstrip("'#: ")
        number = re.sub("[\u2010-\u2015\u2212]", "-", number)
    else:
        raise BadPayee("account", "the account number must have 4 to 34 letters or digits")
    if not has_bic:
        raise BadPayee("bic", "an account outside SEPA needs its bank's BIC, which has 8 or 11 characters")
    address = _one_line(address)
    if not 0 < len(address) <= PAYEE_ADDRESS_CHARS_MAX:
        raise BadPayee(
            "address",
            f"an account outside SEPA needs its holder's address, in at most {PAYEE_ADDRESS_CHARS_MAX} characters",
        )
    return Payee(name, number, bic, address)


def find_fault(payee: Payee) -> BadPayee | None:
    """Return the reason why no bank could pay this payee, if there is one."""
    if payee.is_sepa:
        if has_sepa_spelling(payee.name):
            return None
        return BadPayee("name", "the account holder's name must be in Latin letters, as the bank spells it")
    account = payee.account
    is_well_formed = len(account) <= PAYEE_ACCOUNT_CHARS_MAX and _ACCOUNT_GROUPS.fullmatch(account)
    is_number = sum(map(str.isalpha, account)) <= sum(map(str.isdigit, account))
    if _IBAN_START.match(account) or (is_well_formed and is_number and not _NOT_AN_ACCOUNT.fullmatch(account)):
        return None
    return BadPayee(
        "account", "this is not an account number. If a spreadsheet has changed it, enter it again in a column of text"
    )


def parse_iban(text: str) -> str:
    """Return an IBAN without spaces, or raise :class:`BadPayee` if its country, format or check digits are wrong.

    >>> parse_iban("IBAN: de89 3704 0044 0532 0130 00")
    'DE89370400440532013000'
    """
    iban = _compact(text).removeprefix("IBAN")
    if not _ACCOUNT_NUMBER.fullmatch(iban) or not _is_valid_iban(iban):
        raise BadPayee("account", "the IBAN is not valid: a character is missing or mistyped")
    return iban


def _is_valid_iban(iban: str) -> bool:
    """Check ISO 7064's remainder here, and each format only once, because a run reads tens of thousands of IBANs."""
    has_check_digits = int((iban[4:] + iban[:4]).translate(_LETTER_VALUES)) % 97 == 1
    return has_check_digits and _is_iban_format(iban[:2], iban[4:].translate(_CHARACTER_CLASSES))


@lru_cache(maxsize=1024)
def _is_iban_format(country: str, account: str) -> bool:
    check_digits = stdnum_iban.calc_check_digits(f"{country}00{account}")
    # National checks are skipped because they rely on lists of banks, which go out of date.
    return stdnum_iban.is_valid(country + check_digits + account, check_country=False)


def is_valid_bic(bic: str) -> bool:
    return bic.isascii() and stdnum_bic.is_valid(bic)


def is_bic_of(bic: str, iban: str) -> bool:
    """Return False if they are of different SEPA countries. Territories such as Jersey have only their own BICs."""
    return bic[4:6] == iban[:2] or bic[4:6] not in SEPA_COUNTRIES


def parse_email(text: str) -> str:
    """Return an email address, which may be empty, or raise :class:`BadPayee`."""
    email = _one_line(text)
    if email and (len(email.encode()) > EMAIL_BYTES_MAX or not _EMAIL.fullmatch(email)):
        raise BadPayee("email", "the email address is not valid")
    return email


def mask_account(account: str) -> str:
    """Return an account as pages and commands show it by default: only its last four characters."""
    return f"...{account[-4:]}"


def account_ending(payee: Payee | None) -> str:
    """Return what the guest page may store and show of an account: four characters, but at most half of them."""
    number = "" if payee is None else _compact(payee.account)
    return number[-min(4, len(number) // 2) :]


def format_iban(account: str) -> str:
    """Group an IBAN's characters in fours. Any other account number keeps its own separators."""
    if not _IBAN_START.match(account):
        return account
    return " ".join(account[start : start + 4] for start in range(0, len(account), 4))


def _compact(text: str) -> str:
    return "".join(filter(str.isalnum, unicodedata.normalize("NFKC", text).upper()))


def _one_line(text: str) -> str:
    """Collapse white space, and drop invisible characters such as those that change the writing direction."""
    if not text.isprintable():
        text = "".join(char for char in text if char.isprintable() or char.isspace())
    return " ".join(unicodedata.normalize("NFC", text).split())
