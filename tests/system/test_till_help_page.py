"""The till's page offers buttons to resolve a cloned wristband, and to return to selling."""

from collections.abc import Callable
from copy import replace
from pathlib import Path

import pytest

from mesh.payments.views.wristbands.number import wristband_number
from reader.display.panel_parts import Choice
from reader.display.panels import transient_panel
from tests.support.browser.chromium import Chromium
from tests.support.browser.scripted_page import still_page
from tests.support.browser.touch_screen import Fingers
from tests.support.register.assistance import copied, refused
from tests.support.register.checkout import EUR, World


@pytest.mark.proves("C3")
@pytest.mark.full
def test_one_touch_says_which_purchases_are_not_the_guests(
    require_program: Callable[[str], str], tmp_path: Path
) -> None:
    world = World()
    chip = copied(world)
    shown = transient_panel(refused(world.counter("till"), chip), EUR)
    assert shown is not None
    panel = replace(shown[0], choices=(Choice.SALE,))
    with Chromium(require_program("chromium"), tmp_path / "profile") as browser, still_page(browser) as still:
        still.says(panel, 120)
        staff = Fingers(still.page)
        staff.touch(panel.offers[1][0])
        assert still.said == [f"reissue {wristband_number(chip.card)} not 2"]
        staff.touch("7")
