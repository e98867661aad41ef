"""The invariants checked at the end of every venue simulation. docs/design/checks.md has their reasons and limits.

Each checker compares the logs, views and ledger with the independently recorded
:class:`mesh.testing.venue_sim.ground_truth.GroundTruth`, and yields one message per violation.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Final

from gateway.settlement.accounting.ledger import Account
from mesh.core.chain import parse_genesis
from mesh.core.kinds import Operation
from mesh.core.log_flags import is_standings_log
from mesh.limits import BRANCHES_PER_LOG_MAX, LOGS_MAX, OPEN_INTENTS_MAX, OUTBOX_BYTES_MAX, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.views.wristbands.account import find_conflicts
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.testing.invariants.audit import audit, is_signed_by_author
from mesh.testing.invariants.balances import check_balances, completed_top_ups_minor
from mesh.testing.invariants.registers import check_registers
from mesh.testing.invariants.settlement import check_settlement
from mesh.testing.invariants.standings import check_standings
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.world import World, digest_without
from mesh.testing.venue_sim.wristband import wristband_id_of
from reader.card import BlankWristband, ValidWristband, read_card
from reader.orders.saved_order import split_intent_rows

BALANCE_SAMPLE_SIZE: Final = 5_000
"""The largest number of wristbands per device whose balances are compared individually."""


class Invariant(Enum):
    """An invariant. The value is its name in reports."""

    DURABLE_BEFORE_VISIBLE = "durable-before-visible"
    NOTHING_ACKNOWLEDGED_IS_LOST = "nothing-acknowledged-is-lost"
    MONEY_CONSERVED = "money-conserved"
    CONFLICTS_SURFACED = "conflicts-surfaced"
    NOBODY_FRAMED = "nobody-framed"
    CONVERGENCE = "convergence"
    REDUNDANCY = "redundancy"
    BOUNDED = "bounded"
    FAULTS_FIRED = "faults-fired"
    IN_TIME = "in-time"
    RULES_ENFORCED = "rules-enforced"
    COUNTED_RIGHTLY = "counted-rightly"
    EVIDENCE_SIGNED = "evidence-signed"
    SETTLED_WHOLE = "settled-whole"
    WRISTBANDS_GOOD = "wristbands-good"
    LIMITS_KEPT = "limits-kept"
    REGISTERS_AGREE = "registers-agree"
    REACHABILITY = "reachability"
    LIVENESS = "liveness"
    NIGHT_COMPLETE = "night-complete"
    UPDATES_AGREE = "updates-agree"
    CLAIMS_TRUE = "claims-true"
    GRANTS_CURRENT = "grants-current"


@dataclass(frozen=True, slots=True)
class Violation:
    """A violated invariant, with a message that describes the violation."""

    check: Invariant
    sentence: str

    def __str__(self) -> str:
        return f"{self.check.value}: {self.sentence}"


def check_invariants(world: World) -> list[Violation]:
    return [Violation(check, message) for check, checker in CHECKERS.items() for message in checker(world)]


def running_devices(world: World) -> list[SimDevice]:
    """Return the honest devices that are up."""
    return [device for device in world.honest if device.is_up]


# -- Durability --------------------------------------------------------------------------------------------------------


def _check_durable_before_visible(world: World) -> Iterator[str]:
    for device, to in world.truth.sent_before_durable:
        yield f"{device} sent {to} its own entries before they were durable"
    for holder in world.honest:
        if holder.broken_durability_claims:
            yield f"{holder.name} lost entries reported as durable in {holder.broken_durability_claims} logs"


def _check_nothing_lost(world: World) -> Iterator[str]:
    """Check that surviving honest devices' entries are replicated everywhere, and that their approvals are logged."""
    for author in world.honest:
        if author.is_lost:
            continue
        for log_id, ids in author.storage.own.entry_ids().items():
            for holder in running_devices(world):
                if holder is author:
                    continue
                stored = holder.storage.replica.ids_of(log_id) | holder.storage.own.ids_of(log_id)
                if missing := len(ids - stored):
                    yield f"{holder.name} lacks {missing} of {len(ids)} entries of a log of {author.name}"
    shown = set(world.truth.paid)
    signed = {txn.tap_id for view in _views(world)[:1] for txn in _all_transactions(view)}
    lost = {device.name for device in world.devices.values() if device.is_lost or not device.is_honest}
    for tap_id in shown - signed - world.truth.lost_to_restore:
        if world.truth.paid[tap_id].device not in lost:
            yield f"an order that {world.truth.paid[tap_id].device} showed as paid is in no log"


