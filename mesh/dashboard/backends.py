"""The dashboard's section on backends."""

from mesh.dashboard import sections
from mesh.payments.formats.currency import Currency
from mesh.payments.views.night.backend_status import BackendState, BackendStatus
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.night.wording import Wording
from mesh.web.markup import Markup, tag


def render_backends(report: NightReport) -> Markup | None:
    if not report.backends:
        return None
    wording = Wording(Currency(report.currency, report.exponent), report.unix_ms)
    rows = (_render_row(backend, wording) for backend in report.backends)
    return sections.section("backends", "Backends", rows)


def _render_row(backend: BackendStatus, wording: Wording) -> Markup:
    name, state, lack, failure, devices = backend.cells(wording)
    status = tag("mark" if backend.state in {BackendState.BEHIND, BackendState.FAILING} else "span", state)
    facts = f"Lacks: {lack}. Last failure: {failure}. Delivered by {devices}."
    return tag("article", tag("p", tag("b", name), " ", status), sections.note(facts))
