"""The named choices of a simulated history. A seed draws them, and a script spells them out."""

from contextlib import contextmanager

SCRIPTED = -1
"""In place of a seed, selects the history that has every required situation by design."""


class RandomChoices:
    def __init__(self, rng):
        self._rng = rng

    def happens(self, name, probability):
        return self._rng.random() < probability

    def pick(self, name, options, weights=None):
        return self._rng.choices(options, weights)[0] if weights else self._rng.choice(options)

    def number(self, name, lowest, highest):
        return self._rng.randint(lowest, highest)

    def draw(self, name, generate, default):
        return generate(self._rng)


class ScriptedChoices:
    """Without an answer, nothing happens, the first option is picked, and a number is the lowest."""

    def __init__(self):
        self._answers = {}

    @contextmanager
    def answering(self, answers):
        """Use each answer once, or the items of a list in turn. Fail if the block leaves one unused."""
        self._answers = {name: [*answer] if isinstance(answer, list) else [answer] for name, answer in answers.items()}
        yield
        unused = {name: left for name, left in self._answers.items() if left}
        assert not unused, f"the step with {answers} never asked for {unused}"

    def happens(self, name, probability):
        return self._answer(name, False)

    def pick(self, name, options, weights=None):
        return self._answer(name, options[0])

    def number(self, name, lowest, highest):
        return self._answer(name, lowest)

    def draw(self, name, generate, default):
        return self._answer(name, default)

    def _answer(self, name, default):
        left = self._answers.get(name)
        return left.pop(0) if left else default


def step(action, **answers):
    return action, answers