# -- Money -------------------------------------------------------------------------------------------------------------


def _check_money_conserved(world: World) -> Iterator[str]:
    """Check that the approved payments match the valid transactions exactly, and that the ledger agrees."""
    views = _views(world)
    if not views:
        yield "no honest device is up"
        return
    view = views[0]
    honest_logs = _logs_of(world, view, lambda device: device.is_honest)
    valid = {txn for band_id in view.cards() for txn in view.account(band_id).counted}
    honest = [txn for txn in valid if txn.log in honest_logs and txn.operation != MOVED_AWAY]
    by_tap = {txn.tap_id: txn for txn in honest}
    if len(by_tap) != len(honest):
        yield "an order was debited twice"
    aborted = {txn.tap_id for band_id in view.cards() for txn in view.account(band_id).uncounted}
    for tap_id, paid in world.truth.paid.items():
        txn = by_tap.get(tap_id)
        if txn is None and (world.devices[paid.device].is_lost or tap_id in world.truth.lost_to_restore):
            continue  # The only copy was lost with the device's disk.
        if tap_id in world.truth.refunded_in_ledger:
            if txn is not None:
                yield f"{paid.device} refunded {paid.amount_minor} of a cancelled order, but it is still debited"
            continue
        if not world.devices[paid.device].is_honest:
            continue
        if txn is None:
            reason = "is invalid" if tap_id in aborted else "is in no log"
            yield f"{paid.device} showed {paid.amount_minor} as paid, but the tap {reason}"
        elif (txn.amount_minor, txn.named_operation) != (paid.amount_minor, paid.operation):
            yield f"{paid.device} showed {paid.amount_minor} as paid, but {txn.amount_minor} is logged"
    for tap_id in by_tap.keys() - world.truth.paid.keys():
        if not _was_lost_before_display(world, tap_id):
            yield f"{by_tap[tap_id].amount_minor} was debited and never shown as paid"
    yield from _check_deposits(world)
    yield from check_balances(world, view, _sample_wristbands(view))
    yield from _check_ledger(world, view)


def _check_deposits(world: World) -> Iterator[str]:
    for tap_id, due_minor in world.truth.deposits_due.items():
        paid = world.truth.paid.get(tap_id)
        if paid is not None and (paid.operation, paid.amount_minor) != (Operation.DEPOSIT_RETURN, due_minor):
            yield f"{paid.device} took cups worth {due_minor}, but approved {paid.operation.name} {paid.amount_minor}"


def _was_lost_before_display(world: World, tap_id: bytes) -> bool:
    """Return True if the tap was committed on a device that failed permanently before showing the approval."""
    for device in world.devices.values():
        rows = device.storage.own.intents()
        _, partial_order = split_intent_rows(rows) if device.is_lost else ([], None)
        parts = () if partial_order is None else partial_order.order.payments
        if device.is_lost and (tap_id in dict(rows) or any(part.reference == tap_id for part in parts)):
            return True
    return False


