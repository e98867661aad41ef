"""The invariants checked at the end of every venue simulation. docs/CHECKS.md gives their rationale and exclusions.

Each checker compares the logs, views and ledger with the independently recorded
:class:`mesh.testing.venue_sim.ground_truth.GroundTruth`, and yields one message per violation.
"""

from __future__ import annotations

from collections import Counter as Tally
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Final

from gateway.settlement.ledger import Account
from mesh.core.chain import parse_genesis
from mesh.entries.transaction import MOVED_AWAY, Transaction
from mesh.limits import BRANCHES_PER_LOG_MAX, LOGS_MAX, OPEN_INTENTS_MAX, OUTBOX_BYTES_MAX, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.testing.invariants.audit import audit, is_signed_by_author
from mesh.testing.invariants.registers import check_registers
from mesh.testing.invariants.settlement import check_settlement
from mesh.testing.venue_sim.bootstrap import CARD_ID_KEY
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.world import World, digest_without
from mesh.views.wristbands.view import WristbandsView
from reader.card import BlankWristband, ValidWristband, card_id, read_card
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
    LIVENESS = "liveness"


@dataclass(frozen=True, slots=True)
class Violation:
    """A violated invariant, with a message that describes the violation."""

    check: Invariant
    sentence: str

    def __str__(self) -> str:
        return f"{self.check.value}: {self.sentence}"


def check_invariants(world: World) -> list[Violation]:
    """Run every checker on a finished simulation."""
    return [Violation(check, sentence) for check, look in CHECKERS.items() for sentence in look(world)]


def running_devices(world: World) -> list[SimDevice]:
    """Return the honest devices that are up."""
    return [device for device in world.honest if device.is_up]


# -- Durable before visible --------------------------------------------------------------------------------------------


def _check_durable_before_visible(world: World) -> Iterator[str]:
    for device, to in world.truth.sent_before_durable:
        yield f"{device} sent {to} entries of its own that were not on its disk yet"
    for holder in world.honest:
        if holder.stats.broken_durability_claims:
            yield f"{holder.name} lost what it had told {holder.stats.broken_durability_claims} times to be on its disk for good"


# -- Nothing acknowledged is lost --------------------------------------------------------------------------------------


def _check_nothing_lost(world: World) -> Iterator[str]:
    """Check that surviving honest devices' entries are replicated everywhere, and that their approvals are logged."""
    for author in world.honest:
        if author.is_lost:
            continue
        for log_id, ids in author.storage.own.entry_ids().items():
            for holder in running_devices(world):
                if holder is author:
                    continue
                held = holder.storage.replica.ids_of(log_id) | holder.storage.own.ids_of(log_id)
                if missing := len(ids - held):
                    yield f"{holder.name} lacks {missing} of {len(ids)} entries of a log of {author.name}"
    shown = set(world.truth.paid)
    signed = {fact.tap_id for view in _views(world)[:1] for fact in _all_transactions(view)}
    gone = {device.name for device in world.devices.values() if device.is_lost or not device.is_honest}
    for tap_id in shown - signed - world.truth.lost_to_restore:
        if world.truth.paid[tap_id].device not in gone:
            yield f"an order that {world.truth.paid[tap_id].device} called paid is in no log"


# -- Money -------------------------------------------------------------------------------------------------------------


