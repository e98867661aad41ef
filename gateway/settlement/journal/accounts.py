"""The chart of accounts, and the organiser's numbers for them. A colon precedes a subaccount: a VAT rate or trader."""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final

from mesh.office.spreadsheets.grid import BadSheet, Note, ignore_note, quoted
from mesh.office.spreadsheets.sheet import format_problems, read_sheet, suggestion

NUMBERS_CSV_BYTES_MAX: Final = 64 * 1024
NUMBER_COLUMNS: Final = ("account", "account code")

type AccountNumbers = Mapping[str, tuple[str, str]]
"""The name as it was typed and the number of each listed account, by its normalised name."""


class Account(StrEnum):
    """The names appear in exports and in organisers' lists, so they must not change."""

    SALES = "Own sales"
    DEPOSITS = "Deposits kept"
    COMMISSION = "Commission earned"
    DONATIONS = "Donated"
    EXPIRED = "Expired"
    ROUNDING = "Cash rounding"
    GAINS = "Gains from corrections"
    LOSSES = "Losses and reimbursements"
    DRAWERS = "Drawer differences"
    VOUCHERS = "Vouchers and gifts"
    CREDITS = "Own credits without receipt"
    ALLOWANCES = "Crew allowances"
    EXCLUDED = "Left out of traders' statements"
    CASH = "Cash"
    CASH_MOVED = "Cash taken out of drawers"
    CARDS = "Card payments"
    UNVERIFIED = "Unverified money"
    SHOP = "Ticket shop"
    BANK = "Bank"
    BY_HAND = "Paid by hand"
    SUSPENSE = "In suspense"
    WITH_TRADERS = "Excess in traders' lost tills"
    GUESTS = "Owed to guests"
    UNATTRIBUTED = "Owed to unknown guests"
    PENDING = "Transfers not yet exported"
    CARD_REFUNDS = "Card refunds due"
    UNLOADED = "Ticket credit never loaded"
    TRADERS = "Due to traders"
    UNSYNCED = "Taps not synced"
    TIPS = "Tips for own staff"
    VAT = "Own VAT"


DEBTS: Final = {
    Account.GUESTS: "pay the guests, or reject their claims and let the balances expire",
    Account.UNATTRIBUTED: "make a correction from the lost till for each top-up receipt, and let the rest expire",
    Account.CARD_REFUNDS: "refund the voided card top-ups at their tills",
    Account.UNLOADED: "refund the unused ticket credit in the shop, and import its list again",
    Account.TRADERS: "settle with the traders, and record those payments",
}
"""The event is finished once each of these, and each subaccount, is zero. No entry records paying tips or VAT."""
SECTIONS: Final = {
    Account.SALES: ("Earned, without VAT", -1),
    Account.LOSSES: ("Lost and given away", 1),
    Account.CASH: ("Held", 1),
    Account.GUESTS: ("Owed", -1),
}
"""The account that begins each section of the summary, with the title and the sign of a usual balance."""


def parent_of(account: str) -> str:
    return account.partition(":")[0]


def number_of(account: str, numbers: AccountNumbers) -> str:
    """Return a subaccount's own number, or else that of its account, or else nothing."""
    return next((numbers[key][1] for key in map(_key, (account, parent_of(account))) if key in numbers), "")


def unused_subaccounts(accounts: Iterable[str], numbers: AccountNumbers) -> list[str]:
    return [numbers[key][0] for key in numbers.keys() - map(_key, accounts) if ":" in key]


def read_numbers(data: bytes, note: Note = ignore_note) -> AccountNumbers:
    """Parse a list of accounts for :func:`number_of`, or raise `BadSheet`. Rows without a number are skipped."""
    sheet = read_sheet(data, NUMBER_COLUMNS, NUMBER_COLUMNS, note=note)
    numbers: dict[str, tuple[str, str]] = {}
    problems, known = list(sheet.unusable_cells(()).values()), set(map(_key, Account))
    for line, cells in sheet.rows:
        name, number = (sheet.texts(cells)[column] for column in NUMBER_COLUMNS)
        if not number:
            continue
        if (misfit := sheet.misfit(cells)) is not None:
            problems.append(f"{sheet.place(line)}: {misfit}")
        elif _key(parent_of(name)) not in known:
            hint = suggestion(parent_of(name), map(str, Account))
            problems.append(f"{sheet.place(line)}: {quoted(name)} is not an account of the journal{hint}")
        elif numbers.setdefault(_key(name), (name, number))[1] != number:
            problems.append(f"{sheet.place(line)}: {quoted(name)} already has another number")
    if problems:
        raise BadSheet(f"{format_problems(problems)}. Correct the list of accounts and try again")
    return numbers


def _key(name: str) -> str:
    """Ignore the differences that come from typing a name into a spreadsheet."""
    key = "".join(name.casefold().split())
    return key.replace(",", ".").replace("\N{RIGHT SINGLE QUOTATION MARK}", "'").replace("%vat", "%")
