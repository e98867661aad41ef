"""The perpetual totals that a register carries over from the registers that had its name before.

A register signs running totals of its own receipts only, so that anybody can check them against its logs. Reports add
those of its predecessors, as far as their logs are stored, and therefore catch up when more arrive. As in the fiscal
journal, every signed sale counts, also one after a revocation.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import Genesis
from mesh.core.device_name import same_device_name
from mesh.core.entry import Entry
from mesh.core.kinds import SELLING, Kind
from mesh.payments.entries.definition import InvalidEntry
from mesh.payments.entries.sale import SALE
from mesh.payments.entries.till import TILL
from mesh.payments.views.sales.log_order import RegisterLog


class PerpetualTotals(Struct, frozen=True):
    """The sum of receipts, and the sum of their absolute amounts."""

    total_minor: int = 0
    absolute_minor: int = 0

    def __add__(self, other: PerpetualTotals) -> PerpetualTotals:
        return PerpetualTotals(self.total_minor + other.total_minor, self.absolute_minor + other.absolute_minor)


def find_predecessor(register: DeviceCertificate, devices: Iterable[DeviceCertificate]) -> DeviceCertificate | None:
    """Return the last register that had this one's name before it."""
    earlier = (one for one in devices if one.roles & SELLING and one.receipt_series < register.receipt_series)
    namesakes = (one for one in earlier if same_device_name(one.name, register.name))
    return max(namesakes, key=lambda one: one.receipt_series, default=None)


def predecessor_logs[Log: RegisterLog](register: DeviceCertificate, logs: Iterable[Log]) -> list[list[Log]]:
    """Return the logs of each earlier register with this name.

    The receipt series decides which is earlier. Older offices issued no series, so their registers are ordered by the
    time of their first log.
    """
    namesakes: defaultdict[int, list[Log]] = defaultdict(list)
    for log in logs:
        author = log.genesis.certificate
        if author.roles & SELLING and same_device_name(author.name, register.name):
            namesakes[author.serial].append(log)
    own_rank = _rank(register, namesakes.pop(register.serial, []))
    return [other for other in namesakes.values() if _rank(other[0].genesis.certificate, other) < own_rank]


def _rank(register: DeviceCertificate, logs: Sequence[RegisterLog]) -> tuple[int, float]:
    return register.receipt_series, min((log.genesis.time_ms for log in logs), default=math.inf)


def latest_totals(entries: Iterable[Entry], geneses: Mapping[bytes, Genesis], root: VenueRoot) -> PerpetualTotals:
    """Return a register's last signed totals plus its later receipts, from its money entries given newest first."""
    later: dict[bytes, int] = {}  # By nonce, because a restored register may sign a sale again.
    signed = PerpetualTotals()
    for entry in entries:
        with suppress(InvalidEntry):
            if entry.kind == Kind.SALE:
                sale = SALE.read_valid(entry.body, geneses[entry.log_id], root)
                later[sale.nonce] = sum(line.gross_minor for line in sale.order.lines)
            elif entry.kind == Kind.TILL:
                closing = TILL.read_valid(entry.body, geneses[entry.log_id], root).closing
                if closing is not None:
                    signed = PerpetualTotals(closing.total_minor, closing.absolute_minor)
                    break
    return signed + PerpetualTotals(sum(later.values()), sum(map(abs, later.values())))


def carried_totals(register: DeviceCertificate, predecessors: Sequence[PerpetualTotals]) -> PerpetualTotals | None:
    """Sum the totals of a register's predecessors. Return None if it is the first with its name."""
    return sum(predecessors, PerpetualTotals()) if predecessors or register.receipt_series > 1 else None
