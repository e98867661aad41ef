"""The names and signs of a wristband's taps on pages. The documents of `tapmesh cases` have neither."""

from collections.abc import Iterable

from gateway.office.latest_payments import receipt_label
from gateway.office.text.cases import describe_operation
from gateway.office.text.cases_json import Fields
from mesh.messages import capitalise
from mesh.payments.views.wristbands.cases import CaseSource, branch_name
from mesh.payments.views.wristbands.movements import account_history


class TapWording:
    """Describes the taps of some wristbands, given as their documents."""

    def __init__(self, source: CaseSource, cards: Iterable[bytes]) -> None:
        self._labels: dict[str, str] = {}
        self._deltas_minor: dict[str, int] = {}
        for movement in (one for card in cards for one in account_history(source, card).movements):
            for tap in movement.taps:
                name = branch_name(tap.written)
                self._deltas_minor[name] = tap.delta_minor
                if (receipt := movement.receipt) is not None:
                    total_minor = sum(line.gross_minor for line in receipt.order.lines)
                    self._labels[name] = receipt_label(total_minor, is_refund=bool(receipt.about))

    def label(self, tap: Fields) -> str:
        """Return the name that the payment has among the latest payments."""
        return capitalise(self._labels.get(tap["name"]) or describe_operation(tap))

    def delta_minor(self, tap: Fields) -> int | None:
        """Return the change of the balance, or None if the tap does not count."""
        return self._deltas_minor.get(tap["name"])
