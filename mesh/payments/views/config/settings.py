"""The declarations of the venue's settings. Those of the limits are in :mod:`mesh.office.limits`.

A `Setting` yields the stored field, its validation, the option of `tapmesh venue edit`, the form field, the row of
`tapmesh venue show` and the row in docs/reference/settings.md. CONTRIBUTING.md says how to add one.
"""

from dataclasses import dataclass
from typing import Annotated, Final, get_args

from mesh.core.bundle_key import KEY_ID_BYTES
from mesh.limits import (
    AMOUNT_MINOR_MAX,
    GUEST_PAGE_ADDRESS_CHARS_MAX,
    NIGHTS_MAX,
    SELLER_TEXT_CHARS_MAX,
    TICKET_TILLS_CHARS_MAX,
)
from mesh.payments.entries.fields import is_bytes_of
from mesh.payments.formats.access_code import parse_page_address
from mesh.payments.formats.cash_rounding import INCREMENT_MINOR_MAX, NO_ROUNDING, NONE, parse_increment
from mesh.payments.formats.chip_keys import FIRST_GENERATION, KEY_NUMBERS, LAST_GENERATION
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.ledger_address import is_ledger_address, parse_ledger_address
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.formats.phone_uplink_address import is_phone_uplink, parse_phone_uplink
from mesh.payments.remedies import Refusal, option
from mesh.payments.views.config.bars import NO_BARS, Bars
from mesh.payments.views.config.override_pin import STORED_PIN_BYTES
from mesh.payments.views.config.setting_types import (
    AMOUNT,
    FLAG,
    Section,
    Setting,
    ValueType,
    binary,
    choice,
    integer,
    text,
    url,
)

SELLER_TEXT: Final = text(SELLER_TEXT_CHARS_MAX)
REGISTER_LANGUAGES: Final = {"en": "English", "de": "German", "fr": "French"}
_STORED_PIN: Final = ValueType(bytes, lambda value: value == b"" or is_bytes_of(value, STORED_PIN_BYTES))


def _parse_cap(currency: Currency, typed: str) -> int:
    if cap_minor := parse_typed_amount(currency, typed):
        return cap_minor
    name = option(PER_TAP_CAP.option, "a per-tap cap of")
    raise Refusal(name, f" {typed} would decline every sale; nothing was changed. Use an amount above zero")


def _seller(flag: str, label: str, detail: str, note: str = "") -> Setting:
    description = f"Seller's {detail}, printed on receipts. {note}".strip()
    return Setting(SELLER_TEXT, flag, label, description, row="", section="seller", strict=True)


_DEPOSIT_LIMIT: Final = (
    "Deposits that one cashier may pay back per night without a supervisor's PIN, beyond those that the bar was paid."
)
# These three have different types in a configuration and in an edit, so they are not in `OptionalFields`.
PER_TAP_CAP: Final = Setting(
    ValueType(int, integer(1, AMOUNT_MINOR_MAX).is_valid, "an amount above zero", _parse_cap, Currency.format),
    "--per-tap-cap",
    "Per-tap cap",
    "Maximum amount per tap.",
    row="",
    form="limits",
    form_field="cap",
    strict=True,
    key="per_tap_cap_minor",
)
CASH_ROUNDING: Final = Setting(
    ValueType(
        int,
        integer(NO_ROUNDING, INCREMENT_MINOR_MAX).is_valid,
        f"an amount, or {NONE}",
        lambda currency, typed: parse_increment(typed, currency),
        lambda currency, minor: NONE if minor == NO_ROUNDING else currency.format(minor),
        unset=NO_ROUNDING,
    ),
    "--cash-rounding",
    "Cash rounding",
    "Round cash payments to this amount, for example 0.05, or 'none'.",
    row="Cash is rounded to {value}",
    form_field="rounding",
    strict=True,
    key="cash_rounding_minor",
)
FISCAL: Final = Setting(
    choice({"fr": "France", "none": "None"}, default="none")._replace(format=lambda _, country: country.upper()),
    "--fiscal",
    "Fiscal reporting",
    "Report every sale to this country's fiscal API. Registers warn, then stop, if sales stay unsent for a day.",
    row="Fiscal mode: {value}. Every sale must reach the fiscal API within a day",
    section="services",
    key="fiscal",
)


