"""The office's lists: prices, staff and vouchers.

Each `plan_*` function checks a list and returns what would be published, without writing. Each `record_*` function
appends that to the manager's control log, from where it replicates. A new price or staff list supersedes all that the
manager knows. Vouchers need no entry, because registers verify them with a shared key.
"""

import secrets
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from mesh.core.codec import Value, encode
from mesh.core.device_name import folded_name
from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.errors import LocalError
from mesh.limits import ENTRY_BODY_BYTES_MAX, NAME_CHARS_MAX, PRODUCTS_MAX
from mesh.office.deposits import current_deposits, keep_deposits
from mesh.office.manager import open_manager
from mesh.office.renames import NO_RENAMES, Renames, number_rows
from mesh.office.spreadsheets.prices import PriceRow
from mesh.office.spreadsheets.staff import StaffRow
from mesh.office.state import OfficeState
from mesh.payments.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.payments.entries.staff import HASH_BYTES, SALT_BYTES, Cashier, StaffList, decode_staff, hash_pin
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import Refusal, UseNewestRules
from mesh.payments.views.lists.catalogue import product_name
from mesh.payments.views.lists.numbering import stable_numbers
from mesh.payments.views.register.voucher_number import SERIAL_DIGITS, make_voucher_number
from mesh.values import replace

_PIN_MIN: Final = 1000
_PINS: Final = 9000
"""The number of four-digit PINs without a leading zero."""
_PIN_TO_GENERATE: Final = bytes(HASH_BYTES)
"""Placeholder for a PIN's hash in a planned staff list."""


class ListRejected(LocalError):
    """A list is too large or inconsistent; nothing was changed."""


def require_fit(body: bytes, advice: Callable[[], str]) -> None:
    if len(body) > ENTRY_BODY_BYTES_MAX:
        raise ListRejected(
            f"the list needs {len(body)} bytes, but the total size limit is {ENTRY_BODY_BYTES_MAX}; nothing was "
            f"published. {advice()}"
        )


def _require_reviewed(current: Sequence[object], reviewed: Sequence[object] | None) -> None:
    if reviewed is not None and current != reviewed:
        raise ListRejected("the published list changed after the preview, so nothing was published. Try again")


# -- Prices ------------------------------------------------------------------------------------------------------------


def plan_prices(office: OfficeState, rows: Sequence[PriceRow], renames: Renames = NO_RENAMES) -> Catalogue:
    """Return the list that would be published, which is the current one if nothing changes."""
    current = office.views.catalogue.rivals()
    # A name that has stock keeps meaning that product, unless it is renamed too. Two stocks cannot share a name.
    numbers = {product for _, product in office.views.stock.delivered()}
    stocked = {product_name(office.views.catalogue, number).casefold() for number in numbers if renames}
    stocked -= {old.casefold() for old in renames.values()}
    renames = {new: old for new, old in renames.items() if new.casefold() not in stocked}
    catalogue = build_catalogue(rows, current, office.views.catalogue.known(), renames)
    if not rules_of(office.views.money_rules()).has_bars and len({row.name.casefold() for row in rows}) < len(rows):
        raise Refusal("older registers allow only one row per product. Update every device, then ", UseNewestRules())
    return catalogue


async def record_prices(
    venue: Path, rows: Sequence[PriceRow], reviewed: Sequence[Catalogue] | None = None, renames: Renames = NO_RENAMES
) -> Catalogue:
    """Publish a price list and return it. Idempotent. If `reviewed` is given, it may replace only those lists."""
    async with open_manager(venue) as device:
        catalogue = plan_prices(OfficeState.of(venue, device), rows, renames)
        if device.views.catalogue.rivals() != [catalogue]:
            _require_reviewed(device.views.catalogue.rivals(), reviewed)
            await device.append(Lane.CONTROL, Kind.CATALOGUE, catalogue.encode())
    return catalogue