def _check_ledger(world: World, view: WristbandsView) -> Iterator[str]:
    ledger = world.settlement.ledger
    if ledger is None or not world.all_gateways:
        if world.gateways:
            yield "the settlement service is down at the end"
        return
    totals = ledger.totals()
    if sum(totals.accounts.values()) != 0:
        yield f"the ledger's lines sum to {sum(totals.accounts.values())} instead of 0"
    transactions = [txn for band_id in view.cards() for txn in view.account(band_id).counted]
    sold = _total(transactions, SALE=1, VOID=-1, REFUND=-1, DEPOSIT_RETURN=-1)
    paid_in = _total(transactions, ISSUE=1, TOP_UP=1, PAYOUT=-1)
    band_ids = view.known_cards()  # A wristband has no tap if its first top-up was torn and then completed.
    paid_in += sum(completed_top_ups_minor(world, view, band_id) for band_id in band_ids)
    balances = sum(view.account(band_id).balance_minor for band_id in band_ids)
    if paid_in - sold != balances:
        yield f"{paid_in} paid in minus {sold} sold differs from the total balance of {balances}"
    invalid = [txn for band_id in view.cards() for txn in view.account(band_id).uncounted]
    untrusted_minor = _total(invalid, SALE=1)
    if world.overflowing_logs():
        # The service may store different branches of an overflowing log than this device, and pays for those from
        # suspense. A sale that is untrusted here may also precede the service's first fork, and be valid there.
        untrusted_minor += max(0, totals.accounts[Account.SUSPENSE])
    sales = -totals.accounts[Account.VENUE_SALES]
    if not sold - _total(invalid, VOID=1, REFUND=1, DEPOSIT_RETURN=1) <= sales <= sold + untrusted_minor:
        yield f"the ledger pays the bars {sales}, but sales are {sold} valid and {untrusted_minor} untrusted"
    cash = totals.accounts[Account.TOP_UP_CASH]
    if cash < paid_in - _total(invalid, PAYOUT=1):
        yield f"the ledger has {cash} of top-up cash, but {paid_in} was paid in"
    if moved := totals.accounts[Account.MOVED]:
        yield f"{moved} left a lost wristband without reaching its replacement"


def _total(transactions: Iterable[Transaction], **signs: int) -> int:
    """Sum the amounts of the named operations, each multiplied by its sign."""
    return sum(txn.amount_minor * signs.get(txn.named_operation.name, 0) for txn in transactions)


# -- Conflicts and accusations -----------------------------------------------------------------------------------------


def _check_conflicts_proven(world: World) -> Iterator[str]:
    """Check that every running device has a proof for every conflict between two valid taps in the merged logs."""
    views = _views(world)
    if not views:
        return
    in_conflict = {conflict.card for conflict in views[0].all_conflicts()}
    for band_id in sorted(card for card in in_conflict if find_conflicts(views[0].account(card).counted)):
        for device in running_devices(world):
            assert device.process is not None
            if band_id not in device.process.prover.proven:
                yield f"{device.name} did not prove the conflict of wristband {band_id.hex()}"
    yield from _check_double_spends_detected(world, views[0], in_conflict)


def _check_double_spends_detected(world: World, view: WristbandsView, in_conflict: set[bytes]) -> Iterator[str]:
    """Check that the views report every double spend in the ground truth."""
    valid = {txn.tap_id for band_id in set(world.truth.double_spent.values()) for txn in view.account(band_id).counted}
    for (first, second), band_id in world.truth.double_spent.items():
        if band_id not in in_conflict and {first, second} <= valid:
            yield f"wristband {band_id.hex()} was double-spent without detection"
        missing = {first, second} - world.truth.refunded_in_ledger - valid
        if not all(_is_revoked_since(world, tap_id) for tap_id in missing) and not _lost_with_a_device(
            world, first, second
        ):
            yield f"wristband {band_id.hex()} was double-spent, but one of the two taps is not debited"


def _is_revoked_since(world: World, tap_id: bytes) -> bool:
    """Return True if the tap's device was revoked later. `counted-rightly` checks which of its taps still count."""
    return world.devices[world.truth.paid[tap_id].device].certificate.serial in world.truth.revoked


def _lost_with_a_device(world: World, *tap_ids: bytes) -> bool:
    """Return True if any of the taps may have been lost with a failed device or a restored disk."""
    return any(
        world.devices[world.truth.paid[tap_id].device].is_lost or tap_id in world.truth.lost_to_restore
        for tap_id in tap_ids
    )


