"""Starting and stopping a rehearsal."""

import trio

from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from mesh.errors import LocalError

routes = Routes()


@routes.page("/rehearsal")
def rehearsal_page(visit: Visit) -> Page:
    with visit.replica(with_stores=False) as replica:
        return Page("rehearsal.html", rehearsal=visit.office.rehearsal, prices=replica.prices)


@routes.action("/rehearsal/start", "Starting the rehearsal")
def start(form: Submission) -> Done:
    if not form.text("bar").isprintable():
        raise LocalError("choose a bar from the list")
    trio.from_thread.run_sync(form.office.rehearsal.start, form.text("bar"))
    return Done("Nothing in the rehearsal is real money.", to="/rehearsal")


@routes.action("/rehearsal/stop", "Stopping the rehearsal")
def stop(form: Submission) -> Done:
    trio.from_thread.run_sync(form.office.rehearsal.stop)
    return Done("The rehearsal is over, and its sales are deleted.")
