"""Registry of tap scenarios. Each is a test, and is replayed for transition and translation coverage."""

from collections.abc import Callable
from importlib import import_module
from typing import Final

from reader.payments import cash, top_up_voids, top_ups, voucher
from reader.payments.handler import PaymentNotice
from reader.payments.table import HANDLERS
from reader.tap.events import AnyNotice, TapNotice
from reader.wristbands.authorisation import DeclineReason
from tests.support.paths import TREE
from tests.support.register.checkout import Chip, Counter, World, greens, reds

ALL_NOTICES: Final[tuple[AnyNotice, ...]] = (
    *TapNotice,
    *dict.fromkeys(handler.refund_notice for handler in HANDLERS.values()),
    *filter(None, (handler.repayment_notice for handler in HANDLERS.values())),
    *(
        value
        for module in (cash, top_up_voids, top_ups, voucher)
        for value in vars(module).values()
        if isinstance(value, PaymentNotice)
    ),
)
_SCENARIOS: Final[list[Callable[[World, Counter], None]]] = []


def scenario(function: Callable[[World, Counter], None]) -> Callable[[World, Counter], None]:
    _SCENARIOS.append(function)
    return function


def all_scenarios() -> list[Callable[[World, Counter], None]]:
    """Return every scenario of the reader's unit tests, whichever of them pytest has collected."""
    for path in sorted((TREE / "tests/unit/reader").rglob("test_*.py")):
        if "\n@scenario\n" in path.read_text("utf-8"):
            import_module(".".join(path.relative_to(TREE).with_suffix("").parts))
    assert _SCENARIOS
    return list(_SCENARIOS)


def balance(bar: Counter, chip: Chip) -> int:
    return bar.view.account(chip.card).balance_minor


def declined(bar: Counter, chip: Chip, amount: int) -> DeclineReason:
    """Return why a sale is declined, asserting that nothing was written, stored or signed."""
    before, entries = list(chip.slots), len(bar.log.entries)
    bar.sale(amount)
    screens = bar.hold(chip)
    [red] = reds(screens)
    assert not greens(screens) and chip.slots == before and len(bar.log.entries) == entries and not bar.stored
    assert red.refusal.staff and red.refusal.attendee
    return red.refusal.reason
