"""Matching of the bar names in an operator's list to the names of the venue's registers.

A cell may name several bars. Commas and semicolons always separate them, except inside a register's name. The other
separators also occur in names, such as "Food + Drinks", so they count only next to the name of a known register.
"""

import difflib
import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final

from mesh.core.device_name import folded_name

_SEPARATOR: Final = re.compile(r"([,;/+&|]|(?<= )(?:and|und|et)(?= ))", re.IGNORECASE)
_STRICT_SEPARATORS: Final = frozenset(",;")
_ALL_BARS: Final = frozenset({"*", "all", "all bars", "everywhere", "alle", "überall", "tous", "toutes", "partout"})


class BarNames:
    """The names of the registers that a list may refer to."""

    def __init__(self, names: Iterable[str]) -> None:
        self._names = {_key(name): name for name in names}
        self._parts_max = max((len(_SEPARATOR.split(key)) for key in self._names), default=1)

    def __contains__(self, name: str) -> bool:
        return _key(name) in self._names

    def __iter__(self) -> Iterator[str]:
        return iter(self._names.values())

    def parse(self, cell: str) -> tuple[str, ...]:
        """Return the bars in a cell, or () for all bars. Known bars get their enrolled spelling.

        Released registers compare names exactly, so they depend on that spelling.

        >>> BarNames(["Bar A", "Food + Drinks"]).parse("bar a / food + drinks; Beach & Pool")
        ('Bar A', 'Food + Drinks', 'Beach & Pool')
        """
        if cell not in self and _key(cell) in _ALL_BARS:
            return ()
        names: list[str] = []
        for group in self._groups(cell):
            is_list = len(group) > 1 and any(part in self for part in group[::2])
            candidates = group[::2] if is_list else ["".join(group)]
            names += (self._names.get(_key(name), name.strip()) for name in candidates)
        return tuple(dict.fromkeys(filter(None, names)))

    def _groups(self, cell: str) -> Iterator[list[str]]:
        """Split at commas and semicolons. Names and other separators alternate in each group; known names are whole."""
        parts = _SEPARATOR.split(cell)
        group: list[str] = []
        start = 0
        while start < len(parts):
            longest_first = range(min(start + self._parts_max, len(parts)), start + 1, -2)
            end = next((end for end in longest_first if "".join(parts[start:end]) in self), start + 1)
            group.append("".join(parts[start:end]))
            if end == len(parts) or parts[end] in _STRICT_SEPARATORS:
                yield group
                group = []
            else:
                group.append(parts[end])
            start = end + 1

    def describe_unknown(self, name: str) -> str:
        """Report that no register has this name, with the closest match.

        >>> BarNames(["Beach"]).describe_unknown("baech")
        "no register is called 'baech' (did you mean 'Beach'?)"
        """
        closest = difflib.get_close_matches(_key(name), self._names, n=1)
        hint = f" (did you mean {self._names[closest[0]]!r}?)" if closest else ""
        return f"no register is called {name!r}{hint}"


@lru_cache(maxsize=4096)
def _key(name: str) -> str:
    """Ignore letter case, and the spaces around commas, which the list's reader drops."""
    return ",".join(map(str.strip, folded_name(name).split(",")))
