"""The names under which reports list registers, products and losses."""

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.payments.views.register.sales import OPEN_AMOUNT_LABEL
from mesh.payments.views.wristbands.losses import LossAccount, LossReason

CREDITS_LABEL: Final = "refunds without a receipt"
SALES_TITLE: Final = "Sales, deposits and tips"
CREDITS_TITLE: Final = "Credits and allowances"
"""Reports give these two totals the same titles as the Sales page does."""
UNPOSTED_LABEL: Final = "taps that are not posted"
_LOSS_LABELS: Final[Mapping[str, str]] = {
    LossAccount.LOSS: "Loss",
    LossAccount.SUSPENSE: "In suspense",
    LossAccount.BORNE_BY_VENUE: "Reimbursed by the venue",
    LossAccount.UNPOSTED: "Possible loss",
}
_PRODUCT_TITLES: Final = {
    OPEN_AMOUNT_LABEL: "Custom amounts",
    CREDITS_LABEL: "Credits without receipt",
    UNPOSTED_LABEL: "Taps not posted",
    "deposit": "Deposits",
    "tip": "Tips",
}
_FINGERPRINT_CHARS: Final = 4


def register_labels(registers: Collection[DeviceCertificate]) -> dict[int, str]:
    """Return, by serial, each register's name, with a suffix if others have or had that name."""
    uses = Counter((one.name, one.receipt_series) for one in registers)

    def suffix(register: DeviceCertificate) -> str:
        if uses[register.name, register.receipt_series] > 1:  # Earlier releases issued no receipt series.
            return f" ({register.fingerprint[:_FINGERPRINT_CHARS]})"
        return "" if register.receipt_series == 1 else f" (series {register.receipt_series})"

    return {register.serial: register.name + suffix(register) for register in registers}


def product_title(label: str) -> str:
    """Return the name of a product row in a text report. JSON and CSV keep the labels that were released."""
    return _PRODUCT_TITLES.get(label, label)


def rate_title(rate: int | None) -> str:
    """Return the name of a VAT rate, which is given in hundredths of a percent."""
    return "No VAT stated" if rate is None else f"{rate / 100:g} %"


def loss_label(account: str, reason: str) -> str:
    """Name the type of a loss. The two halves of a charge pass through the venue's account, and cancel out."""
    if reason == LossReason.CORRECTION:  # The venue may pay or receive it.
        return "Correction"
    return "Charged to the guest" if reason == LossReason.OWN_PURCHASES else _LOSS_LABELS.get(account, account)
