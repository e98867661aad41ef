"""`tapmesh status` for a settlement service, running or stopped. docs/spec/status.md lists the fields."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.api.service import SettlementService
from gateway.settlement.opening import locate_ledger
from gateway.settlement.reports.report import ledger_counts
from gateway.settlement.storage.store import ActiveLedger
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.payments.running.alerts import quota_alerts
from mesh.payments.service.status import status_without_mesh
from mesh.payments.service.status_socket import StatusSocketError
from mesh.payments.service.status_socket import serve_status as serve_status_socket
from mesh.shell.identity.keys import Identity
from mesh.shell.system.alerts import Alert, alerts_json
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.output import Json
from mesh.shell.system.standard_output import output_alerts

MAY_SLEEP: Final = Alert(
    "may_sleep",
    "this computer could not be kept awake, and the ledger stops while it sleeps",
    "switch off automatic sleep in its power settings",
)
MAY_SLEEP_WITH_SCREEN_OFF: Final = Alert(
    MAY_SLEEP.code,
    "Windows may put this computer to sleep once its screen is off or locked, and the ledger stops while it sleeps",
    "do not lock it, and set its screen and sleep timeouts to Never",
)


@dataclass(frozen=True, slots=True)
class ActiveService:
    """The parts of a process that exist only while it writes the ledger."""

    service: SettlementService
    held: ActiveLedger
    count_connected: Callable[[], int]


@dataclass(slots=True)
class ServiceState:
    """Whether a settlement process is active or a standby, for `tapmesh status` and monitoring."""

    active: ActiveService | None = None
    standby_reason: str = "the ledger is being opened"
    """Why `active` is None."""
    activations: int = 0
    """The number of times that this process has become active."""
    sleep_alert: Alert | None = None


async def serve_status(
    state: ServiceState, identity: Identity, report: Callable[[str], None], *, task_status: trio.TaskStatus[None]
) -> None:
    """Serve the status socket until cancelled. Queries run in the ledger's thread, so a hung ledger fails the probe."""

    async def document() -> dict[str, Json]:
        settlement, alerts = await describe_process(state, identity.certificate)
        return {
            **status_without_mesh(identity, unix_ms()),
            "settlement": settlement,
            "warnings": alerts_json([*alerts, *output_alerts()]),
        }

    try:
        async with serve_status_socket(identity.directory, document):
            task_status.started()
            await trio.sleep_forever()
    except StatusSocketError as error:
        report(str(error))
        task_status.started()


async def describe_process(state: ServiceState, certificate: DeviceCertificate) -> tuple[Json, list[Alert]]:
    """Return the `settlement` field and the warnings of a running service."""
    reason, alerts = state.standby_reason, [state.sleep_alert] if state.sleep_alert else []
    if (active := state.active) is not None:
        try:
            ledger, problems = await active.service.read(lambda store: _summarise(store, certificate))
        except LedgerUnavailable as error:
            reason = str(error)
        else:
            connected, contacts = active.count_connected(), _list(active.held.contacts.last_ms)
            alerts += problems
            return {"ledger": ledger, "devices_connected": connected, "contacts": contacts, "standby": None}, alerts
    return {"ledger": None, "devices_connected": 0, "contacts": [], "standby": reason}, alerts


def ledger_on_disk(directory: Path, root: VenueRoot, certificate: DeviceCertificate) -> tuple[Json, list[Alert]]:
    """Return the `settlement` field and the warnings of a stopped service. Changes nothing."""
    store = locate_ledger(directory, root)
    if not store.exists():
        return {"ledger": None, "devices_connected": None}, []
    warning = store.warning()
    with store.read() as snapshot:
        ledger, alerts = _summarise(snapshot, certificate)
    if warning is not None:
        alerts.append(Alert("ledger", warning))
    return {"ledger": ledger, "devices_connected": None, "contacts": _list(store.contacts())}, alerts


def _list(contacts: Mapping[int, int]) -> Json:
    return [{"serial": str(serial), "unix_ms": time_ms} for serial, time_ms in sorted(contacts.items())]


def _summarise(store: VenueLedger, certificate: DeviceCertificate) -> tuple[Json, list[Alert]]:
    totals = store.totals(scan=False)
    ledger: Json = {
        "epoch": store.epoch.hex(),
        **ledger_counts(totals),
        "sales_minor": -totals.accounts[Account.VENUE_SALES],
        "balanced": totals.balanced,
    }
    return ledger, list(ledger_alerts(store, certificate, balanced=totals.balanced))


def ledger_alerts(store: VenueLedger, certificate: DeviceCertificate, *, balanced: bool) -> Iterator[Alert]:
    yield from quota_alerts(store.quotas, store.revoked_serials())
    if not balanced:
        yield Alert("ledger", "the ledger does not balance", "run 'tapmesh settlement verify'", blocking=True)
    if certificate.serial in store.revoked_serials():
        text = "this settlement service was revoked: gateways send it nothing, and sales stay on the devices"
        yield Alert("trust", text, "enrol another settlement service", blocking=True)