def _check_money_conserved(world: World) -> Iterator[str]:
    """Check that the approved payments match the valid transactions exactly, and that the ledger agrees."""
    views = _views(world)
    if not views:
        yield "no honest device is up"
        return
    view = views[0]
    honest_logs = _logs_of(world, view, lambda device: device.is_honest)
    counted = {fact for card in view.cards() for fact in view.account(card).counted}
    of_honest = [fact for fact in counted if fact.log in honest_logs and fact.operation != MOVED_AWAY]
    by_tap = {fact.tap_id: fact for fact in of_honest}
    if len(by_tap) != len(of_honest):
        yield "an order was debited twice"
    aborted = {fact.tap_id for card in view.cards() for fact in view.account(card).uncounted}
    for tap_id, paid in world.truth.paid.items():
        fact = by_tap.get(tap_id)
        if fact is None and (world.devices[paid.device].is_lost or tap_id in world.truth.lost_to_restore):
            continue  # The only copy was lost with the device's disk.
        if tap_id in world.truth.refunded_in_ledger:
            if fact is not None:
                yield f"{paid.device} gave {paid.amount_minor} of a cancelled order back, and it is still debited"
            continue
        if not world.devices[paid.device].is_honest:
            continue
        if fact is None:
            why = "is not counted" if tap_id in aborted else "is in no log"
            yield f"{paid.device} showed {paid.amount_minor} as paid, and that {why}"
        elif (fact.amount_minor, fact.named_operation) != (paid.amount_minor, paid.operation):
            yield f"{paid.device} showed {paid.amount_minor} as paid, and {fact.amount_minor} is counted"
    for tap_id in by_tap.keys() - world.truth.paid.keys():
        if not _was_lost_before_display(world, tap_id):
            yield f"{by_tap[tap_id].amount_minor} was debited and never shown as paid"
    yield from _check_ledger(world, view)


def _was_lost_before_display(world: World, tap_id: bytes) -> bool:
    """Return True if the tap was committed on a device that failed permanently before showing the approval."""
    for device in world.devices.values():
        rows = device.storage.own.intents()
        _, half = split_intent_rows(rows) if device.is_lost else ([], None)
        parts = () if half is None else half.order.payments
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
        yield f"the ledger's lines sum to {sum(totals.accounts.values())}, not to nothing"
    facts = [fact for card in view.cards() for fact in view.account(card).counted]
    sold = _total(facts, SALE=1, VOID=-1, REFUND=-1)
    paid_in = _total(facts, ISSUE=1, TOP_UP=1, PAYOUT=-1)
    balances = sum(view.account(card).balance_minor for card in view.cards())
    if paid_in - sold != balances:
        yield f"{paid_in} paid in less {sold} sold are not the balances {balances}"
    uncounted = [fact for card in view.cards() for fact in view.account(card).uncounted]
    contested_minor = _total(uncounted, SALE=1)
    if world.overflowing_logs():
        # The service may store different branches of an overflowing log than this device, and pays for those from
        # suspense. A sale that is untrusted here may also precede the service's first fork, and be valid there.
        contested_minor += max(0, totals.accounts[Account.SUSPENSE])
    sales = -totals.accounts[Account.VENUE_SALES]
    if not sold - _total(uncounted, VOID=1, REFUND=1) <= sales <= sold + contested_minor:
        yield f"the ledger pays the bars {sales}, where {sold} is counted and {contested_minor} contested"
    cash = totals.accounts[Account.TOP_UP_CASH]
    if cash < paid_in - _total(uncounted, PAYOUT=1):
        yield f"the ledger has {cash} of top-up cash, where {paid_in} was paid in"
    if moved := totals.accounts[Account.MOVED]:
        yield f"{moved} left a lost wristband and did not come to another"


def _total(facts: Iterable[Transaction], **signs: int) -> int:
    """Sum the amounts of the named operations, each multiplied by its sign."""
    return sum(fact.amount_minor * signs.get(fact.named_operation.name, 0) for fact in facts)


# -- Conflicts and accusations -----------------------------------------------------------------------------------------


def _check_conflicts_proven(world: World) -> Iterator[str]:
    """Check that every running device has a proof for every conflict in the merged logs."""
    views = _views(world)
    if not views:
        return
    in_conflict = {conflict.card for conflict in views[0].all_conflicts()}
    for card in sorted(in_conflict):
        for device in running_devices(world):
            assert device.process is not None
            if card not in device.process.prover.proven:
                yield f"{device.name} did not prove the conflict of card {card.hex()}"
    yield from _check_double_spends_detected(world, views[0], in_conflict)


