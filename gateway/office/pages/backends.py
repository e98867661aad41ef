"""Backends: what each lacks, its rejected events, and the buttons to retry or remove it."""

from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from mesh.office.backends import remove_backend, retry_backend
from mesh.payments.formats.currency import Currency
from mesh.payments.views.night.backend_status import BACKEND_HEADINGS
from mesh.payments.views.night.wording import Wording

routes = Routes()


@routes.page("/backends")
def backends(visit: Visit) -> Page:
    with visit.replica(with_stores=False) as replica:
        report = replica.report
    wording = Wording(Currency(report.currency, report.exponent), report.unix_ms)
    return Page("backends.html", backends=report.backends, headings=BACKEND_HEADINGS, wording=wording)


@routes.action("/backends/retry", "Requesting a retry")
def retry(form: Submission) -> Done:
    return Done(retry_backend(form.venue, form.text("backend")))


@routes.action("/backends/remove", "Removing the backend")
def remove(form: Submission) -> Done:
    def review(effect: str) -> None:
        form.confirm("text_preview.html", button="Remove", title="Remove the backend?", lines=[effect])

    return Done(remove_backend(form.venue, form.text("backend"), review))
