"""The closing summary of `tapmesh settlement summary`, from the office's replica."""

from __future__ import annotations

from gateway.office.handlers import Page, Routes, Visit
from gateway.office.progress import Progress
from gateway.office.replica import StillLoading
from gateway.settlement.reports import summary_text
from gateway.settlement.reports.summary import replica_summary

routes = Routes()


@routes.page("/summary")
def summary_page(visit: Visit) -> Page:
    with visit.replica() as replica:
        if isinstance(replica.sales, Progress):
            raise StillLoading(replica.sales)
        wristbands, (_, takings) = replica.reporter.money.wristbands, replica.sales.select("")
        summary = replica_summary(replica.holdings, replica.config, replica.report, wristbands, takings)
    tables = {
        "Paid in by guests": summary_text.paid_in_rows(summary),
        "Where it went": summary_text.use_rows(summary),
        "For information": summary_text.information_rows(summary),
    }
    return Page("summary.html", summary=summary, tables=tables, verdict=summary_text.verdict(summary))