@dataclass(frozen=True, init=False, repr=False, eq=False)
class OptionalFields:
    """The last fields of `VenueConfig`, `ConfigFields` and `ConfigEdit`. Releases that predate one ignore it.

    None means not set, or in an edit, unchanged. Empty text removes a value. Add a new field at the end: this is the
    order of a change's operations.
    """

    seller_name: Annotated[
        str | None,
        _seller("--seller-name", "Seller's legal name", "legal name", "An empty value removes a seller detail."),
    ] = None
    seller_address: Annotated[str | None, _seller("--seller-address", "Seller's address", "postal address")] = None
    siret: Annotated[str | None, _seller("--siret", "SIRET (France)", "SIRET (France)")] = None
    vat_number: Annotated[str | None, _seller("--vat-number", "VAT number", "VAT number, of any country")] = None
    courier_zones: tuple[tuple[str, int], ...] = ()
    """The zones that couriers serve, each with the expected minutes between visits. In an edit, 0 removes one."""
    confirm_top_up_minor: Annotated[
        int | None,
        Setting(
            AMOUNT,
            "--confirm-top-up-above",
            "Confirm top-ups above",
            "Top-ups above this amount need a confirmation on the touch screen.",
            default="twice the per-tap cap",
            row="Top-ups above {value} need a confirmation on the screen",
            form_field="large_top_up",
            strict=True,
        ),
    ] = None
    guest_page: Annotated[
        str | None,
        Setting(
            url(text(GUEST_PAGE_ADDRESS_CHARS_MAX).is_valid, parse_page_address),
            "--guest-page",
            "Guest page address",
            "Public address of the guest page, for the QR codes at bars and on receipts. An empty value removes it.",
            row="Guest page: {value}",
            section="services",
            strict=True,
        ),
    ] = None
    override_pin: Annotated[bytes | None, _STORED_PIN] = None
    """See :mod:`mesh.payments.views.config.override_pin`. None or empty if there is no manager's PIN."""
    chip_key_ids: Annotated[bytes | None, binary(len(KEY_NUMBERS) * KEY_ID_BYTES)] = None
    keyed_wristbands: Annotated[int | None, integer(0, 1)] = None
    keyed_only: Annotated[int | None, integer(0, 1)] = None
    keyed_in_bulk: Annotated[int | None, integer(0, 1)] = None
    key_generation_sent: Annotated[int | None, integer(FIRST_GENERATION, LAST_GENERATION)] = None
    key_generation: Annotated[int | None, integer(FIRST_GENERATION, LAST_GENERATION)] = None
    """See :class:`~mesh.payments.views.membership.chip_keys.KeySettings` for these six."""
    ledger: Annotated[
        str | None,
        Setting(
            url(is_ledger_address, lambda typed: typed.strip() and parse_ledger_address(typed)),
            "--ledger",
            "Ledger address",
            "Address at which any device can reach the settlement service, as https://HOST:PORT. An empty value "
            "removes it.",
            row="Ledger: {value}",
            section="services",
            form="ledger",
        ),
    ] = None
    device_zones: tuple[tuple[str, str], ...] = ()
    """The names in the device list, each with its zone. In an edit, an empty zone removes one."""
    giveaway_limit_minor: Annotated[
        int | None,
        Setting(
            AMOUNT,
            "--giveaway-limit",
            "Giveaways without a supervisor",
            "Credits, discounts, refunds and cash out that one cashier may give per night without a supervisor's PIN.",
            default="the per-tap cap",
            row="Giveaways above {value} per cashier and night need a supervisor",
        ),
    ] = None
    deposit_limit_minor: Annotated[
        int | None,
        Setting(
            AMOUNT,
            "--deposit-limit",
            "Deposit returns without a supervisor",
            f"{_DEPOSIT_LIMIT} One order may use a fifth.",
            hint=f"{_DEPOSIT_LIMIT} With the current limit, one order may use {{order_limit}}.",
            default="five times the giveaway limit",
            row="Deposit returns above {value} per cashier and night need a supervisor",
        ),
    ] = None
    printed_codes: Annotated[
        bool | None,
        Setting(
            FLAG,
            "--printed-codes",
            "Wristbands have printed codes",
            "If off, tills show the guest page's QR code for each new wristband. Importing the codes switches it on.",
            row="Wristbands have printed codes: {value}",
            section="services",
        ),
    ] = None
    ticket_tills: Annotated[
        str | None,
        Setting(
            text(TICKET_TILLS_CHARS_MAX),
            "--ticket-tills",
            "Tills that load ticket credit",
            "Names of the only tills that may load ticket credit, separated by commas. An empty value allows all.",
            default="all tills",
            row="Ticket credit loads only at: {value}",
        ),
    ] = None
    bars: Bars = NO_BARS
    phone_uplink: Annotated[
        str | None,
        Setting(
            url(is_phone_uplink, parse_phone_uplink),
            "--phone-uplink",
            "Phone uplink address",
            "Public name of the ledger's server, such as balance.example.org, so that staff phones can deliver over "
            "mobile data. An empty value turns that off. At a large event, a phone that connects a bar can use 50 MB "
            "an hour or more. With metered = true in /etc/tapmesh/device.toml on all devices of that zone it uses "
            "about 3 MB, but the zone lacks other zones' top-ups, and so declines more guests while the phone is away.",
            row="Phone uplink: {value}",
            section="services",
            form="ledger",
        ),
    ] = None
    extra_returns_minor: Annotated[
        int | None,
        Setting(
            AMOUNT,
            "--extra-returns",
            "Extra deposit returns accepted",
            "Deposits that the event may return beyond all that it charged, for example for last year's cups.",
            default="none",
            row="Extra deposit returns accepted: {value}",
        ),
    ] = None
    unchecked_return_nights: Annotated[int | None, integer(1, NIGHTS_MAX)] = None
    """The last night with deposit returns before the event adopted the rules that check their receipts."""
    is_sample: Annotated[bool | None, FLAG] = None
    """True in a rehearsal and in the playable festival. Their money is emulated, so no bank may pay their files."""
    sold_out_switches: tuple[tuple[int, bool], ...] = ()
    """The numbers of the products that were ever marked as sold out, each with whether it is now."""
    register_language: Annotated[
        str | None,
        Setting(
            choice(REGISTER_LANGUAGES, default="en")._replace(format=lambda _, code: REGISTER_LANGUAGES[code]),
            "--register-language",
            "Language of the registers",
            "For their screens, receipts and reports. A register's own setting takes precedence.",
            default="English",
        ),
    ] = None


DECLARATIONS: Final[dict[str, Setting | ValueType]] = {
    **{setting.key: setting for setting in (PER_TAP_CAP, FISCAL, CASH_ROUNDING)},
    **{key: one for key, hint in OptionalFields.__annotations__.items() for one in getattr(hint, "__metadata__", ())},
}
SETTINGS: Final = {key: one._replace(key=key) for key, one in DECLARATIONS.items() if isinstance(one, Setting)}


def settings_in(*sections: Section) -> list[Setting]:
    """Return the settings of these sections, by default of all, in the order for display."""
    return [one for section in sections or get_args(Section) for one in SETTINGS.values() if one.section == section]
