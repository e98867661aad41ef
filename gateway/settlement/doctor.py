"""The `tapmesh doctor` check of a settlement service's database."""

from typing import Final

from gateway.settlement.opening import configured_database, locate_ledger
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement.storage.store import LedgerStore
from mesh.core.kinds import Role
from mesh.errors import LocalError, TapmeshError
from mesh.payments.doctor.checks import Diagnosis, ExaminedDevice, Severity, from_error
from mesh.payments.formats.join import roles_problem
from mesh.shell.identity.keys import Identity

_NAME: Final = "ledger"


def ledger_database(device: ExaminedDevice) -> list[Diagnosis]:
    """Open the ledger's file, or check that a service could commit durably to the database of the setting `ledger`."""
    identity = device.identity
    if not isinstance(identity, Identity) or isinstance(device.settings, LocalError):
        return []  # Other checks report these.
    if not device.has_role(Role.SETTLEMENT):
        return []
    problem = roles_problem(identity.certificate.roles)
    return [*([] if problem is None else [Diagnosis(_NAME, Severity.REMARK, problem)]), *_check_store(device, identity)]


def _check_store(device: ExaminedDevice, identity: Identity) -> list[Diagnosis]:
    try:
        store = configured_database(device.directory, identity.root)
        if store is None:
            return [_check_file(locate_ledger(device.directory, identity.root))]
        rehearsal = store.rehearse(identity.certificate)
    except TapmeshError as error:
        return [from_error(_NAME, error)]
    found = f"in {store}" if rehearsal.has_ledger else f"will be created in {store}"
    if not rehearsal.syncs_disk:
        return [Diagnosis(_NAME, Severity.BAD, f"{found}; a power cut can corrupt that server", "set fsync = on")]
    if not rehearsal.waits_for_replica:
        found += "; no synchronous replica is configured, so a failover or a lost disk loses the newest commits"
        return [Diagnosis(_NAME, Severity.REMARK, found, "see docs/administration/postgresql.md")]
    return [Diagnosis(_NAME, Severity.GOOD, f"{found}, with synchronous replication")]


def _check_file(store: LedgerStore) -> Diagnosis:
    if not store.exists():
        return Diagnosis(_NAME, Severity.GOOD, f"will be created as {DATABASE_FILE}")
    warning = store.warning()
    with store.read():
        return Diagnosis(_NAME, Severity.REMARK if warning else Severity.GOOD, warning or f"in {DATABASE_FILE}")