def _check_no_false_accusations(world: World) -> Iterator[str]:
    """Check that no honest wristband is blocked, and no honest device is distrusted, revoked or blamed."""
    views = _views(world)
    for conflict in views[0].all_conflicts() if views else ():
        authors = {_author(world, tap.log_id) for tap in conflict.taps}
        dishonest = {device.name for device in world.devices.values() if not device.is_honest}
        if conflict.card not in world.truth.cloned_wristbands and not authors & dishonest:
            yield f"wristband {conflict.card.hex()} is blocked but was never cloned"
    for device in running_devices(world):
        assert device.process is not None
        for log_id, seq in device.process.node.untrusted_from.items():
            author = _author(world, log_id)
            if author in world.devices and world.devices[author].is_honest:
                yield f"{device.name} distrusts a log of {author} from seq {seq}, but {author} is honest"
        for other in world.honest:
            if other.certificate.serial in device.process.node.revocations:
                yield f"{device.name} believes that {other.name} was revoked"
    for blamer, blamed, reason in world.truth.blamed:
        if world.devices[blamer].is_honest and world.devices[blamed].is_honest:
            yield f"{blamer} blamed the honest device {blamed}: {reason}"


# -- Convergence -------------------------------------------------------------------------------------------------------


def _check_convergence(world: World) -> Iterator[str]:
    """Check that all running devices have byte-identical logs and equal views.

    The entries of :meth:`World.overflowing_logs` are exempt, but the resulting balances must still be equal.
    """
    devices = running_devices(world)
    if not devices:
        return
    first, *others = devices
    rules = _views(world)[0].rules()
    if rules != world.truth.rules:
        yield f"{first.name} uses accounting rules {rules} instead of {world.truth.rules}"
    overflowing = world.overflowing_logs()
    # A wristband that appears only in excess branches is unknown to some devices. All must agree on its balance.
    compared = {band_id for device in devices if device.process for band_id in _sample_wristbands(device.process.cards)}
    expected = _summarise_state(first, overflowing, compared)
    for device in others:
        found = _summarise_state(device, overflowing, compared)
        for name, value in expected.items():
            if found[name] != value:
                yield f"{device.name} and {first.name} differ in {name}"


def _summarise_state(device: SimDevice, overflowing: frozenset[bytes], compared: set[bytes]) -> dict[str, object]:
    process = device.process
    assert process is not None
    view = process.cards
    logs = device.storage.replica.entry_ids() | device.storage.own.entry_ids()
    return {
        "logs": {log_id: ids for log_id, ids in logs.items() if log_id not in overflowing},
        "log ids": logs.keys(),
        "frontier": digest_without(process.node.frontier, overflowing),
        "transactions": view.digest() if not overflowing else None,
        "balances": {band_id: view.account(band_id).balance_minor for band_id in compared},
        "conflicts": {(conflict.card, conflict.consumed) for conflict in view.all_conflicts()},
        "refusals": {position: reason for position, reason in view.refused().items() if position[0] not in overflowing},
        "venue configuration": process.views.venue.document(),
        "devices": process.views.devices.all(),
        "revocations": sorted(process.views.trust.revocations.serials()),
        "untrusted logs": process.node.untrusted_from,
    }