def build_catalogue(
    rows: Sequence[PriceRow], current: Sequence[Catalogue], known: Sequence[Catalogue], renames: Renames = NO_RENAMES
) -> Catalogue:
    """Return the list that replaces the `current` ones, or raise :class:`ListRejected` if devices would reject it."""
    rows = keep_deposits(rows, current_deposits(current))
    _check_namesakes(rows)
    if len(rows) > PRODUCTS_MAX:
        raise ListRejected(f"with its deposits, the list exceeds {PRODUCTS_MAX} products. Nothing was published")
    products = assign_numbers(rows, known, renames)
    if len(current) == 1 and current[0].products == products:
        return current[0]
    for product in products:
        if len(longest := max(product.bars, key=len, default="")) > NAME_CHARS_MAX:
            raise ListRejected(
                f"{product.name} has a bar whose name exceeds {NAME_CHARS_MAX} characters: "
                f"{longest[:NAME_CHARS_MAX]!r}...; nothing was published. Separate the bars with commas"
            )
    body = Catalogue(products, tuple(catalogue.digest for catalogue in current)).encode()
    require_fit(body, partial(_describe_sizes, products))
    return decode_catalogue(body)


def _check_namesakes(rows: Sequence[PriceRow]) -> None:
    """Allow one price per product and bar. A deposit has one price everywhere, because any bar refunds it."""
    offers = [(row.name.casefold(), bar) for row in rows for bar in {folded_name(one) for one in row.bars} or [""]]
    prices, names = Counter(offers), Counter(row.name.casefold() for row in rows)
    for row in rows:
        if names[row.deposit.casefold()] > 1:
            raise ListRejected(f"{row.deposit} is a deposit, so it can have only one row. Nothing was published")
        for bar in (bar for bar in row.bars or [""] if prices[row.name.casefold(), folded_name(bar)] > 1):
            raise ListRejected(f"{row.name} has several rows for {bar or 'all bars'}. Nothing was published")


def _describe_sizes(products: Sequence[Product]) -> str:
    """Name the columns that take the most space, with the remedy for the largest."""
    columns: dict[tuple[str, str], list[Value]] = {
        ("product names", "Shorten the names"): [product.name for product in products],
        ("categories", "Shorten the categories"): [product.category for product in products if product.category],
        ("bars", "Leave the column 'bars' empty for products that most bars sell"): [
            list(product.bars) for product in products if product.bars
        ],
        ("time-based prices", "Leave those cells empty where the regular price applies"): [
            list(map(list, product.hours)) for product in products if product.hours
        ],
    }
    sizes = sorted(((len(encode(values)), *key) for key, values in columns.items() if values), reverse=True)
    shares = ", ".join(f"{column} take {size} bytes" for size, column, _ in sizes)
    return f"Of these, {shares}. {sizes[0][2]}, or list fewer products"


def assign_numbers(
    rows: Sequence[PriceRow], before: Sequence[Catalogue], renames: Renames = NO_RENAMES
) -> tuple[Product, ...]:
    """Turn rows into numbered products. `before` has every earlier list, newest first."""
    numbers = number_rows(rows, before, renames)
    return tuple(_product(row, number, numbers) for row, number in zip(rows, numbers.values(), strict=True))


def _product(row: PriceRow, number: int, numbers: Mapping[str, int]) -> Product:
    deposit = numbers[row.deposit.casefold()] if row.deposit else 0
    extras = row.away_rate, deposit, row.staff_minor, row.hours, row.bars
    return Product(number, row.name, row.category, row.price_minor, row.rate, *extras)


# -- Staff -------------------------------------------------------------------------------------------------------------


def plan_staff(office: OfficeState, people: Sequence[StaffRow]) -> StaffList:
    """Return the list that would be published, which is the current one if nothing changes. Generates no PINs.

    Cashiers keep their PINs unless the list has new ones. One who returns gets the old number and a new PIN.
    A list without the column `supervisor` keeps the current supervisors.
    """
    current = office.views.staff.rivals()
    before = current[0] if current else StaffList(secrets.token_bytes(SALT_BYTES), ())
    published = ((one.number, one.name) for staff in office.views.staff.known() for one in staff.cashiers)
    numbers = stable_numbers((person.name for person in people), published)
    cashiers = tuple(Cashier(numbers[person.name.casefold()], person.name, _PIN_TO_GENERATE) for person in people)
    planned = StaffList(before.salt, cashiers, tuple(staff.digest for staff in current))
    require_fit(planned.encode(), lambda: "Shorten the names")  # Before hashing, which takes 20 ms for each PIN.
    hashes = _known_hashes(people, before)
    cashiers = tuple(replace(cashier, hash=hashes.get(cashier.name, cashier.hash)) for cashier in cashiers)
    supervisors = _supervisors(people, cashiers, before)
    if len(current) == 1 and (before.cashiers, before.supervisors) == (cashiers, supervisors):
        return before
    return replace(planned, cashiers=cashiers, supervisors=supervisors)


