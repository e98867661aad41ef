"""VAT of a receipt, in integers: prices include it, and lines, rates and totals agree to the cent. Pure.

Per rate the net amount is worked out once, from the sum of its lines, and spread over them: each is rounded down, and
the missing cents go to the largest remainders, ties to the earlier line. Lines that give money back are a group of
their own. Days and months are sums of receipts, never worked out again.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from mesh.entries.catalogue import VAT_RATE_SCALE


def net_amount(gross_minor: int, rate: int) -> int:
    """An amount without its VAT, rounded half up.

    >>> net_of(1050, 2000)
    875
    """
    if gross_minor < 0:
        return -net_amount(-gross_minor, rate)
    return (2 * gross_minor * VAT_RATE_SCALE + VAT_RATE_SCALE + rate) // (2 * (VAT_RATE_SCALE + rate))


def net_amounts(lines: Sequence[tuple[int, int | None]]) -> list[int | None]:
    """The net amount of each line, from its gross amount and its rate; None where it has no rate.

    >>> nets([(350, 2000), (350, 2000), (350, 2000), (320, 1000), (435, 1000)])
    [292, 292, 291, 291, 395]
    """
    groups: defaultdict[tuple[int, bool], list[int]] = defaultdict(list)
    for at, (gross, rate) in enumerate(lines):
        if rate is not None:
            groups[rate, gross < 0].append(at)
    found: list[int | None] = [None] * len(lines)
    for (rate, gives_back), places in groups.items():
        grosses = [abs(lines[at][0]) for at in places]
        sign = -1 if gives_back else 1
        for at, net in zip(places, _apportion(net_amount(sum(grosses), rate), grosses), strict=True):
            found[at] = sign * net
    return found


def _apportion(total: int, shares: Sequence[int]) -> list[int]:
    """Split an amount in proportion to these shares."""
    whole = sum(shares) or 1
    parts = [total * share // whole for share in shares]
    largest_first = sorted(range(len(shares)), key=lambda at: (-(total * shares[at] % whole), at))
    for at in largest_first[: total - sum(parts)]:
        parts[at] += 1
    return parts
