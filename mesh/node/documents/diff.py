"""Finds the splices that turn one text into another, which the binding cannot do. No I/O."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from difflib import Match, SequenceMatcher
from itertools import takewhile
from operator import eq
from typing import Final

_LINE_END: Final = r"(?<=\n)"
_UNSPACED: Final = r"\u0e00-\u109f\u1780-\u17ff\u3040-\u9fff"
"""Thai, Lao, Tibetan, Burmese, Khmer, Japanese and Chinese put no spaces between words."""
_WORD_END: Final = rf"(?<=[\W{_UNSPACED}])"
_STEPS_PER_CHARACTER: Final = 50


class _BoundedMatcher(SequenceMatcher[str]):
    """Gives up after linear time. Difflib's worst case is cubic."""

    def __init__(self, old: list[str], new: list[str]) -> None:
        super().__init__(None, old, new, autojunk=False)
        occurrences = Counter(new)
        self._costs = [1 + occurrences[token] for token in old]
        self.steps_left = _STEPS_PER_CHARACTER * sum(map(len, old + new))

    def find_longest_match(self, alo: int = 0, ahi: int | None = None, blo: int = 0, bhi: int | None = None) -> Match:
        self.steps_left -= sum(self._costs[alo:ahi])
        return Match(alo, blo, 0) if self.steps_left < 0 else super().find_longest_match(alo, ahi, blo, bhi)


def diff(old: str, new: str) -> Iterator[tuple[slice, str]]:
    """Compare by lines, and then by words. Each splice applies to the result of those before it."""
    position = 0
    for lines in _align(old, new, _LINE_END):
        for before, after in _align(*lines, _WORD_END):
            if before != after:
                start, old_end, new_end = _trim(before, after)
                yield slice(position + start, position + old_end), after[start:new_end]
            position += len(after)


def _align(old_text: str, new_text: str, boundary: str) -> Iterator[tuple[str, str]]:
    """Split both texts into corresponding parts."""
    old = re.split(boundary, old_text)
    new = re.split(boundary, new_text)
    start, old_end, new_end = _trim(old, new)
    prefix = "".join(old[:start])
    suffix = "".join(old[old_end:])
    old = old[start:old_end]
    new = new[start:new_end]
    yield prefix, prefix
    matcher = _BoundedMatcher(old, new)
    for _, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        before = old[old_start:old_end]
        after = new[new_start:new_end]
        if matcher.steps_left < 0 and len(before) == len(after):  # Positions are the best remaining guess.
            yield from zip(before, after, strict=True)
        else:
            yield "".join(before), "".join(after)
    yield suffix, suffix


def _trim(old: Sequence[str], new: Sequence[str]) -> tuple[int, int, int]:
    """Return where the common prefix ends, and where the common suffix starts in each."""
    start = _count_equal(old, new)
    kept = _count_equal(reversed(old[start:]), reversed(new[start:]))
    return start, len(old) - kept, len(new) - kept


def _count_equal(first: Iterable[str], second: Iterable[str]) -> int:
    return sum(takewhile(bool, map(eq, first, second, strict=False)))
