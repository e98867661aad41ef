"""What derives from the declarations of the venue's settings."""

import click
import pytest
from click.testing import CliRunner

from mesh.commands.venue_settings import setting_options
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.automerge_document import NO_FISCAL, FiscalCountry
from mesh.payments.views.config.setting_types import FLAG, Setting
from mesh.payments.views.config.settings import FISCAL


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