def _check_double_spends_detected(world: World, view: WristbandsView, in_conflict: set[bytes]) -> Iterator[str]:
    """Check that the views report every double spend in the ground truth."""
    counted = {fact.tap_id for card in set(world.truth.double_spent.values()) for fact in view.account(card).counted}
    for (one, other), card in world.truth.double_spent.items():
        if card not in in_conflict and {one, other} <= counted:
            yield f"card {card.hex()} paid twice with one state, and nobody noticed"
        elif not {one, other} - world.truth.refunded_in_ledger <= counted and not _lost_with_a_device(
            world, one, other
        ):
            yield f"card {card.hex()} paid twice with one state, and one of the two does not count"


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
        named = {_author(world, tap.log_id) for tap in conflict.taps}
        liars = {device.name for device in world.devices.values() if not device.is_honest}
        if conflict.card not in world.truth.cloned_wristbands and not named & liars:
            yield f"card {conflict.card.hex()} is held, and was never copied"
    for device in running_devices(world):
        assert device.process is not None
        for log_id, seq in device.process.node.untrusted_from.items():
            author = _author(world, log_id)
            if author in world.devices and world.devices[author].is_honest:
                yield f"{device.name} contests a log of {author} from seq {seq}, and {author} never signed two ways"
        for other in world.honest:
            if other.certificate.serial in device.process.node.revocations:
                yield f"{device.name} believes that {other.name} was revoked"
    for blamer, blamed, reason in world.truth.blamed:
        if world.devices[blamer].is_honest and world.devices[blamed].is_honest:
            yield f"{blamer} hung up on {blamed}: {reason}"


# -- Convergence -------------------------------------------------------------------------------------------------------


def _check_convergence(world: World) -> Iterator[str]:
    """Check that all running devices have byte-identical logs and equal views.

    The entries of :meth:`World.overflowing_logs` are exempt, but the resulting balances must still be equal.
    """
    devices = running_devices(world)
    if not devices:
        return
    first, *others = devices
    overflowing = world.overflowing_logs()
    # A wristband that appears only in excess branches is unknown to some devices. All must agree on its balance.
    compared = {card for device in devices if device.process for card in _sample_wristbands(device.process.cards)}
    expected = _summarise_state(first, overflowing, compared)
    for device in others:
        found = _summarise_state(device, overflowing, compared)
        for name, value in expected.items():
            if found[name] != value:
                yield f"{device.name} and {first.name} differ in {name}"


def _summarise_state(device: SimDevice, overflowing: frozenset[bytes], compared: set[bytes]) -> dict[str, object]:
    process = device.process
    assert process is not None
    cards = process.cards
    logs = device.storage.replica.entry_ids() | device.storage.own.entry_ids()
    return {
        "logs": {log_id: ids for log_id, ids in logs.items() if log_id not in overflowing},
        "names of logs": logs.keys(),
        "frontier": digest_without(process.node.frontier, overflowing),
        "facts": cards.digest() if not overflowing else None,
        "balances": {card: cards.account(card).balance_minor for card in compared},
        "conflicts": {(conflict.card, conflict.consumed) for conflict in cards.all_conflicts()},
        "refusals": {at: why for at, why in cards.refused().items() if at[0] not in overflowing},
        "venue document": process.views.venue.document(),
        "devices": process.views.devices.all(),
        "revocations": sorted(process.views.trust.revocations.serials()),
        "contested logs": process.node.untrusted_from,
    }


