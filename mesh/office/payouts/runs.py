"""Payout runs, as the signed entries record them."""

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.entry import Position
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.remedies import Refusal, SignRun, option
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout, SignedRelease
from mesh.progress import show_step

SHORT_ID_DIGITS: Final = 8
SAMPLE: Final = "SAMPLE"
FILE_METHODS: Final = {"xml": PayoutMethod.TRANSFER, "csv": PayoutMethod.OTHER_TRANSFER}
"""The payouts in each of a run's bank files, by the file's suffix."""


class PayoutRefused(Refusal):
    """A step of a payout run is impossible or unsafe. The message says why, and what to do."""


@dataclass(frozen=True, slots=True)
class Run:
    id: bytes
    payouts: Sequence[SignedPayout]
    """In all states, by wristband id."""
    releases: Sequence[SignedRelease]
    is_sample: bool = False
    """True if the event's money is emulated."""

    @property
    def name(self) -> str:
        """Also part of the names of its files."""
        return f"{SAMPLE}-{short_id(self.id)}" if self.is_sample else short_id(self.id)

    @property
    def signed_ms(self) -> int:
        return min(payout.time_ms for payout in self.payouts)

    @property
    def needs_confirmation(self) -> bool:
        """True if part of the run's release is signed only by managers who have since been revoked."""
        return not {one.body for one in self.releases} <= {one.body for one in self.releases if one.is_trusted}

    def in_state(self, *states: PayoutState) -> list[SignedPayout]:
        return [payout for payout in self.payouts if payout.state in states]

    def in_file(self, suffix: str) -> list[SignedPayout]:
        return [one for one in self.payouts if one.was_released and one.body.method is FILE_METHODS[suffix]]

    def is_file_cancelled(self, suffix: str) -> bool:
        """Return True if this file must never be submitted."""
        return any(payout.state is PayoutState.CANCELLED for payout in self.in_file(suffix))

    @property
    def has_valid_file(self) -> bool:
        return any(self.in_file(suffix) and not self.is_file_cancelled(suffix) for suffix in FILE_METHODS)

    @property
    def is_cancelled(self) -> bool:
        """True if cancellations have left nothing to export."""
        cancelled = self.in_state(PayoutState.CANCELLED)
        if not self.releases:
            return len(cancelled) == len(self.payouts)
        return not self.has_valid_file and any(payout.was_released for payout in cancelled)


def short_id(identifier: bytes) -> str:
    return identifier.hex()[:SHORT_ID_DIGITS]


def total_minor(payouts: Iterable[SignedPayout]) -> int:
    return sum(payout.body.amount_minor for payout in payouts)


@show_step("Reading payouts")
def find_runs(views: DeviceViews) -> list[Run]:
    """Return all managers' runs, oldest first."""
    by_run = defaultdict[bytes, list[SignedPayout]](list)
    for payout in views.cards.payouts.all():
        by_run[payout.body.run].append(payout)
    config = views.venue.document()
    is_sample = config is not None and bool(config.is_sample)
    runs = [Run(run_id, group, views.cards.payouts.releases(run_id), is_sample) for run_id, group in by_run.items()]
    return sorted(runs, key=lambda run: (run.signed_ms, run.id))


def select_run(runs: Sequence[Run], name: str | None) -> Run:
    """Find a run by its id or the start of it. Without a name, take the only pending run, or else the only run."""
    if name is not None:
        hint = option("'tapmesh payouts list' shows the runs", "see the table of runs")
        return select_by_id({run.id: run for run in runs}, name, "payout run", hint)
    match [run for run in runs if run.in_state(PayoutState.PENDING)] or runs:
        case []:
            raise PayoutRefused("no payout run is known here. Sign one", SignRun().phrase(" with '{}'", " first"))
        case [run]:
            return run
        case several:
            every = option(". To export all signed runs, add --all")
            raise PayoutRefused(f"name one of these payout runs: {', '.join(run.name for run in several)}", every)


def select_by_id[Item](items: Mapping[bytes, Item], text: str, noun: str, hint: str) -> Item:
    """Return the only item whose id starts with `text`, ignoring case and separators, or raise `PayoutRefused`."""
    digits = re.sub(r"[-\s']", "", text).upper().removeprefix(SAMPLE).lower()
    if not re.fullmatch(f"[0-9a-f]{{{SHORT_ID_DIGITS},}}", digits):
        raise PayoutRefused(f"{text!r} is not the id of a {noun}, or its first {SHORT_ID_DIGITS} digits; ", hint)
    if len(digits) % 2 == 0 and (exact := bytes.fromhex(digits)) in items:
        return items[exact]
    match sorted(identifier for identifier in items if identifier.hex().startswith(digits)):
        case []:
            raise PayoutRefused(f"no {noun} has the id {text}; ", hint)
        case [identifier]:
            return items[identifier]
        case several:
            raise PayoutRefused(f"{text} is ambiguous. Give the full id: {', '.join(one.hex() for one in several)}")


def released_payouts_beyond(views: DeviceViews, serial: int, cutoff: Mapping[bytes, Position]) -> list[SignedPayout]:
    """Return the released payouts that would no longer debit their accounts if a device were revoked at `cutoff`.

    They would be in doubt, or be ignored altogether if the cutoff also excludes the rules version that enables them.
    """
    payouts = views.cards.payouts
    released = [payout for payout in payouts.all() if payout.state is PayoutState.RELEASED]
    if not released:
        return []
    with views.trust.assuming(serial, cutoff):
        kept = {payout.id for payout in payouts.all() if payout.debit_minor}
    return [payout for payout in released if payout.id not in kept]
