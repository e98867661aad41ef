"""Part of the money-conserved invariant: each wristband has what its guest paid in and has not spent."""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from mesh.core.kinds import Operation
from mesh.payments.entries.completed_top_up import BY_TILL
from mesh.payments.entries.transaction import BLANK
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.testing.invariants.audit import DEBITS
from mesh.testing.venue_sim.ground_truth import ObservedPayment
from mesh.testing.venue_sim.world import World


def check_balances(world: World, view: WristbandsView, band_ids: Iterable[bytes]) -> Iterator[str]:
    """Compare these wristbands' balances, in a device's view and in the ledger, with the ground truth."""
    oracle = BalanceOracle(world, view)
    ledger = world.settlement.ledger
    posted = None
    # The service may store other branches of an overflowing log, with taps that this view lacks.
    if ledger is not None and world.all_gateways and not world.overflowing_logs():
        posted = ledger.reports.wristband_balances()
    for band_id in band_ids:
        expected = oracle.balance_minor(band_id)
        if expected is None:
            continue
        shown = view.account(band_id).balance_minor
        if shown != expected:
            yield f"wristband {band_id.hex()} should have {expected}, but the devices count {shown}"
        if posted is not None and (owed := posted.get(band_id, 0)) != expected:
            yield f"wristband {band_id.hex()} should have {expected}, but the ledger owes it {owed}"


def completed_top_ups_minor(world: World, view: WristbandsView, band_id: bytes) -> int:
    """Sum the money that staff kept for those torn top-ups of a wristband which a till has completed.

    The view only says which were completed. One that nobody paid for, or whose tap counts too, adds nothing.
    """
    account = view.account(band_id)
    completed = {signed.body.subject for signed in account.adjustments if signed.body.number == BY_TILL}
    completed -= {tap.tap_id for tap in account.counted}
    kept = (world.truth.kept_top_ups.get(tap_id) for tap_id in completed)
    return sum(top_up.amount_minor for top_up in kept if top_up is not None and top_up.card == band_id)


class BalanceOracle:
    """Balances by the payments that honest screens approved or staff kept. The view only says which survived."""

    def __init__(self, world: World, view: WristbandsView) -> None:
        self._world = world
        self._view = view
        self._observed: defaultdict[bytes, dict[bytes, ObservedPayment]] = defaultdict(dict)
        """Payments by wristband id and tap id. A reissue is listed under both of its wristbands."""
        for tap_id, paid in world.truth.paid.items():
            if world.devices[paid.device].is_honest:
                self._observed[paid.card][tap_id] = paid
                if paid.replaces:
                    self._observed[paid.replaces][tap_id] = paid

    def balance_minor(self, band_id: bytes) -> int | None:
        """Return the balance that a wristband must have, or None if the ground truth does not determine it."""
        shares = self._kept_and_carried(band_id)
        return None if shares is None else shares[0]

    def _kept_and_carried(self, band_id: bytes) -> tuple[int, int] | None:
        """Split a wristband's money into what stays on it and what follows the guest to its replacement."""
        total_minor = completed_top_ups_minor(self._world, self._view, band_id)
        is_replaced = False
        for tap in self._view.account(band_id).counted:
            paid = self._observed[band_id].get(tap.tap_id)
            if paid is None:
                return None
            if paid.operation in DEBITS:
                total_minor -= paid.amount_minor
            elif paid.operation is not Operation.REISSUE:
                total_minor += paid.amount_minor
            elif paid.card != band_id:
                total_minor -= paid.amount_minor
                is_replaced = True
            elif paid.replaces != band_id:  # Otherwise it is a balance sync, which moves no money.
                previous = self._kept_and_carried(paid.replaces)
                if previous is None:
                    return None
                _, carried_minor = previous
                total_minor += paid.amount_minor + carried_minor
        # An overdraft stays behind, because a finder may have caused it.
        if not is_replaced or total_minor <= 0:
            return total_minor, 0
        if self._has_gap(band_id):
            return None
        return 0, total_minor

    def _has_gap(self, band_id: bytes) -> bool:
        """Return True if a tap read a record that no valid tap wrote, so that missing taps may have spent the money."""
        taps = self._view.account(band_id).counted
        written = {BLANK, *(tap.written for tap in taps)}
        return any(tap.consumed not in written for tap in taps)