def _sample_wristbands(view: WristbandsView) -> list[bytes]:
    """Sample the wristbands. This suffices because balances derive from state that is compared in full."""
    band_ids = sorted(view.known_cards())
    return band_ids[:: 1 + len(band_ids) // BALANCE_SAMPLE_SIZE]


def _check_redundancy(world: World) -> Iterator[str]:
    """Check the ratio of entries sent to entries that were new to their receiver."""
    accepted = sum(device.accepted for device in world.honest)
    sent = sum(world.truth.sent[device.name] for device in world.honest)
    if accepted and sent / accepted > world.scenario.copies_max:
        yield f"entries were sent {sent / accepted:.2f} times per device; the limit is {world.scenario.copies_max}"


# -- Bounds ------------------------------------------------------------------------------------------------------------


def _check_bounds(world: World) -> Iterator[str]:
    """Check the devices' resource use against :mod:`mesh.limits`."""
    for device in running_devices(world):
        process = device.process
        assert process is not None
        logs = process.node.frontier.logs
        if len(logs) > LOGS_MAX:
            yield f"{device.name} stores {len(logs)} logs"
        widest = max((len(log.branches) for log in logs.values()), default=0)
        if widest > BRANCHES_PER_LOG_MAX:
            yield f"{device.name} stores {widest} branches of one log"
        if process.peak_outbox_bytes > OUTBOX_BYTES_MAX:
            yield f"{device.name} had {process.peak_outbox_bytes} bytes waiting for one peer"
        if process.peak_jobs > 2 * WANTS_IN_FLIGHT_PER_LINK_MAX:
            yield f"{device.name} had {process.peak_jobs} logs to serve on one link"
        if len(device.storage.own.intents()) > OPEN_INTENTS_MAX:
            yield f"{device.name} has {len(device.storage.own.intents())} open taps"


# -- Rule enforcement --------------------------------------------------------------------------------------------------


def _check_rules_enforced(world: World) -> Iterator[str]:
    """Check that protocol violators, revoked devices, unenrolled authors and forged wristbands were rejected."""
    for device_name, adversary, rule in sorted(set(world.truth.tolerated_violations)):
        yield f"{device_name} kept its link to {adversary}, which {rule}"
    for device in running_devices(world):
        assert device.process is not None
        for link in device.process.links.values():
            if link.end.peer.serial in world.truth.revoked:
                yield f"{device.name} has a link to {link.end.peer.name}, which is revoked"
    enrolled = _devices_by_certificate(world)
    for device in running_devices(world)[:1]:
        assert device.process is not None
        for log in device.process.node.frontier.logs.values():
            is_ledger_log = is_standings_log(log.genesis) and log.genesis.certificate.der in world.settlement.identities
            if log.genesis.certificate.der not in enrolled and not is_ledger_log:
                yield f"{device.name} stores a log whose author was never enrolled"
    for name in world.truth.sold_to_forged:
        yield f"{name} approved a forged wristband record"


def _check_adversary_taps(world: World) -> Iterator[str]:
    for name, seq in world.truth.wrongly_skipped:
        yield f"{name} skipped the verification of an entry with an invalid signature, at seq {seq}"
    devices = running_devices(world)
    if devices and any(not device.is_honest for device in world.devices.values()):
        process = devices[0].process
        assert process is not None
        yield from audit(devices[0], process.cards, _devices_by_certificate(world), world.truth.revoked)


def _check_evidence_signed(world: World) -> Iterator[str]:
    """Check that every entry in a stored double-spend proof was signed by its claimed author."""
    enrolled = _devices_by_certificate(world)
    for device in running_devices(world):
        assert device.process is not None
        for genesis, entry in device.process.prover.proofs.taps.values():
            if not is_signed_by_author(genesis, entry, enrolled):
                yield f"{device.name} stores a double-spend proof with an entry that its author did not sign"


def _check_wristbands_readable(world: World) -> Iterator[str]:
    """Check that torn writes and power cuts left every uncloned wristband readable."""
    for device in running_devices(world)[:1]:
        assert device.process is not None
        keys = device.process.views.devices.sealing_keys
        for band in world.truth.bands:
            view = read_card(band.content, keys)
            if wristband_id_of(band) not in world.truth.cloned_wristbands and not isinstance(
                view, ValidWristband | BlankWristband
            ):
                yield f"{band.name} is unreadable: {type(view).__name__}"


def _check_offline_limits(world: World) -> Iterator[str]:
    for name, problem in world.truth.limit_violations:
        yield f"{name} {problem}"


def _devices_by_certificate(world: World) -> dict[bytes, SimDevice]:
    return {device.certificate.der: device for device in world.devices.values()}


# -- Coverage and liveness ---------------------------------------------------------------------------------------------


def _check_faults_fired(world: World) -> Iterator[str]:
    """Check that every configured fault, adversary and action took effect; otherwise it was not tested."""
    for name, count in {**world.scenario.faults, **world.scenario.adversaries, **world.scenario.actions}.items():
        if count and not world.fired[name]:
            yield f"{name} was scheduled {count} times but never fired: lengthen the run, or leave it out"


def _check_converged_in_time(world: World) -> Iterator[str]:
    if world.converged_at is None:
        yield f"{world.scenario.settle_s:g} s after healing, still no convergence: {world.describe_divergence()}"


def _check_liveness(world: World) -> Iterator[str]:
    for problem in world.truth.stalled:
        yield f"after {world.scenario.liveness_s:g} s, {problem}"


CHECKERS: Final[dict[Invariant, Callable[[World], Iterator[str]]]] = {
    Invariant.DURABLE_BEFORE_VISIBLE: _check_durable_before_visible,
    Invariant.NOTHING_ACKNOWLEDGED_IS_LOST: _check_nothing_lost,
    Invariant.MONEY_CONSERVED: _check_money_conserved,
    Invariant.CONFLICTS_SURFACED: _check_conflicts_proven,
    Invariant.NOBODY_FRAMED: _check_no_false_accusations,
    Invariant.CONVERGENCE: _check_convergence,
    Invariant.REDUNDANCY: _check_redundancy,
    Invariant.BOUNDED: _check_bounds,
    Invariant.FAULTS_FIRED: _check_faults_fired,
    Invariant.IN_TIME: _check_converged_in_time,
    Invariant.RULES_ENFORCED: _check_rules_enforced,
    Invariant.COUNTED_RIGHTLY: _check_adversary_taps,
    Invariant.EVIDENCE_SIGNED: _check_evidence_signed,
    Invariant.SETTLED_WHOLE: check_settlement,
    Invariant.WRISTBANDS_GOOD: _check_wristbands_readable,
    Invariant.LIMITS_KEPT: _check_offline_limits,
    Invariant.REGISTERS_AGREE: check_registers,
    Invariant.REACHABILITY: lambda world: iter(world.truth.unreached),
    Invariant.LIVENESS: _check_liveness,
    Invariant.NIGHT_COMPLETE: lambda world: iter(sorted(world.truth.false_verdicts)),
    Invariant.UPDATES_AGREE: check_standings,
    Invariant.CLAIMS_TRUE: lambda world: iter(sorted(world.truth.false_claims)),
    Invariant.GRANTS_CURRENT: lambda world: iter(world.truth.outdated_grants),
}


# -- Helpers -----------------------------------------------------------------------------------------------------------


def _views(world: World) -> list[WristbandsView]:
    return [device.process.cards for device in running_devices(world) if device.process is not None]


def _all_transactions(view: WristbandsView) -> Iterator[Transaction]:
    for band_id in view.cards():
        account = view.account(band_id)
        yield from account.counted
        yield from account.uncounted


def _logs_of(world: World, view: WristbandsView, wanted: Callable[[SimDevice], bool]) -> set[int]:
    """Return the view's internal numbers for the logs whose author satisfies `wanted`."""
    found = set()
    for number, log_id in view.log_ids().items():
        author = _author(world, log_id)
        if author in world.devices and wanted(world.devices[author]):
            found.add(number)
    return found


def _author(world: World, log_id: bytes) -> str:
    for device in world.devices.values():
        if device.process is not None and (log := device.process.node.frontier.logs.get(log_id)) is not None:
            return log.genesis.certificate.name
    for device in world.devices.values():
        for stored in device.storage.own.logs():
            if stored.log_id == log_id:
                return parse_genesis(stored.genesis, world.authority.root).certificate.name
    return ""


def count_open_taps(world: World) -> Counter[str]:
    """Count the unresolved taps of each surviving device."""
    return Counter({d.name: n for d in world.devices.values() if (n := len(d.storage.own.intents())) and not d.is_lost})
