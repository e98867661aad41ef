"""Find the money records that would be stranded if a device were retired. Read-only; the device may be running."""

from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field
from importlib.metadata import entry_points
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.kinds import SELLING, Lane, Role
from mesh.core.text import format_count, format_list
from mesh.errors import TapmeshError
from mesh.messages import capitalise
from mesh.payments.entries.transaction import CREDITS
from mesh.payments.service.night import open_holdings
from mesh.payments.service.status_socket import NoStatusResponse, NotRunning, connect_status
from mesh.payments.storage.stored_state import StoredState, open_stored_state
from mesh.payments.storage.stores import find_lost_entries
from mesh.payments.views.monitoring.money_at_risk import MoneyAtRisk, sum_money_at_risk
from mesh.payments.views.night.completeness import awaited_devices, measure_nights
from mesh.payments.views.night.drawers import drawer_shifts
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.registers import read_registers
from mesh.payments.views.night.remedies import LOAD_REVOKED
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.wristbands.payouts import PayoutState
from mesh.shell.identity.keys import CERTIFICATE_FILE, read_device_certificates
from mesh.shell.storage.damage import MARKER_SUFFIX
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from reader.board.device import STATE
from reader.orders.intent import decode_open_intents
from reader.orders.saved_order import split_intent_rows
from reader.register.state import read_register_state

CHECKS_GROUP: Final = "tapmesh.retirement"
"""Entry points `(directory, root) -> Iterable[tuple[problem, remedy]]`, because `reader` does not import `gateway`."""
_STATUS_S_MAX: Final = 10.0
_NAMES_MAX: Final = 5
_CARRIERS: Final = frozenset({Role.GATEWAY, Role.COURIER})
_SYNC: Final = (
    "Keep this board running on a network with a gateway and the ledger, or send a courier there and back, until the "
    "acknowledgements arrive"
)
_RECOVER: Final = "Start the register on a network with its peers, and see docs/guide/lost-devices.md"
_REVOKED: Final = f"it cannot sync: {LOAD_REVOKED}. Then add --force"


@dataclass(frozen=True, slots=True)
class Obstacle:
    problem: str
    remedy: str


@dataclass(slots=True)
class Findings:
    """`obstacles` prevent retirement, and `notes` do not."""

    obstacles: list[Obstacle] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def examine(directory: Path, *, with_ledger: bool) -> Findings:
    """`with_ledger` means that the operator knows of the ledger on this board, and wants to retire it."""
    findings = Findings()
    if not (directory / CERTIFICATE_FILE).exists() and not (directory / OWN_FILE).exists():
        return findings  # An enrolment that never finished.
    try:
        root, certificate = read_device_certificates(directory)
        findings.obstacles += _undelivered(directory)  # First: a status request also flushes what has just arrived.
        findings.obstacles += [Obstacle(capitalise(lost), _RECOVER) for lost in find_lost_entries(directory)]
        findings.obstacles += _open_business(directory)
        with open_stored_state(directory) as state:
            _examine_logs(state, certificate, findings)
            _examine_own_nights(state, certificate, findings)
        findings.obstacles += _check_other_packages(directory, root)
        if Role.SETTLEMENT in certificate.roles:
            findings.obstacles += _unfinished_at_ledger(directory)
            findings.obstacles += [] if with_ledger else [_ledger_obstacle(directory)]
    except (TapmeshError, OSError) as error:
        remedy = f"Run 'sudo -u tapmesh tapmesh doctor --dir {directory}', and see docs/guide/lost-devices.md"
        findings.obstacles.append(Obstacle(f"Its data cannot be read, and may hold unsettled sales: {error}", remedy))
    return findings


def is_backend(upstream: str) -> bool:
    """Return False for the address of a settlement service."""
    return upstream.startswith(("json+", "sales+", "accounts+", "postgres"))


def _examine_logs(state: StoredState, certificate: DeviceCertificate, findings: Findings) -> None:
    revoked, config = state.views.trust.revocations, state.views.venue.document()
    own = others = MoneyAtRisk()
    for log_id, genesis in state.geneses.items():
        author = genesis.certificate.serial
        if genesis.lane is Lane.MONEY and author == certificate.serial:
            own += _unsettled(state, log_id)
        elif genesis.lane is Lane.MONEY and author not in revoked:
            others += _unsettled(state, log_id)

    def describe(money: MoneyAtRisk) -> str:
        count = money.taps + sum(total.count for _, total in (*money.payments, *money.drawer))
        amount = "" if config is None else f" ({config.currency.format(money.amount_minor)})"
        return f"{format_count(count, 'unsettled transaction')}{amount}"

    if own.has_money:
        remedy = f"{_SYNC}. If they do not, see the office's Overview page. If the office has revoked it, {_REVOKED}"
        if certificate.serial in revoked:
            remedy = f"This device was revoked, so {_REVOKED}"
        findings.obstacles.append(Obstacle(f"It has {describe(own)}", remedy))
    if others.has_money and certificate.roles & _CARRIERS:
        findings.obstacles.append(Obstacle(f"It carries {describe(others)} of other devices", _SYNC))
    elif others.has_money:
        findings.notes.append(f"The data includes copies of {describe(others)} of other devices.")


