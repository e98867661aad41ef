"""Staff who touch a register's visible buttons at random, between errands that lead deep into its payments."""

import re
from collections import Counter

from tests.support.browser.monkey.checks import Checks, Step
from tests.support.browser.monkey.errands import PAUSE, RELOAD, RESTART, Event, Tap, Type
from tests.support.browser.monkey.rig import BALANCES, CASHIER_PIN, RECORD_BYTES, SUPERVISOR_PIN, Button

_AREA_WEIGHTS = {"actions": 10, "keys": 6, "foot": 4, "sell": 4, "order": 3, "tabs": 3, "keypad": 3, "tenders": 3}
"""An area is drawn first, so that a keypad does not outweigh a single Cancel. The others count once."""
_NEVER = {"Date and time"}
"""It would set this machine's clock."""
_TYPED = ("0", "1", "2.5", "5", "9", "15", "1.234", "60", "500")
_WAY_BACK_STEPS_MAX = 30


class Staff:
    """Takes steps, and checks the screen after each. `history` has a line for each step."""

    def __init__(self, rig):
        self._rig, self.checks, self.history = rig, Checks(), []
        self.view, self._entries = rig.look(), {}

    def take(self, action):
        """Take an action: a `Button` of the current view, a `Tap`, a `Type` or an `Event`."""
        facts = {}
        match action:
            case Type(digits):
                self.history.append(f"type {digits}")
                self._rig.type(digits)
            case Button():
                self.history.append(f"touch {action.label!r}")
                self._rig.touch(action)
                facts["button"] = action
            case Tap(wristband, tear_after_bytes):
                self.history.append(
                    f"tap {wristband}" + f", pull away after {tear_after_bytes}" * bool(tear_after_bytes)
                )
                self._rig.tap(wristband, tear_after_bytes)
                facts["chip_balance"] = self._rig.chip_balances[wristband]
                self.checks.reached["interrupted tap"] += bool(tear_after_bytes)
            case Event(name):
                self.history.append(name)
                getattr(self._rig, name)()
                facts["is_pause"] = action == PAUSE
                self.checks.reached[name] += 1
        is_touch = isinstance(action, Button | Type)
        before, self.view = self.view, self._rig.look(is_after_touch=is_touch)
        self.history[-1] = f"{self.history[-1]:<36} {self.view}"
        known = self._entries
        if self.view.commands or not is_touch:
            self._entries = self._rig.money_entries()
        added = [entry for entry in self._entries.values() if entry.id not in known]
        self.checks.check(Step(before, self.view, added, **facts))

    def follow(self, instruction):
        """Take an errand's next step. Return False if the screen does not offer it."""
        while self._answer_question():
            pass
        if isinstance(instruction, str):
            instruction = self._find(instruction)
        if instruction is None or (isinstance(instruction, Type) and not self._can_type(instruction.digits)):
            return False
        self.take(instruction)
        return True

    def _find(self, pattern):
        buttons = (button for button in self.view.buttons if button.area != "keypad")
        return next((button for button in buttons if re.fullmatch(pattern, button.label)), None)

    def _can_type(self, digits):
        return {*digits} <= {key.label for key in self.view.within("keypad")} and not self._pin()

    def _pin(self):
        """Return the PIN that the keypad asks for, if any."""
        if self.view.side != "pad":
            return None
        if self.view.title == "Manager's PIN":
            return self._rig.manager_pin
        return (
            CASHIER_PIN if self.view.title == "Enter your PIN" else SUPERVISOR_PIN if "PIN" in self.view.title else None
        )

    def _answer_question(self):
        """Give a PIN or the float, or say which night it is. Return False if the page asks for none of them."""
        if self.view.side == "menu" and self.view.title == "Which night is it?":
            self.take(self.view.within("keys")[0])
            return True
        is_float = self.view.side == "pad" and self.view.title.endswith("before this payment?") and not self.view.typed
        if not (answer := "100" if is_float else self._pin()):
            return False
        self.take(Type(answer))
        self.take(self.view.within("foot")[-1])
        return True

    def act_at_random(self, rng):
        kinds = {
            "touch": 30,
            "tap": 5,
            "tear": 2,
            RESTART: 1.5,
            PAUSE: 1,
            RELOAD: 0.5,
            "type": 20 * (self.view.side == "pad"),
        }
        match rng.choices([*kinds], [*kinds.values()])[0]:
            case "touch":
                self.take(self._random_button(rng))
            case "type":
                if self.follow(Type(rng.choice(_TYPED))):
                    self.follow("OK|Pay")
            case "tap":
                self.take(Tap(rng.choice([*BALANCES])))
            case "tear":
                self.take(Tap(rng.choice([*BALANCES]), rng.choice((20, RECORD_BYTES))))
            case event:
                self.take(event)

    def _random_button(self, rng):
        buttons = [button for button in self.view.buttons if button.label not in _NEVER]
        if self._pin():  # After a wrong PIN, real time would decide what happens.
            buttons = [button for button in buttons if button.area != "keypad"]
        areas = sorted({button.area for button in buttons})
        (area,) = rng.choices(areas, [_AREA_WEIGHTS.get(area, 1) for area in areas])
        return rng.choice([button for button in buttons if button.area == area])

    def return_to_selling(self):
        """Get back to selling by visible buttons alone: the guest has left, and staff do not wait."""
        tried = Counter()
        for _ in range(_WAY_BACK_STEPS_MAX):
            if self._answer_question():
                continue
            view = self.view
            is_desk_open = view.side not in {"keys", "type"} and not view.receipt
            if view.takes_orders and not (is_desk_open or view.receipt or view.state["open_order"]):
                return
            ways = view.within("foot")[:1] if is_desk_open else [*view.within("actions")[::-1], *view.within("tenders")]
            assert ways, "no button leads back to selling"
            attempts = [tried[view.word, button.label] for button in ways]
            way = ways[attempts.index(min(attempts))]
            tried[view.word, way.label] += 1
            self.take(way)
        raise AssertionError("the buttons do not lead back to selling")