def _supervisors(people: Sequence[StaffRow], cashiers: Sequence[Cashier], before: StaffList) -> frozenset[int] | None:
    if not people or (before.supervisors is None and all(person.is_supervisor is None for person in people)):
        return None
    return frozenset(
        cashier.number
        for person, cashier in zip(people, cashiers, strict=True)
        if (before.is_supervisor(cashier.number) if person.is_supervisor is None else person.is_supervisor)
    )


def _known_hashes(people: Sequence[StaffRow], before: StaffList) -> dict[str, bytes]:
    """Return the hashes of the supplied and retained PINs by name. Raise if two people would share one."""
    retained = {cashier.name.casefold(): cashier.hash for cashier in before.cashiers}
    owners = dict[bytes, str]()
    for person in (person for person in people if not person.resets_pin):
        hashed = hash_pin(person.pin, before.salt) if person.pin else retained.get(person.name.casefold())
        if hashed is not None and owners.setdefault(hashed, person.name) != person.name:
            raise ListRejected(
                f"{owners[hashed]} and {person.name} would have the same PIN. Nothing was published: give one of them "
                "another PIN and try again. A person without a new PIN keeps the current one"
            )
    return {name: hashed for hashed, name in owners.items()}


async def record_staff(
    venue: Path, people: Sequence[StaffRow], reviewed: Sequence[StaffList] | None = None
) -> tuple[StaffList, dict[str, str]]:
    """Publish a staff list, and return it with the supplied and generated PINs by name."""
    async with open_manager(venue) as device:
        planned = plan_staff(OfficeState.of(venue, device), people)
        if device.views.staff.rivals() == [planned]:
            return planned, {}
        _require_reviewed(device.views.staff.rivals(), reviewed)
        pins = {person.name: person.pin for person in people if person.pin}
        lists = (planned, *device.views.staff.rivals())  # A PIN that is withdrawn must stop working.
        taken = {_PIN_TO_GENERATE, *(cashier.hash for one in lists for cashier in one.cashiers)}
        cashiers = []
        for cashier in planned.cashiers:
            hashed = cashier.hash
            if hashed == _PIN_TO_GENERATE:
                while hashed in taken:
                    pins[cashier.name] = str(_PIN_MIN + secrets.randbelow(_PINS))
                    hashed = hash_pin(pins[cashier.name], planned.salt)
                taken.add(hashed)
            cashiers.append(replace(cashier, hash=hashed))
        staff = replace(planned, cashiers=tuple(cashiers))
        drafts = [EntryDraft(Lane.CONTROL, Kind.STAFF, staff.encode())]
        if staff.supervisors is not None:
            drafts.insert(0, EntryDraft(Lane.CONTROL, Kind.SUPERVISORS, staff.encode_supervisors()))
        await device.with_pen(lambda writer: writer.append_all(drafts))
    return replace(decode_staff(staff.encode()), supervisors=staff.supervisors), pins


# -- Vouchers ----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class VoucherBatch:
    numbers: tuple[str, ...]
    worth_minor: int
    currency: Currency


async def make_vouchers(venue: Path, count: int, face_value: str) -> VoucherBatch:
    """Generate vouchers with consecutive serials from a random start, so that offices need not coordinate."""
    async with open_manager(venue) as device:
        document = device.venue.document()
        key = None if document is None else device.views.card_mac_key(document)
    if document is None or key is None:
        raise LocalError(
            "this event predates voucher support, so its registers have no voucher key; no file was written. See "
            "'tapmesh venue edit --allow-ntag', which creates the key"
        )
    value_minor = parse_typed_amount(document.currency, face_value)
    first = secrets.randbelow(10**SERIAL_DIGITS - count + 1)
    numbers = tuple(make_voucher_number(key, value_minor, first + offset) for offset in range(count))
    return VoucherBatch(numbers, value_minor, document.currency)