def _examine_own_nights(state: StoredState, certificate: DeviceCertificate, findings: Findings) -> None:
    """The office waits for every bar's close. Nobody acknowledges a close, so only an archive proves its delivery."""
    if not certificate.roles & SELLING or certificate.serial in state.views.trust.revocations:
        return
    state.fold_money(certificate.serial)
    nights = find_nights(state.views)
    findings.notes += _uncounted_drawer(state, certificate, NightIndex(nights))
    for night in nights:
        part = night.part_of(certificate.serial)
        if part is None or part.write_off is not None or night.is_corrections:
            continue
        if part.close is None and any(map(state.views.closes.has_sales, part.spans)):
            remedy = "On the register, touch More, Cash drawer, Close the night"
            findings.obstacles.append(Obstacle(f"It has not closed night {night.number}", remedy))
        elif not night.is_ended:
            decision = "write it off as unused" if part.close is None else "close the night on its behalf"
            findings.notes.append(
                f"If the office's Closing page still waits for {certificate.name} in night {night.number}, "
                f"{decision} there."
            )


def _uncounted_drawer(state: StoredState, certificate: DeviceCertificate, index: NightIndex) -> Iterator[str]:
    """A till can take cash without a float, and need never count it, so this is not an obstacle."""
    logs = read_registers(state, {}, index, certificate.serial).get(certificate.serial)
    if logs and any(shift.drawer.z is None for shift in drawer_shifts(state, logs, index)):
        yield "Its cash has not been counted. Count it, and compare it with the office's list of cash drawers."


def _unfinished_at_ledger(directory: Path) -> Iterator[Obstacle]:
    """An export needs the ledger. And until a bar has closed its night, the ledger may lack some of its sales."""
    with open_holdings(directory) as holdings:
        awaited = awaited_devices(measure_nights(holdings, find_nights(holdings.views)))
        pending = sum(payout.state is PayoutState.PENDING for payout in holdings.views.cards.payouts.all())
    if pending:
        yield Obstacle(
            f"Its ledger has {format_count(pending, 'signed payout')} that the office has not exported",
            "Export or cancel that run at the office while this ledger is running",
        )
    if names := sorted(one.part.device.name for one in awaited):
        yield Obstacle(
            f"Its ledger may still lack sales from {format_list(names, _NAMES_MAX)}",
            "Close the night at each of these bars and let it sync, or write it off. The office's Closing page and "
            f"'sudo -u tapmesh tapmesh night --dir {directory}' show what is missing",
        )


def _unsettled(state: StoredState, log_id: bytes) -> MoneyAtRisk:
    first_seq = state.settled_seq(log_id) + 1
    last_seq = state.own[log_id].branches[0].head.seq if log_id in state.own else state.held_seq(log_id)
    if first_seq > last_seq:
        return MoneyAtRisk()
    return sum_money_at_risk(entry for batch in state.batches(log_id, first_seq, last_seq) for entry in batch.entries)


def _open_business(directory: Path) -> Iterator[Obstacle]:
    """Report what the register has begun but not yet recorded."""
    path = directory / OWN_FILE
    if not path.exists():
        if path.with_name(OWN_FILE + MARKER_SUFFIX).exists():
            yield Obstacle(f"{OWN_FILE}, which had its sales, is missing", "Restore it: see docs/guide/lost-devices.md")
        return
    with closing(BatchStore(path, Durability.PROCESS, read_only=True)) as store:
        rows = list(store.intents())
    intents, order = split_intent_rows(rows)
    if unfinished := [pending.intent for pending in decode_open_intents(intents) if not pending.committed]:
        remedy = "Tap the same wristband again, or cancel the order on the register"
        if any(intent.operation in CREDITS for intent in unfinished):
            remedy += (
                ". A top-up or refund may not end without its wristband: if the guest has left, resolve any other "
                "points first, then add --force"
            )
        yield Obstacle(f"It has {format_count(len(unfinished), 'unfinished tap')}", remedy)
    if order is not None and not order.is_aborted:
        yield Obstacle("It has an unfinished order", "Complete or cancel it on the register")
    if read_register_state(rows).is_open:
        yield Obstacle("Its cash drawer is open", "On the register, touch More, Cash drawer, Count and close")


def _undelivered(directory: Path) -> Iterator[Obstacle]:
    """Report the backends that a running program has yet to serve. The acknowledgements speak for the ledger."""
    with suppress(NotRunning, NoStatusResponse), connect_status(directory, _STATUS_S_MAX) as program:
        for upstream in program.request().get("upstreams") or ():
            if upstream["remaining"] and is_backend(upstream["upstream"]):
                problem = f"{upstream['upstream']} has yet to receive {format_count(upstream['remaining'], 'record')}"
                yield Obstacle(problem, "Keep this board running until that backend is reachable")


def _check_other_packages(directory: Path, root: VenueRoot) -> Iterator[Obstacle]:
    for point in entry_points(group=CHECKS_GROUP):
        yield from (Obstacle(problem, remedy) for problem, remedy in point.load()(directory, root))


def _ledger_obstacle(directory: Path) -> Obstacle:
    return Obstacle(
        "It runs the event's ledger, which the other boards and all payouts need",
        "Retire the other boards and finish the payouts first. Back the ledger up with 'sudo -u tapmesh tapmesh "
        f"settlement backup {STATE}/ledger.db --dir {directory}', copy that file to another disk, "
        "and add --with-ledger",
    )
