"""The guide. Each step looks at what the programs have reported, and returns its next hint, or None if it is done."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, NamedTuple

from mesh.demo.event import SOUTH
from mesh.demo.festival.counters import Wristband
from mesh.demo.festival.festival import Festival
from mesh.demo.festival.programs import Power
from mesh.demo.festival.site import BARS, COURIER, GATEWAY, LEDGER, MAIN_BAR, NETWORKS, REGISTERS, TILL, UPLINK, ZONES
from mesh.demo.festival.tray import COLOURS, Clone

_ENOUGH_EUROS: Final = 10
"""Enough for any one product."""


class Hint(NamedTuple):
    """What to do next, with the control and the wristband that the page highlights."""

    text: str
    control: str
    wristband: str = ""


class Step(NamedTuple):
    title: str
    lesson: str
    hint: Callable[[Festival], Hint | None]


def _top_up(festival: Festival) -> Hint | None:
    return None if "top-up" in festival.tray.outcomes else _fund(festival)


def _sale(festival: Festival) -> Hint | None:
    if "sale" in festival.tray.outcomes:
        return None
    return _buy(festival, MAIN_BAR, wristband) if (wristband := _funded(festival)) else _fund(festival)


def _outage(festival: Festival) -> Hint | None:
    if any(ZONES[bar] in festival.network.cut and not festival.observed.is_linked(GATEWAY, bar) for bar in BARS):
        return None
    return Hint("Cut the south zone's network.", f"network {SOUTH}")


def _clone(festival: Festival) -> Hint | None:
    return None if any(map(_is_spent_twice, festival.tray.clones)) else _get_caught(festival)


def _courier(festival: Festival) -> Hint | None:
    for case in festival.cases.values():
        if case.was_offline.keys() >= set(BARS) and any(case.was_offline[bar] for bar in BARS):
            return None
    return _get_caught(festival)


def _decline(festival: Festival) -> Hint | None:
    if festival.tray.outcomes & {"held", "copy"}:
        return None
    for original, copy, _ in reversed(festival.tray.clones):
        if (bars := festival.informed_bars(copy)) and "replaced" not in {copy.rejection, original.rejection}:
            # The office may have unblocked either one. If that one pays, the other is next.
            return _buy(festival, bars[-1], min(copy, original, key=lambda one: len(one.approvals)))
    return _get_caught(festival)


def _settlement(festival: Festival) -> Hint | None:
    resend = festival.last_resend
    if resend is not None and resend.was_complete and resend.is_unchanged and resend.after["sales_minor"]:
        return None
    for network in NETWORKS:
        if network in festival.network.cut:
            what = "the uplink" if network == UPLINK else f"the {network} zone's network"
            return Hint(f"Restore {what}.", f"network {network}")
    if festival.is_resending:
        return Hint("Wait while the gateway resends.", "")
    unsettled = [name for name in REGISTERS if not festival.observed.has_all(LEDGER, name)]
    resend_hint = Hint("Resend everything, as a gateway might after a crash.", "resend")
    return _obstacle(festival, GATEWAY, *unsettled) or _sale(festival) or resend_hint


def _get_caught(festival: Festival) -> Hint:
    """Lead from wherever the visitor is to a double spend that both bars learn of by courier."""
    if hint := _outage(festival):
        return hint._replace(text=f"This step needs an outage. {hint.text}")
    for clone in reversed(festival.tray.clones):
        if hint := (_carry if _is_spent_twice(clone) else _spend_twice)(festival, clone):
            return hint
    if (wristband := _funded(festival)) is None:
        return _fund(festival)
    text = "That clone cannot fool a bar any more. Clone {}." if festival.tray.clones else "Clone {}, as a thief would."
    return Hint(text.format(_describe(wristband)), "clone", wristband.name)


def _spend_twice(festival: Festival, clone: Clone) -> Hint | None:
    """Return None if no bar would accept the wristband that has not paid yet."""
    wristband = clone.copy if clone.paid_at(clone.original) else clone.original
    visited = {ZONES[register] for register in clone.paid_at(clone.original) + clone.paid_at(clone.copy)}
    bar = next((bar for bar in BARS if ZONES[bar] not in visited), None)
    if bar is None or not (_is_usable(festival, wristband) and _has_enough(festival, wristband)):
        return None
    if festival.network.has_mobile_data:
        return Hint("The phone could warn the other bar in time. Switch off its mobile data.", "mobile data")
    return _buy(festival, bar, wristband)


def _carry(festival: Festival, clone: Clone) -> Hint | None:
    """Fetch the taps that a bar lacks, and deliver them. Return None if both bars know of the double spend."""
    informed = festival.informed_bars(clone.copy)
    if (bar := next((bar for bar in reversed(BARS) if bar not in informed), None)) is None:
        return None
    taps = (one for one in festival.observed.payments if one.card == clone.copy.card)
    place = next((tap.register for tap in taps if not (festival.has(bar, tap) or festival.has(COURIER, tap))), bar)
    caught = f"Caught at {informed[0]}! " if informed else ""
    if place == festival.network.courier_at:
        return _obstacle(festival, place) or Hint(f"{caught}Wait while the phone syncs with {place}.", "")
    return _obstacle(festival, place) or Hint(f"{caught}Walk the courier's phone to {place}.", f"walk {place}")


def _fund(festival: Festival) -> Hint:
    wristband = next(_current_wristbands(festival), None)
    if wristband is None:
        return Hint("Take a new wristband.", "add")
    return _pay(festival, TILL, f"At the Till, press {festival.profile.worth(50)}.", wristband)


def _buy(festival: Festival, bar: str, wristband: Wristband) -> Hint:
    return _pay(festival, bar, f"At {bar}, choose a drink and press Pay.", wristband)


def _pay(festival: Festival, register: str, order: str, wristband: Wristband) -> Hint:
    counter = festival.counters[register]
    is_ordered = counter.presented is wristband or (counter.asks_for_tap and not counter.turn.locked())
    control = f"{'tap' if is_ordered else 'screen'} {register}"
    return _obstacle(festival, register) or Hint(f"{order} Then tap {_describe(wristband)}.", control, wristband.name)


def _describe(wristband: Wristband) -> str:
    return f"the {wristband.name.lower()}" + (" wristband" if wristband.name in COLOURS else "")


def _obstacle(festival: Festival, *devices: str) -> Hint | None:
    """Return a hint if one of these devices is out of service."""
    for name in devices:
        if festival.observed.is_revoked(name):
            return Hint(f"The office has revoked {name}. Start again to finish the guide.", "restart")
        if festival.programs.power.get(name) is Power.STARTING:
            return Hint(f"Wait while {name} starts.", "")
        if festival.programs.power.get(name) is Power.OFF:
            return Hint(f"Restore the power of {name}.", f"power {name}")
    return None


def _funded(festival: Festival) -> Wristband | None:
    return next(filter(partial(_has_enough, festival), _current_wristbands(festival)), None)


def _has_enough(festival: Festival, wristband: Wristband) -> bool:
    return (wristband.balance_minor or 0) >= festival.profile.worth_minor(_ENOUGH_EUROS)


def _current_wristbands(festival: Festival) -> Iterator[Wristband]:
    """Yield the usable wristbands that no clone has overtaken."""
    wristbands = festival.tray.wristbands.values()
    for wristband in wristbands:
        latest = max(len(one.approvals) for one in wristbands if one.serial == wristband.serial)
        if len(wristband.approvals) == latest and _is_usable(festival, wristband):
            yield wristband


def _is_usable(festival: Festival, wristband: Wristband) -> bool:
    return not wristband.rejection and not festival.informed_bars(wristband)


def _is_spent_twice(clone: Clone) -> bool:
    return bool(clone.paid_at(clone.original) and clone.paid_at(clone.copy))


STEPS: Final = (
    Step("Top-up", "The balance is written to the wristband, so that no reader needs a server.", _top_up),
    Step("Sale", "The reader decides by itself, signs the sale and gossips it to the others.", _sale),
    Step("Outage", "The connections really close, and the bar keeps selling.", _outage),
    Step("Clone", "Neither bar has the other's log, so the same balance can be spent twice.", _clone),
    Step("Courier", "A staff phone carries the logs. Where both taps meet, they prove the double spend.", _courier),
    Step("Decline", "A bar that has the proof blocks the wristband, even without a network.", _decline),
    Step("Settlement", "The ledger posts each sale once, however often and by whatever route it arrives.", _settlement),
)
