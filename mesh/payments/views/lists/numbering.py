"""Stable numbers for products and cashiers, by which sales refer to them long after a list has been replaced."""

from collections.abc import Iterable
from itertools import count


def stable_numbers(names: Iterable[str], published: Iterable[tuple[int, str]]) -> dict[str, int]:
    """Map each case-folded name to the number that it had before, or else to one that was never used.

    `published` has the (number, name) pairs of every known list, newest first. Concurrent lists and earlier releases
    can give one number to several names. It then belongs to the newest.

    >>> stable_numbers(["Carl", "ANNA"], [(2, "Ben"), (1, "Anna")])
    {'carl': 3, 'anna': 1}
    """
    owners, numbers = dict[int, str](), dict[str, int]()
    for number, name in published:
        if owners.setdefault(number, name.casefold()) == name.casefold():
            numbers.setdefault(name.casefold(), number)
    unused = (number for number in count(1) if number not in owners)
    return {name: numbers.get(name) or next(unused) for name in map(str.casefold, names)}
