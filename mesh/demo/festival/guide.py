"""The guide. Each step looks at what the programs have reported, and returns its next hint, or None if it is done."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from mesh.demo.event import SOUTH
from mesh.demo.festival.counters import Wristband
from mesh.demo.festival.festival import Festival
from mesh.demo.festival.site import (
    BARS,
    BEACH_BAR,
    COURIER,
    GATEWAY,
    MAIN_BAR,
    NETWORKS,
    REGISTERS,
    TILL,
    UPLINK,
    ZONES,
)
from mesh.demo.festival.tray import COLOURS, Clone

_ENOUGH_MINOR: Final = 1000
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
    if "held" in festival.tray.outcomes:
        return None
    for clone in reversed(festival.tray.clones):
        if bars := festival.informed_bars(clone.copy):
            return _buy(festival, bars[-1], clone.copy)
    return _get_caught(festival)


def _settlement(festival: Festival) -> Hint | None:
    resend = festival.last_resend
    if resend is not None and resend.was_complete and resend.is_unchanged and resend.after["sales_minor"]:
        return None
    for network in NETWORKS:
        if network in festival.network.cut:
            what = "the uplink" if network == UPLINK else f"the {network} zone's network"
            return Hint(f"Restore {what}.", f"network {network}")
    resend_hint = Hint("Resend everything, as a gateway might after a crash.", "resend")
    return _power(festival, *REGISTERS) or _sale(festival) or resend_hint


def _get_caught(festival: Festival) -> Hint:
    """Lead from wherever the visitor is to a double spend that both bars learn of by courier."""
    if hint := _outage(festival):
        return hint
    for clone in reversed(festival.tray.clones):
        if _is_spent_twice(clone):
            if len(informed := festival.informed_bars(clone.copy)) < len(BARS):
                return _power(festival, *BARS) or _carry(festival, clone.copy.card, informed)
        elif _is_usable(festival, clone.original) and _is_usable(festival, clone.copy):
            paid = [one for one in (clone.original, clone.copy) if clone.has_paid(one)]
            bar = BEACH_BAR if paid and paid[0].approved_at != BEACH_BAR else MAIN_BAR
            return _buy(festival, bar, clone.copy if clone.has_paid(clone.original) else clone.original)
    if (wristband := _funded(festival)) is None:
        return _fund(festival)
    return Hint(f"Clone {_describe(wristband)}, as a thief would.", "clone", wristband.name)


def _carry(festival: Festival, card: bytes, informed: list[str]) -> Hint:
    here, observed = festival.network.courier_at, festival.observed
    there = BEACH_BAR if here == MAIN_BAR else MAIN_BAR
    caught = f"Caught at {informed[0]}! " if informed else ""
    taps = [one for one in observed.payments if one.card == card and one.register == here][-1:]
    if not all(festival.has(COURIER, tap) or observed.has(there, tap) for tap in taps):
        return Hint(f"{caught}Wait while the phone syncs with {here}.", "")
    return Hint(f"{caught}Walk the courier's phone to {there}.", f"walk {there}")


def _fund(festival: Festival) -> Hint:
    wristband = next((one for one in festival.tray.wristbands.values() if _is_usable(festival, one)), None)
    if wristband is None:
        return Hint("Take a new wristband.", "add")
    return _pay(festival, TILL, "At the Till, enter 50 and press Top up.", wristband)


def _buy(festival: Festival, bar: str, wristband: Wristband) -> Hint:
    return _pay(festival, bar, f"At {bar}, choose a drink and press Pay.", wristband)


def _pay(festival: Festival, register: str, order: str, wristband: Wristband) -> Hint:
    counter = festival.counters[register]
    is_ordered = counter.presented is wristband or (counter.asks_for_tap and not counter.turn.locked())
    control = f"{'tap' if is_ordered else 'screen'} {register}"
    return _power(festival, register) or Hint(f"{order} Then tap {_describe(wristband)}.", control, wristband.name)


def _describe(wristband: Wristband) -> str:
    return f"the {wristband.name.lower()}" + (" wristband" if wristband.name in COLOURS else "")


def _power(festival: Festival, *registers: str) -> Hint | None:
    dark = next((name for name in registers if not festival.counters[name].has_power), None)
    return None if dark is None else Hint(f"Restore the power of {dark}.", f"power {dark}")


def _funded(festival: Festival) -> Wristband | None:
    usable = (one for one in festival.tray.wristbands.values() if _is_usable(festival, one))
    return next((one for one in usable if (one.balance_minor or 0) >= _ENOUGH_MINOR), None)


def _is_usable(festival: Festival, wristband: Wristband) -> bool:
    return not wristband.is_rejected and not festival.informed_bars(wristband)


def _is_spent_twice(clone: Clone) -> bool:
    return clone.has_paid(clone.original) and clone.has_paid(clone.copy)


STEPS: Final = (
    Step("Top-up", "The balance is written to the wristband, so that no reader needs a server.", _top_up),
    Step("Sale", "The reader decides by itself, signs the sale and gossips it to the others.", _sale),
    Step("Outage", "The connections really close, and the bar keeps selling.", _outage),
    Step("Clone", "Neither bar has the other's log, so the same balance can be spent twice.", _clone),
    Step("Courier", "A staff phone carries the logs. Where both taps meet, they prove the double spend.", _courier),
    Step("Decline", "A bar that has the proof blocks the wristband, even without a network.", _decline),
    Step("Settlement", "The ledger posts each sale once, however often and by whatever route it arrives.", _settlement),
)
