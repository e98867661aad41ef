"""The names under which reports list registers and cashiers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final

from mesh.core.certificate import DeviceCertificate

_FINGERPRINT_CHARS: Final = 4


def register_suffixes(registers: Collection[DeviceCertificate]) -> dict[int, str]:
    """Return, by serial, the text that tells a register from others with its name. It is usually empty."""
    uses = Counter((one.name, one.receipt_series) for one in registers)

    def suffix(register: DeviceCertificate) -> str:
        if uses[register.name, register.receipt_series] > 1:  # Earlier releases issued no receipt series.
            return f" ({register.fingerprint[:_FINGERPRINT_CHARS]})"
        return "" if register.receipt_series == 1 else f" (series {register.receipt_series})"

    return {register.serial: suffix(register) for register in registers}


def cashier_label(names: Mapping[int, str], number: int) -> str:
    """Return a cashier's name, or else the number: an archive has no staff list. Empty if nobody had signed in."""
    return names.get(number) or (f"Cashier {number}" if number else "")
