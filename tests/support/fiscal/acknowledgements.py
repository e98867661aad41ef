"""Builds the fiscal acknowledgement of a log."""

from typing import Final

from mesh.payments.formats.fiscal_mark import FiscalMark, FiscalState
from tests.support.factory import EnrolledDevice

SYSTEM: Final = "0190c2a1-7d5e-7c3b-9f10-3a5b8c7d9e01"
RECORD: Final = "0190c2b3-1a2b-7c3d-8e4f-5a6b7c8d9e0f"
SIGNATURE: Final = "c2lnbmF0dXJl" * 5


def mark_about(register: EnrolledDevice) -> FiscalMark:
    """Return an acknowledgement of the register's first 412 sales."""
    return FiscalMark(
        register.certificate.serial,
        412,
        SYSTEM,
        bytes(range(16)),
        901,
        RECORD,
        SIGNATURE,
        FiscalState.LIVE,
        1_783_191_005_000,
        1_783_191_004_000,
    )
