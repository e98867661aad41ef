"""What derives from the declarations of the venue's settings."""

import inspect

import click
import pytest
from click.testing import CliRunner

from mesh.commands.venue_settings import setting_options
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.automerge_document import NO_FISCAL, ConfigEdit, ConfigFields, FiscalCountry
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.setting_types import FLAG, Setting
from mesh.payments.views.config.settings import FISCAL

RELEASED_TAIL = """
    card_mac_key rules card_key_id fiscal cash_rounding_minor seller_name seller_address siret vat_number courier_zones
    confirm_top_up_minor guest_page override_pin chip_key_ids keyed_wristbands keyed_only keyed_in_bulk
    key_generation_sent key_generation ledger device_zones
"""


@pytest.mark.parametrize(
    ("constructor", "head"),
    [
        (VenueConfig, "name currency zones per_tap_cap_minor event card_id_key digest stated"),
        (ConfigFields, "name currency exponent zones per_tap_cap_minor event card_id_key limits"),
        (ConfigEdit, "name currency exponent zones_added zones_removed per_tap_cap_minor event card_id_key limits"),
    ],
)
def test_released_parameters_keep_their_positions(constructor, head):
    released = (head + RELEASED_TAIL).split()
    assert list(inspect.signature(constructor).bind(*released).arguments) == released


def test_every_fiscal_country_can_be_chosen():
    assert set(FISCAL.type.choices) == {NO_FISCAL, *(country.value for country in FiscalCountry)}


@pytest.mark.parametrize(("words", "stored"), [([], None), (["--tips"], True), (["--no-tips"], False)])
def test_flag_is_set_cleared_or_left_alone(words, stored):
    setting = Setting(FLAG, "--tips", "Tips", "Offer tips.", key="tips")

    @click.command()
    @setting_options(setting)
    def command(tips):
        click.echo(repr(tips and setting.parse(Currency("EUR", 2), tips)))

    assert CliRunner().invoke(command, words).output == f"{stored}\n"
