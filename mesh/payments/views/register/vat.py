"""Integer VAT arithmetic for tax-inclusive prices, such that a receipt's lines and totals agree exactly.

The net amount is computed once per rate and apportioned to the lines by the largest remainder method, with ties going
to the earlier line. Negative lines form separate groups. A partial refund leaves, at each rate, the net amount of a
sale of the rest. Reports sum these stored amounts and never recompute them.
"""

from collections import defaultdict
from collections.abc import Sequence

from mesh.payments.entries.catalogue import VAT_RATE_SCALE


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
        for index, net in zip(indices, apportion(net_amount(sum(grosses), rate), grosses), strict=True):
            nets[index] = sign * net
    return nets


def refund_net_amounts(
    lines: Sequence[tuple[int, int]], rate: int, *, open_gross_minor: int, open_net_minor: int
) -> list[int]:
    """Return the net amounts of refunded lines, such that the rest has the net amount of a sale of its own.

    Args:
        lines: The gross amount and the estimated net amount of each refunded line of one group, signed as in the sale.
            The first lines take the rounding difference, but a net amount stays between zero and the gross amount.
        rate: The group's VAT rate.
        open_gross_minor: The group's gross amount less that of its earlier refunds.
        open_net_minor: The same for its stored net amount, so that any earlier rounding is corrected.

    >>> refund_net_amounts([(1000, 834)], 2000, open_gross_minor=1500, open_net_minor=1250)
    [833]
    """
    kept_net = net_amount(open_gross_minor - sum(gross for gross, _ in lines), rate)
    nets = [_clamp(estimate, gross) for gross, estimate in lines]
    for index, (gross, _) in enumerate(lines):
        nets[index] = _clamp(nets[index] + open_net_minor - kept_net - sum(nets), gross)
    return nets


def _clamp(net_minor: int, gross_minor: int) -> int:
    return max(min(0, gross_minor), min(net_minor, max(0, gross_minor)))


def apportion(total: int, shares: Sequence[int]) -> list[int]:
    """Split an amount in proportion to these shares."""
    whole = sum(shares) or 1
    parts = [total * share // whole for share in shares]
    largest_first = sorted(range(len(shares)), key=lambda index: (-(total * shares[index] % whole), index))
    for index in largest_first[: total - sum(parts)]:
        parts[index] += 1
    return parts
