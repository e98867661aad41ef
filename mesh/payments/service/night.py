"""Read the night report from a device's directory."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any, Final

from mesh.core.kinds import Role
from mesh.payments.entries.health import disk_faults
from mesh.payments.service.settings import is_set_metered
from mesh.payments.service.status_client import live_status
from mesh.payments.storage.stored_state import StoredState, open_stored_state, read_surviving_state
from mesh.payments.storage.stores import DAMAGE_ADVICE
from mesh.payments.views.night.assemble import NightReporter
from mesh.payments.views.night.backend_status import BackendStatus
from mesh.payments.views.night.backends import BackendsSection
from mesh.payments.views.night.faults import LocalState, StoredHoldings
from mesh.payments.views.night.presence import presence_section
from mesh.payments.views.night.report import NightReport, Problem, Severity
from mesh.payments.views.night.scope import NightChoice
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.damage import DAMAGE_CODE
from mesh.shell.system.clock import unix_ms
from mesh.values import replace

_REPORT_ACCOUNTS_MAX: Final = 4096
"""Each section of a report reads the same replaced, adjusted and disputed wristbands."""


@contextmanager
def open_holdings(directory: Path) -> Iterator[StoredHoldings]:
    """Read a device's logs without changing them. The device may be running."""
    root, certificate = read_device_certificates(directory)
    if Role.SETTLEMENT in certificate.roles:
        (point,) = entry_points(group="tapmesh.holdings", name="settlement")  # `mesh` does not import `gateway`.
        with point.load()(directory, certificate, root) as holdings:
            yield holdings
    else:
        with open_stored_state(directory) as state:
            state.fold_money()
            yield state


def read_night(directory: Path, night: NightChoice | None = None, *, closing: bool = False) -> NightReport:
    """Report on a night with its own figures, or by default on the current one with those of the whole event.

    A damaged store is read as far as possible. Its report is incomplete, and has a problem with `DAMAGE_CODE`.
    """
    if Role.SETTLEMENT in read_device_certificates(directory)[1].roles:
        with open_night(directory) as (_, reporter):
            return reporter.report(night, night_only=night is not None, closing=closing)
    now_ms, live = unix_ms(), live_status(directory)

    def read(state: StoredState) -> tuple[NightReport, list[str]]:
        state.fold_money()
        reporter = _reporter(directory, state, now_ms, live)
        return reporter.report(night, night_only=night is not None, closing=closing), state.stores.problems

    report, damage = read_surviving_state(directory, read)
    if not damage:
        return report
    problems = (Problem(DAMAGE_CODE, Severity.BLOCKING, report.observer.name, text, DAMAGE_ADVICE) for text in damage)
    return replace(
        report,
        is_complete=False,
        verdict="a store is partly unreadable, so entries may be missing",
        earlier_nights=tuple(replace(earlier, is_complete=False) for earlier in report.earlier_nights),
        problems=(*problems, *report.problems),
    )


def read_backends(directory: Path) -> tuple[BackendStatus, ...]:
    """Return only the backends of a ledger's night report, which is much less work."""
    now_ms = unix_ms()
    live = live_status(directory)
    with open_holdings(directory) as holdings:
        return BackendsSection(holdings, presence_section(holdings, now_ms, live), now_ms).rows(())


@contextmanager
def open_night(directory: Path) -> Iterator[tuple[StoredHoldings, NightReporter]]:
    """Keep a device's logs open, for reports on any of their nights."""
    now_ms, live = unix_ms(), live_status(directory)
    with open_holdings(directory) as holdings:
        yield holdings, _reporter(directory, holdings, now_ms, live)


def _reporter(directory: Path, holdings: StoredHoldings, now_ms: int, live: dict[str, Any] | None) -> NightReporter:
    holdings.views.cards.reset_account_cache(_REPORT_ACCOUNTS_MAX)
    # A running program measures the space that it may use itself.
    disk = None if live is not None and "faults" in live else disk_faults(shutil.disk_usage(directory).free)
    is_metered = live is None and is_set_metered(directory)
    local = LocalState(holdings.quotas.all(), str(directory.absolute()), disk, is_metered)
    return NightReporter(holdings, now_ms, live, local)
