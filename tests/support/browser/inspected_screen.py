"""A register screen that counts touches and checks its layout at every step."""

import json
from pathlib import Path

from tests.support.browser.layout import layout_check
from tests.support.browser.touch_screen import TOUCH_GUARD_MS, Fingers

_INSPECT = Path(__file__).with_suffix(".js").read_text(encoding="utf-8").strip()
NAME_LENGTH_MAX = 90


def money(minor):
    return f"{minor // 100}.{minor % 100:02}"


class Gallery:
    """Collects layout problems by screen, and saves one screenshot of each screen if it has a directory."""

    def __init__(self, directory):
        self._directory, self.problems = directory, {}
        if directory:
            directory.mkdir(parents=True, exist_ok=True)

    def add(self, tab, name, problems):
        is_new = name not in self.problems
        known = self.problems.setdefault(name, set())
        if self._directory and (is_new or not known.issuperset(problems)):
            tab.picture(self._directory / f"{list(self.problems).index(name):02}-{name[:NAME_LENGTH_MAX]}.png")
        known.update(problems)


class InspectedScreen(Fingers):
    """`total` is the amount that staff must be able to read now, in minor units, or None."""

    def __init__(self, page, gallery):
        super().__init__(page)
        self._gallery, self.touches, self.total = gallery, 0, None

    def inspect(self):
        total = "" if self.total is None else money(abs(self.total))
        screen = self.page.run(f"{_INSPECT}({json.dumps(total)}, () => {layout_check()})")
        self._gallery.add(self.page, screen["name"], screen["problems"])

    def touch(self, *buttons):
        for label in buttons:
            self._find(label)
            self.inspect()
            super().touch(label)
            self.touches += 1

    def choose(self, words):
        super().choose(words)
        self.touches += 1

    def _wait_out_guard(self):
        self.page.run(f"void (window.guard = new Promise((done) => setTimeout(done, {TOUCH_GUARD_MS})))")
        self.inspect()  # While the guard interval passes.
        self.page.run("guard")

    def type(self, digits):
        super().type(digits)
        self.touches += len(digits)

    def sees(self, light, word):
        super().sees(light, word)
        self.inspect()
