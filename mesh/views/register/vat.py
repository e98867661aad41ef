"""Integer VAT arithmetic for tax-inclusive prices, such that a receipt's lines and totals agree exactly.

The net amount is computed once per rate and apportioned to the lines by the largest remainder method, with ties going
to the earlier line. Refund lines form separate groups. Reports sum these stored amounts and never recompute them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from mesh.entries.catalogue import VAT_RATE_SCALE


def net_amount(gross_minor: int, rate: int) -> int:
    """Return the amount without VAT, rounded half away from zero. `rate` is in hundredths of a percent.

    >>> net_amount(1050, 2000)
    875
    """
    if gross_minor < 0:
        return -net_amount(-gross_minor, rate)
    return (2 * gross_minor * VAT_RATE_SCALE + VAT_RATE_SCALE + rate) // (2 * (VAT_RATE_SCALE + rate))


def net_amounts(lines: Sequence[tuple[int, int | None]]) -> list[int | None]:
    """Return the net amount of each (gross amount, rate) line, or None for a line without a rate.

    >>> net_amounts([(350, 2000), (350, 2000), (350, 2000), (320, 1000), (435, 1000)])
    [292, 292, 291, 291, 395]
    """
    groups: defaultdict[tuple[int, bool], list[int]] = defaultdict(list)
    for index, (gross, rate) in enumerate(lines):
        if rate is not None:
            groups[rate, gross < 0].append(index)
    nets: list[int | None] = [None] * len(lines)
    for (rate, is_refund), indices in groups.items():
        grosses = [abs(lines[index][0]) for index in indices]
        sign = -1 if is_refund else 1
        for index, net in zip(indices, _apportion(net_amount(sum(grosses), rate), grosses), strict=True):
            nets[index] = sign * net
    return nets


def _apportion(total: int, shares: Sequence[int]) -> list[int]:
    """Split an amount in proportion to these shares."""
    whole = sum(shares) or 1
    parts = [total * share // whole for share in shares]
    largest_first = sorted(range(len(shares)), key=lambda index: (-(total * shares[index] % whole), index))
    for index in largest_first[: total - sum(parts)]:
        parts[index] += 1
    return parts
