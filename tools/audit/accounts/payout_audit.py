"""Bank payouts and donations, as docs/spec/money.md defines them. Part of the independent audit (`run.py`)."""

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

BANK_PAYOUT, RELEASE, REVERSAL, CORRECTION = 46, 47, 48, 70
DONATION = 1
CANCELLED, RETURNED, WITHDRAWN = range(3)
BODIES = {
    BANK_PAYOUT: (16, 16, 8, range(1, 2**31), range(3), 32, [16]),
    RELEASE: (16, range(2**53 + 1), slice(0, 2048), 32, range(2**32), [(8, 16)]),
    REVERSAL: (8, 16, range(3)),
    CORRECTION: (8, 16, range(1, 2**32), {type(None), range(RETURNED, WITHDRAWN + 1)}),
}


class Signed(NamedTuple):
    """A manager's entry whose body matches `BODIES`."""

    kind: int
    id: bytes
    body: list[Any]
    is_trusted: bool


class Payout(NamedTuple):
    id: bytes
    run: bytes
    wristband: bytes
    amount: int
    account: str
    state: str

    @property
    def debit(self) -> int:
        return self.amount if self.state in ("pending", "released") else 0


def find_payouts(entries: Iterable[Signed], rules: int) -> Iterator[Payout]:
    corrections: dict[tuple[bytes, bytes], list[tuple[int, int]]] = {}
    payouts, listed, vouched, reversals = [], set[Any](), set[Any](), set[Any]()
    for entry in entries:
        if entry.kind == BANK_PAYOUT and len(entry.body[6]) <= 64:
            payouts.append(entry)
        elif entry.kind == RELEASE and len(entry.body[5]) <= min(1024, entry.body[4]):
            listed.update(map(tuple, entry.body[5]))
            vouched.update(map(tuple, entry.body[5] if entry.is_trusted else ()))
        elif entry.kind == REVERSAL and entry.is_trusted:
            reversals.add(tuple(entry.body))
        elif entry.kind == CORRECTION and entry.is_trusted and rules >= 6:
            wristband, payout, number, reason = entry.body
            corrections.setdefault((wristband, payout), []).append((-number, reason or 0))
    for name in corrections.keys() & listed:
        reversals -= {(*name, reason) for reason in (CANCELLED, RETURNED, WITHDRAWN)}
        if reason := min(corrections[name])[1]:
            reversals.add((*name, reason))
    for entry in payouts:
        run, _, wristband, amount, method, *_ = entry.body
        name = wristband, entry.id[:16]
        is_cancelled = (*name, CANCELLED) in reversals
        is_standing = entry.is_trusted and not is_cancelled
        conditions = {
            "returned": (*name, RETURNED) in reversals,
            "cancelled": (*name, WITHDRAWN) in reversals or (is_cancelled and name not in listed),
            "released": name in vouched or (name in listed and is_standing),
            "pending": is_standing,
            "in_doubt": True,
        }
        state = next(state for state, holds in conditions.items() if holds)
        yield Payout(name[1], run, wristband, amount, "donations" if method == DONATION else "bank_payouts", state)
