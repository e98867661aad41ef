"""The night report's warnings about conflicting lists."""

from collections.abc import Iterator

from mesh.payments.remedies import PublishPrices, PublishStaff, advise
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.remedies import at_office
from mesh.payments.views.night.report import Problem, Severity


def list_conflict_problems(views: DeviceViews) -> Iterator[Problem]:
    """Warn about price or staff lists that were published concurrently (:mod:`.views.lists.published`)."""
    lists = (("price list", views.catalogue, PublishPrices("FILE")), ("staff list", views.staff, PublishStaff("FILE")))
    for subject, view, publish in lists:
        if len(rivals := view.rivals()) > 1:
            text = (
                f"{len(rivals)} versions of the {subject} were published independently, by two offices or by a "
                "restored one. Bars use only one, so changes in the others are lost."
            )
            remedy = advise("Check the list that is in use. Then ", at_office(publish))
            occurrence = " ".join(version.digest.hex()[:8] for version in rivals)
            yield Problem("list_conflict", Severity.WARNING, subject, text, remedy, occurrence=occurrence)
