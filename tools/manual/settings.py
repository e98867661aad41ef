"""The reference of venue settings, limits and device settings, from their declarations."""

from collections.abc import Iterable
from typing import Final

from gateway.office.text.settings import format_value
from mesh.office.limits import LIMITS
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.currency import Currency
from mesh.payments.service.settings import SETTING_SPECS
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.setting_types import Setting
from mesh.payments.views.config.settings import settings_in
from tools.manual.markdown import code, escape, page, table

_EXAMPLE: Final = VenueConfig("", Currency("EUR", 2), (), 5000, b"", b"", b"", rules=RULES_LATEST)
_VENUE: Final = """\
Change these on the office's **Settings** page, or with
[`tapmesh venue edit`](commands/venue-office.md#tapmesh-venue-edit).
The defaults are those of an event in euros with a per-tap cap of 50.00. Default amounts grow with the cap."""
_LIMITS: Final = """\
Change these on the same page, or with `tapmesh venue limits`. See \
[the guide](../guide/without-a-network.md#set-the-offline-limits)."""
_DEVICE: Final = """\
These are keys of `device.toml`. Most are also options of the programs, with dashes in place of underscores.
[Install](../administration/install.md#change-a-devices-settings) says which source wins."""


def _venue_table(settings: Iterable[Setting]) -> str:
    rows = []
    for one in settings:
        value = one.value(_EXAMPLE)
        default = value if value is None or isinstance(value, str) else format_value(one, _EXAMPLE)
        rows.append((one.label, code(one.option), one.type.description, one.default or default or "none", one.help))
    return table(("Setting", "Option", "Value", "Default", "Meaning"), rows)


def _device_table() -> str:
    rows = [
        (code(spec.key), code(spec.variable), escape(spec.value_type.value), escape(spec.description))
        for spec in sorted(SETTING_SPECS, key=lambda spec: spec.key)
    ]
    return table(("Key", "Environment variable", "Value", "Meaning"), rows)


def render() -> str:
    return page(
        "Settings",
        *("## Venue settings", _VENUE, _venue_table(settings_in())),
        *("## Limits", _LIMITS, _venue_table(LIMITS)),
        *("## Device settings", _DEVICE, _device_table()),
    )