def _sample_wristbands(cards: WristbandsView) -> list[bytes]:
    """Sample the wristbands. This suffices because balances derive from state that is compared in full."""
    every = sorted(cards.cards())
    return every[:: 1 + len(every) // BALANCE_SAMPLE_SIZE]


def _check_redundancy(world: World) -> Iterator[str]:
    """Check the ratio of entries sent to entries that were new to their receiver."""
    accepted = sum(device.accepted for device in world.honest)
    sent = sum(world.truth.sent[device.name] for device in world.honest)
    if accepted and sent / accepted > world.scenario.copies_max:
        yield f"{sent / accepted:.2f} copies of an entry entered a node, at most {world.scenario.copies_max} may"


# -- Bounds ------------------------------------------------------------------------------------------------------------


def _check_bounds(world: World) -> Iterator[str]:
    """Check the devices' resource use against :mod:`mesh.limits`."""
    for device in running_devices(world):
        process = device.process
        assert process is not None
        logs = process.node.frontier.logs
        if len(logs) > LOGS_MAX:
            yield f"{device.name} holds {len(logs)} logs"
        widest = max((len(log.branches) for log in logs.values()), default=0)
        if widest > BRANCHES_PER_LOG_MAX:
            yield f"{device.name} holds {widest} branches of one log"
        if process.peak_outbox_bytes > OUTBOX_BYTES_MAX:
            yield f"{device.name} had {process.peak_outbox_bytes} bytes waiting for one peer"
        if process.peak_jobs > 2 * WANTS_IN_FLIGHT_PER_LINK_MAX:
            yield f"{device.name} had {process.peak_jobs} logs to serve on one link"
        if len(device.storage.own.intents()) > OPEN_INTENTS_MAX:
            yield f"{device.name} has {len(device.storage.own.intents())} open taps"


# -- Whoever breaks a rule ---------------------------------------------------------------------------------------------


def _check_rules_enforced(world: World) -> Iterator[str]:
    """Check that protocol violators, revoked devices, unenrolled authors and forged wristbands were rejected."""
    for device_name, liar, rule in sorted(set(world.truth.tolerated_violations)):
        yield f"{device_name} kept its link to {liar}, who {rule}"
    for device in running_devices(world):
        assert device.process is not None
        for link in device.process.links.values():
            if link.end.peer.serial in world.truth.revoked:
                yield f"{device.name} has a link to {link.end.peer.name}, which is revoked"
    enrolled = _devices_by_certificate(world)
    for device in running_devices(world)[:1]:
        assert device.process is not None
        for log in device.process.node.frontier.logs.values():
            if log.genesis.certificate.der not in enrolled:
                yield f"{device.name} holds a log of somebody whom the authority never enrolled"
    for name in world.truth.sold_to_forged:
        yield f"{name} sold to a wristband whose record no reader ever sealed"


def _check_adversary_taps(world: World) -> Iterator[str]:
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
                yield f"{device.name} keeps a case with an entry that its author did not sign"


def _check_wristbands_readable(world: World) -> Iterator[str]:
    """Check that torn writes and power cuts left every uncloned wristband readable."""
    for device in running_devices(world)[:1]:
        assert device.process is not None
        keys = device.process.views.devices.sealing_keys
        for band in world.truth.bands:
            view = read_card(band.content, keys)
            if card_id(CARD_ID_KEY, band.serial, b"") not in world.truth.cloned_wristbands and not isinstance(
                view, ValidWristband | BlankWristband
            ):
                yield f"{band.name} can be read nowhere any more: {type(view).__name__.lower()}"


def _check_offline_limits(world: World) -> Iterator[str]:
    for name, wrong in world.truth.limit_violations:
        yield f"{name} {wrong}"


def _devices_by_certificate(world: World) -> dict[bytes, SimDevice]:
    return {device.certificate.der: device for device in world.devices.values()}


# -- The run itself ----------------------------------------------------------------------------------------------------


def _check_faults_fired(world: World) -> Iterator[str]:
    """Check that every configured fault, adversary and action took effect; otherwise it was not tested."""
    for name, count in {**world.scenario.faults, **world.scenario.adversaries, **world.scenario.actions}.items():
        if count and not world.fired[name]:
            yield f"{name} was to happen {count} times and never did: lengthen the run, or leave it out"


def _check_converged_in_time(world: World) -> Iterator[str]:
    if world.converged_at is None:
        yield f"{world.scenario.settle_s:g} s after healing the venue had not come together: {world.describe_divergence()}"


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
    Invariant.LIVENESS: _check_liveness,
}


# -- Looking -----------------------------------------------------------------------------------------------------------


def _views(world: World) -> list[WristbandsView]:
    return [device.process.cards for device in running_devices(world) if device.process is not None]


def _all_transactions(view: WristbandsView) -> Iterator[Transaction]:
    for card in view.cards():
        account = view.account(card)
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


def count_open_taps(world: World) -> Tally[str]:
    """Count the unresolved taps of each surviving device."""
    return Tally({d.name: n for d in world.devices.values() if (n := len(d.storage.own.intents())) and not d.is_lost})
