"""An evening that reaches every situation without chance.

A step names a method of `Evening`, and answers its choices. By default, the first guest buys soup at the first register
and pays by wristband, and a refund is for the whole of the latest sale.
"""

from tests.simulators.shell.checkout import TearPoint
from tests.support.choices import step

BAR, BAR_WITH_TILL, TILL = 1, 2, 3
ROUND = "order 3 beer, 2 fries, 1 sticker, tip 0.50", 3593
CUPS_BACK = "order 2 cup back", -400
_PART = {"wristband": {"pays_part": True, "part": 123}, "cash": {"cash": 200}, "voucher": {"voucher": 300}}


def _split_order(first, second, **answers):
    """Pay a part by one method, and the rest by another."""
    answers |= _PART[first]
    if second == "voucher":
        answers["voucher"] = 500  # More than the rest.
    return step("order", method=[first, second], **answers)


ORDERS = (
    step("order"),
    step("order", method="cash", cash=1000, station=BAR),
    step("order", method=["card", "card"], card_declined=True, station=BAR_WITH_TILL),
    step("order", order=("order gift, beer, cup back", 0)),
    step("order", order=("order staff, away, 2 fries, 1 wine, amount 1.20", 1642), method="cash", station=BAR),
    step("order", order=("order spilled, 1 soup", 0), station=BAR),
    step("order", order=("sale 12.34", 1234), method="cash", station=TILL),
    step("order", order=CUPS_BACK, method="cash", station=BAR),
    step("order", order=CUPS_BACK, station=BAR),
    _split_order("cash", "card", counts_during_order=True),
)
SPLIT_ORDERS = tuple(
    action
    for station, first in enumerate(_PART)
    for second in (*_PART, "card")
    if first != second
    for action in (_split_order(first, second, station=station), step("refund", station=station))
)
CANCELLATIONS = (
    step("order", cancels=True),
    step("order", method="cash", **_PART["cash"], cancels=[False, True]),
    step("order", method="voucher", cancels=[False, True]),
    step("order", **_PART["wristband"], cancels=[False, True]),
    step("order", **_PART["wristband"], cancels=[False, True], wristband_gone=True),
)
REFUNDS = (
    step("edit_staff", staff=("Anna", "Bert", "Cleo")),
    step("order"),
    step("refund", voids=True),
    _split_order("wristband", "cash"),
    step("refund", wristband_gone=True),
    step("order", order=CUPS_BACK, method="cash"),
    step("refund"),  # The guest pays.
    step("order", order=ROUND, method="cash"),
    step("refund", selection="1 beer"),
    step("refund", selection="fries", changes_cashier=True, cashier="Bert"),
    step("change_shift"),
    step("refund"),
    step("edit_staff", staff=("Cleo", "Dana", "Emil")),
)
TILLS = (
    step("top_up", amount=2002, station=TILL),
    step("correct_top_up", corrected=3006, station=TILL),
    step("correct_top_up", corrected=1001, station=TILL),
    step("correct_top_up", corrections=2, station=TILL),  # The second void is refused.
    step("top_up", by_card=True),
    step("correct_top_up"),
    step("top_up", by_card=True),
    step("correct_top_up", cancels=True),
    step("credit", amount=250, reason="goodwill"),
    step("top_up"),
    step("pay_out"),
    step("correct_top_up"),  # Refused, because the wristband has been used.
    step("top_up"),
    step("change_shift", stolen=500),
    step("correct_top_up"),  # Refused, because the shift has ended.
    step("top_up"),  # Before the next float.
    step("move_cash", unit=50, units=30),
    step("move_cash", unit=-50, units=7),
    step("x_report"),
)
INTERRUPTIONS = (
    step("move_cash", command_power_cut=True),
    step("order", tear_at=TearPoint.WRITING),
    step("order", tear_at=TearPoint.WRITING_WITHOUT_POWER),
    _split_order("cash", "wristband", restarts_during_order=True),
    step("order", method="cash", power_cut=[False, True]),
    step("top_up", power_cut=[False, True]),
    step("order", method="cash", cash=1000, loses_verdict=True, station=BAR),
    step("order", loses_verdict=True, station=BAR),
    step("top_up", loses_verdict=True, station=TILL),
)
SCRIPT = (*ORDERS, *SPLIT_ORDERS, *CANCELLATIONS, *REFUNDS, *TILLS, *INTERRUPTIONS)
