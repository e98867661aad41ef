"""Every verdict and decline that a register shows, as panels with the buttons that accompany them."""

import itertools
import re
from copy import replace
from unittest.mock import patch

from babel.messages.extract import extract_from_file

from mesh.core.kinds import Operation
from mesh.messages import _, capitalise, render, sentences
from mesh.payments.device.connection import Connection
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckVerdict
from reader.display.panel_parts import Choice, Light, Panel
from reader.display.panels import steady_panel, transient_panel
from reader.messages import NOT_CHARGED
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.payments.top_ups import RETURN_CASH
from reader.tap.events import Amber
from reader.wristbands import decline_text
from reader.wristbands.offline_limits import Doubt, OnlineCheckState, SettlementStatus
from tests.support.paths import TREE
from tests.support.register.checkout import EUR, Counter, World
from tests.support.register.orders import BEER, CASH, order, ring
from tests.support.register.tap_scenarios import ALL_NOTICES, all_scenarios
from tests.support.wording import Headline

AMOUNT, DEVICE = "EUR 188.50", "Lakeside Terrace Bar"
_DECLINING = (
    "reader/card.py",
    "reader/wristbands/amounts.py",
    "reader/wristbands/authorisation.py",
    "reader/wristbands/limit_checks.py",
    "reader/wristbands/order_checks.py",
    "reader/wristbands/wristband_checks.py",
)
_UNPAID = ("wristband", "cash", "card", "part", Choice.CANCEL)


class _Recorder(dict):
    """A catalogue that notes which messages were rendered."""

    def get(self, message_id, default):
        return self.setdefault(message_id, default)


def all_verdicts():
    panels = [*_of_scenarios(), *_of_notices(), *_of_online_checks(), *without_nfc_reader(), *of_large_orders()]
    return [*panels, *_of_other_declines(panels)]


def with_long_values(text):
    """Replace the amounts and device names of the scenarios by long ones."""
    return re.sub(r"\b([Bb]ar|[Tt]ill) [A-Z]\b", DEVICE, re.sub(r"EUR \d+\.\d\d", AMOUNT, text))


def _of_scenarios():
    panels, run_effects = [], Counter._all

    def record(counter, *arguments):
        screens = run_effects(counter, *arguments)
        steady = steady_panel(counter.machine, EUR, Abilities())
        transients = filter(None, (transient_panel(screen, EUR) for screen in screens))
        buttons = {"choices": steady.choices, "abandon_label": steady.abandon_label}
        panels.extend([steady, *(replace(panel, **buttons) for panel, _seconds in transients)])
        return screens

    with patch.object(Counter, "_all", record):
        for scenario in all_scenarios():
            world = World()
            scenario(world, world.counter("bar A"))
    return panels


def without_nfc_reader():
    """Return the panels while the NFC reader is unplugged: idle, a sale, a top-up and a torn tap."""
    world, lost = World(), Abilities(has_antenna=False, is_antenna_lost=True)
    counter = world.counter("bar A")
    steps = (
        lambda: None,
        lambda: ring(counter, BEER),
        lambda: counter.ring(Operation.TOP_UP, 2000),
        lambda: (ring(counter, BEER), counter.hold(world.chip(), away_after_write=True)),
    )
    panels = []
    for step in steps:
        step()
        panels.append(steady_panel(counter.machine, EUR, lost))
    return panels


def of_large_orders():
    """Return the panels of a round that takes three taps, and of orders that no wristband can settle."""
    world = World()
    counter, chip, abilities = world.counter("bar A"), world.chip(15_000), Abilities(terms=world.terms)
    steps = (
        lambda: order(counter, 11_000),
        *[lambda: counter.hold(chip)] * 3,
        lambda: order(counter, -60_000),
        lambda: order(counter, 90_000),
        lambda: counter.happens(Pay(CASH, 1000)),
    )
    for step in steps:
        transient = transient_panel(step()[-1], EUR, abilities)
        yield transient[0] if transient else steady_panel(counter.machine, EUR, abilities)


def _of_notices():
    for notice, operation in itertools.product(ALL_NOTICES, (Operation.SALE, Operation.TOP_UP, Operation.VOID)):
        if shown := transient_panel(Amber(notice, b"", operation, 650), EUR):
            yield replace(shown[0], choices=(Choice.CANCEL,))


def _of_online_checks():
    statuses = (
        SettlementStatus(),
        *(SettlementStatus(is_reachable=False, connection=connection) for connection in Connection),
        SettlementStatus(check_state=OnlineCheckState.UNKNOWN_THERE),
        SettlementStatus(reserved_minor=1),
    )
    yield _decline(*_texts(decline_text.reserved_elsewhere(AMOUNT)))
    yield _decline(*_texts(decline_text.payout_above_ceiling(AMOUNT)))
    for operation in (Operation.SALE, Operation.TOP_UP, Operation.PAYOUT, Operation.REISSUE):
        # Only payouts and replacements need approval whatever their amount.
        causes = [one for one in (*Limit, *Doubt) if operation is not Operation.SALE or one is not Doubt.UNAPPROVED]
        texts = [
            decline_text.above_ledger_balance(operation, AMOUNT),
            *(decline_text.check_pending(operation, cause) for cause in causes),
            *(decline_text.check_unanswered(operation, *case) for case in itertools.product(causes, statuses)),
            *(decline_text.check_refused(operation, one) for one in CheckVerdict if one in decline_text._VERDICTS),
        ]
        yield from (_decline(*_texts(text)) for text in texts)
        if operation is Operation.TOP_UP:
            for text in texts:
                yield replace(_decline(*_texts(text)), staff=sentences(RETURN_CASH, text.staff), choices=())


def _of_other_declines(panels):
    """Show each decline message that no panel has rendered yet, so that a new one is never left out."""
    seen = _Recorder()
    for panel in panels:
        render(sentences(panel.staff, panel.attendee), seen)
    for path in (*_DECLINING, "reader/wristbands/decline_text.py"):
        for _line, message_id, *_rest in extract_from_file("python", TREE / path, {"_": None}):
            if message_id not in seen:
                names = re.findall(r"\{(\w+)\}", message_id)
                values = {name: DEVICE if name == "device" else AMOUNT for name in names}
                yield _decline(capitalise(_(message_id).format(**values)), decline_text.GO_TO_TILL)


def _texts(text):
    return text.staff, text.attendee


def _decline(staff, attendee):
    return Panel(Light.RED, _(Headline.DECLINED), AMOUNT, attendee, sentences(staff, NOT_CHARGED), _UNPAID)
