"""Recognises the usual kinds of guessable codes in a supplier's list. No test can prove that codes are random."""

import string
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice, pairwise
from typing import Final

from mesh.errors import LocalError

GUESSES_PER_CODE_MIN: Final = 1_000_000
"""At the guest page's limit on attempts, one address needs over two months for this many."""
_ALPHABETS: Final = (string.digits, "0123456789ABCDEF", "01ABCDEFGHJKMNPQRSTUVWXYZ")
_ALPHANUMERIC: Final = 33
_SHARED_CHARS: Final = 7
_SAMPLE_ROWS: Final = 200
_CHANCE: Final = 0.05
"""The share of a list that may show a pattern by chance."""


def require_unguessable(codes: Mapping[bytes, str], total: int) -> None:
    """Raise `LocalError` if one of `total` codes like these, which are given by UID, could soon be guessed."""
    texts, sample = list(codes.values()), list(islice(codes.items(), _SAMPLE_ROWS))
    possibilities = min(*_estimate_possibilities(texts), *_estimate_possibilities([text[::-1] for text in texts]))
    if sum(_is_made_from(uid, code) for uid, code in sample) > _CHANCE * len(sample):
        cause = "the codes are made from the UIDs, which any passing phone can read"
    elif possibilities < GUESSES_PER_CODE_MIN * total or _count_in_series(texts) > _CHANCE * len(texts):
        cause = "the codes are serial numbers, or too short"
    else:
        return
    raise LocalError(
        f"{cause}: anyone could guess them and claim guests' money. Nothing was imported. Ask for random codes of 10 "
        "letters and digits. Until then, tills show each guest a QR code"
    )


def _is_made_from(uid: bytes, code: str) -> bool:
    """Readers often show only some bytes of a UID, in either order, as a decimal number."""
    parts = [part for length in range(4, len(uid) + 1) for part in (uid[:length], uid[-length:])]
    numbers = (str(int.from_bytes(part[::step])) for part in parts for step in (1, -1))
    spellings = " ".join((uid.hex().upper(), uid[::-1].hex().upper(), *numbers))
    return any(code[start : start + _SHARED_CHARS] in spellings for start in range(len(code) - _SHARED_CHARS + 1))


def _estimate_possibilities(codes: Sequence[str]) -> Iterator[int]:
    """Yield upper bounds on the number of codes that look like these.

    Each place multiplies it by the size of its alphabet. An ending that often repeats, such as a ticket category, only
    multiplies it by the number of different endings.
    """
    product = 1
    for place in range(max(map(len, codes))):
        if 4 * (endings := len({code[place:] for code in codes})) <= len(codes):
            yield product * endings
        seen = {code[place] for code in codes if place < len(code)}
        if len(seen) > 1 or len(codes) <= 2:  # Two random codes may agree in a place by chance.
            product *= next((len(alphabet) for alphabet in _ALPHABETS if seen <= set(alphabet)), _ALPHANUMERIC)
    yield product


def _count_in_series(codes: Sequence[str]) -> int:
    """Count the codes that differ from the next only at the end, or by the same step as the one before."""
    near = sum(first[:-2] == second[:-2] for first, second in pairwise(sorted(codes)))
    steps = [second - first for first, second in pairwise(sorted(map(int, filter(str.isdigit, codes))))]
    return near + sum(first == second for first, second in pairwise(steps))
