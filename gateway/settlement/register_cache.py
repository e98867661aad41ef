"""``settlement-takings.cache``: each register's part of the JSON report, so that it is read once after a change.

The figures come from the ledger's own rows, like those of a report without the cache, and never from the night
report's views. Each is stored with a digest of all that it depends on. The file can always be deleted.
"""

import json
import zlib
from collections.abc import Container
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from gateway.settlement.accounting.drawers import drawer_fields
from gateway.settlement.accounting.sales_journal import LedgerRegister
from gateway.settlement.accounting.takings import compute_takings
from gateway.settlement.accounting.venue_ledger import VenueLedger
from mesh.core.certificate import DeviceCertificate
from mesh.core.row_format import RowFormat
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.night.scope import WHOLE_EVENT
from mesh.payments.views.sales.takings import SUMMED_FIELDS, Takings
from mesh.shell.system.files import replace_advisory_file
from mesh.shell.system.lock import try_locking
from mesh.shell.system.process import belongs_to_another_user
from mesh.version import VERSION

CACHE_FILE: Final = "settlement-takings.cache"
SAVED_ENTRIES_MIN: Final = 4_000
"""The file is rewritten if that spares the next report this many entries."""
_LOCK_FILE: Final = "settlement-takings.lock"
_TAKINGS_ROW: Final = RowFormat(Takings, SUMMED_FIELDS)


class RegisterTotals(NamedTuple):
    register: DeviceCertificate
    takings: Takings
    cash: list[dict[str, object]]
    """See :func:`drawer_fields`."""


def sum_register(register: LedgerRegister) -> RegisterTotals:
    report = compute_takings(register.shifts(WHOLE_EVENT))
    return RegisterTotals(register.certificate, report.total(), drawer_fields(report))


def cached_totals(ledger: VenueLedger, directory: Path, omitted: Container[int] = ()) -> list[RegisterTotals]:
    """Return :func:`sum_register` of each register, and update the file. The `omitted` serials are not read."""
    saved, kept, totals, entries_read = _load(directory), {}, [], 0
    for register in ledger.reports.registers():
        key = register.digest.hex()
        row = saved.get(key)
        if row is None and register.certificate.serial not in omitted:
            row = _encode(sum_register(register))
            entries_read += register.entries
        if row is not None:
            kept[key] = row
            totals.append(_decode(register.certificate, row))
    if entries_read >= SAVED_ENTRIES_MIN:
        _save(directory, kept)
    return totals


def _encode(totals: RegisterTotals) -> list[Any]:
    return [_TAKINGS_ROW.encode(totals.takings), list(totals.takings.by_method.items()), totals.cash]


def _decode(register: DeviceCertificate, row: list[Any]) -> RegisterTotals:
    amounts, by_method, cash = row
    takings = _TAKINGS_ROW.decode(amounts)
    takings.by_method.update({PaymentMethod(method): minor for method, minor in by_method})
    return RegisterTotals(register, takings, cash)


def _load(directory: Path) -> dict[str, list[Any]]:
    """Another release may sum differently, so its figures are ignored."""
    with suppress(OSError, zlib.error, ValueError, TypeError):
        version, rows = json.loads(zlib.decompress((directory / CACHE_FILE).read_bytes()))
        if version == [VERSION, list(SUMMED_FIELDS)]:
            return dict(rows)
    return {}


def _save(directory: Path, rows: dict[str, list[Any]]) -> None:
    if belongs_to_another_user(directory.stat()):
        return
    with suppress(OSError), try_locking(directory / _LOCK_FILE) as is_ours:
        if is_ours:
            data = json.dumps([[VERSION, SUMMED_FIELDS], rows]).encode()
            replace_advisory_file(directory / CACHE_FILE, zlib.compress(data))  # It adds a checksum.
