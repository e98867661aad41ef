"""The JSON status of a stopped device. The fields that need a running program are null (docs/spec/status.md)."""

from functools import partial
from importlib.metadata import entry_points
from pathlib import Path

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Lane, Role
from mesh.payments.device.closing import ReaderNight, reader_night
from mesh.payments.running.alerts import quota_alerts, revocation_alerts
from mesh.payments.service.settings import is_set_metered
from mesh.payments.service.status_fields import (
    courier_loads,
    header_fields,
    night_fields,
    open_bar_fields,
    own_fields,
    own_log_fields,
    stopped_readers,
    stores_size_bytes,
)
from mesh.payments.storage.stored_state import StoredState, read_surviving_state
from mesh.payments.storage.stores import DAMAGE_ADVICE
from mesh.payments.views.monitoring.money_at_risk import MoneyAtRisk, sum_money_at_risk
from mesh.payments.views.night.liveness import Liveness
from mesh.payments.views.night.metered_site import Viewpoint, find_unknown_devices
from mesh.replication.own_log_replicas import OwnLogReplicas
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.damage import DAMAGE_CODE
from mesh.shell.system.alerts import Alert, alerts_json
from mesh.shell.system.output import Json


def status_on_disk(directory: Path, now_ms: int) -> dict[str, Json]:
    """Compute the status of a stopped device from its files, read-only. Damage is a warning with `DAMAGE_CODE`."""
    read_device_certificates(directory)  # Explains a directory that has no device.
    return read_surviving_state(directory, partial(_stored_status, now_ms=now_ms))


def _stored_status(state: StoredState, now_ms: int) -> dict[str, Json]:
    directory, root, certificate = state.stores.directory, state.stores.root, state.certificate
    at_risk, own_logs = MoneyAtRisk(), []
    for log_id, log in sorted(state.own.items()):
        lane, acknowledged_seq = state.geneses[log_id].lane, state.views.receipts.safe_seq(log_id)
        own_logs.append(
            own_log_fields(OwnLogReplicas(log_id, log.branches[-1].head.seq, -1, -1, ()), lane, acknowledged_seq)
        )
        if lane is Lane.MONEY:
            at_risk += sum_money_at_risk(state.own_entries(log_id, acknowledged_seq + 1))
    own = own_fields(at_risk, state.views.venue.currency(), now_ms, own_logs)
    alerts = [Alert(DAMAGE_CODE, text, DAMAGE_ADVICE, blocking=True) for text in state.stores.problems]
    alerts += quota_alerts(state.quotas, state.views.trust.revocations, certificate.serial)
    alerts += revocation_alerts(certificate, state.views.trust.revocations, directory)
    liveness = Liveness(state.views, certificate.serial, now_ms, None, state.views.open_bars.stamps())
    viewpoint = Viewpoint(certificate, is_set_metered(directory), (), {}, state.settled_seq)
    unknown = find_unknown_devices(state.views, liveness, viewpoint)
    ledger: dict[str, Json] = {}
    if Role.SETTLEMENT in certificate.roles:
        for point in entry_points(group="tapmesh.status", name="settlement"):  # `mesh` does not import `gateway`.
            ledger["settlement"], ledger_alerts = point.load()(directory, root, certificate)
            alerts += ledger_alerts
    return {
        **header_fields(root, certificate, now_ms, running=False),
        "zone": None,
        "held": {
            "entries": state.entries,
            "logs": len(state.logs),
            "bytes": stores_size_bytes(directory),
            "digest": None,
        },
        **dict.fromkeys(("peers", "coming", "missing", "catch_up", "unverified_entries", "upstreams")),
        "stopped": stopped_readers(state.views),
        "beyond_caps": None,
        "carried": courier_loads(state.views),
        "open": open_bar_fields(state.views, certificate.serial, liveness, (), unknown, now_ms),
        "own": own,
        "warnings": alerts_json(alerts),
        **night_fields(_stored_night(state, certificate)),
        **ledger,
    }


def _stored_night(state: StoredState, certificate: DeviceCertificate) -> ReaderNight | None:
    if not certificate.roles & SELLING:
        return None
    state.fold_money(certificate.serial)  # A sale since the checkpoint reopens the night.
    return reader_night(state.views, certificate)
