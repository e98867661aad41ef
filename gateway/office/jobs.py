"""Submitted forms run as jobs: once each, and whether or not the browser waits.

A job and its result belong to the user who submitted it. Each user's jobs run in order, and changes run one at a time.
"""

import secrets
import time
from collections import defaultdict
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import Final

import trio

from gateway.office.change_log import Change, record_change
from gateway.office.form_data import FormData
from gateway.office.handlers import Action, Done, Download, NeedsConfirmation, Page, Submission
from gateway.office.office import Office
from gateway.office.progress import Progress, describe_failure
from gateway.office.roles import User
from mesh.messages import _, render
from mesh.payments.remedies import Caution
from mesh.progress import use_display
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.output import log_to_stderr
from mesh.shell.system.runtime import first_error
from mesh.values import replace

JOBS_KEPT_MAX: Final = 100
UPLOAD_BYTES_KEPT_MAX: Final = 64 * 1024 * 1024
UNCHANGING_ROUTES: Final = {
    *("/sales/balances", "/traders/due", "/tickets/books", "/tickets/upload", "/tickets/columns"),
    *("/payouts/claims", "/payouts/contacts", "/payouts/codes/check", "/settings/guest-page"),
    *("/team/invite", "/team/cancel", "/rehearsal/start", "/rehearsal/stop", "/create/open"),
}
"""These forms do not change the event, so they hold up no other user, and are not in the list of changes."""
_FIRST_STEP_ROUTE: Final = "/closing/settle"


@dataclass(frozen=True, slots=True)
class Failed:
    message: str


@dataclass(frozen=True, slots=True)
class Preview:
    html: str
    button: str
    is_question: bool = False


type Outcome = Done | Page | Download | Failed | Preview


@dataclass(slots=True)
class Job:
    owner: User
    route: str
    action: Action
    data: FormData
    back: str
    """The address of the page with the form."""
    confirmed: Preview | None = None
    answers: dict[str, list[str]] = field(default_factory=dict)
    id: str = field(default_factory=lambda: secrets.token_hex(8))
    progress: Progress = field(default_factory=lambda: Progress(_("Waiting for the previous change")))
    finished: trio.Event = field(default_factory=trio.Event)
    outcome: Outcome | None = None


class Jobs:
    def __init__(self, office: Office, nursery: trio.Nursery) -> None:
        self._office, self._nursery = office, nursery
        self._turn = trio.Lock()
        self._queues = defaultdict[User, trio.Lock](trio.Lock)
        self._jobs: dict[str, Job] = {}
        self._ids: dict[object, str] = {}
        """Outlives the jobs, so that a form stays used after its result is forgotten."""

    def get(self, job_id: str, user: User) -> Job | None:
        job = self._jobs.get(job_id)
        return job if job and job.owner == user else None

    def submit(self, key: object, job: Job) -> str:
        """Start a job unless one with this key was ever started. Return the id of whichever has the key."""
        if self._ids.setdefault(key, job.id) == job.id:
            self._forget_old_jobs()
            self._jobs[job.id] = job
            self._nursery.start_soon(self._run, job)
        return self._ids[key]

    def confirm(self, job_id: str, user: User, answers: dict[str, list[str]]) -> str:
        """Run the action of a preview again, to apply it. Return the id of that job."""
        job = self.get(job_id, user)
        key = (job_id, FormData(answers, {}).digest())
        if job is None or not isinstance(job.outcome, Preview):
            return self._ids.get(key, job_id)
        return self.submit(key, Job(user, job.route, job.action, job.data, job.back, job.outcome, answers))

    def _forget_old_jobs(self) -> None:
        upload_bytes = 0
        for age, job in enumerate(reversed(list(self._jobs.values()))):
            upload_bytes += sum(map(len, job.data.files.values()))
            if job.finished.is_set() and (age >= JOBS_KEPT_MAX or upload_bytes > UPLOAD_BYTES_KEPT_MAX):
                del self._jobs[job.id]

    async def _run(self, job: Job) -> None:
        is_change = job.route not in UNCHANGING_ROUTES
        if job.route.startswith("/team/"):  # A removal must not wait for anything.
            outcome = await trio.to_thread.run_sync(self._execute_and_record, job)
        else:
            async with self._queues[job.owner], self._turn if is_change else nullcontext():
                outcome = await trio.to_thread.run_sync(self._execute_in_order, job)
            if is_change and not isinstance(outcome, Preview):  # Even a failed action may have changed something.
                self._office.changed_at[job.owner] = time.monotonic()
        if not isinstance(outcome, Preview):
            job.data = job.data.without_files()
        job.outcome = outcome
        job.finished.set()

    def _execute_in_order(self, job: Job) -> Outcome:
        if job.action.first is not None:
            first = replace(job, route=_FIRST_STEP_ROUTE, action=job.action.first)
            # It changes nothing before its preview is confirmed.
            outcome = self._execute_and_record(first) if job.confirmed else self._execute(first)
            if not isinstance(outcome, Done):
                return outcome
            if job.confirmed:
                self._office.changed_at[job.owner] = time.monotonic()
            job.action = replace(job.action, first=None)
            job.confirmed = None
        return self._execute_and_record(job)

    def _execute_and_record(self, job: Job) -> Outcome:
        outcome = self._execute(job)
        is_rejected = isinstance(outcome, Failed) and job.confirmed is None
        if not (is_rejected or isinstance(outcome, Preview) or job.route in UNCHANGING_ROUTES):
            try:
                record_change(self._office.venue, _describe_change(job, outcome))
            except OSError as error:
                log_to_stderr(warning := f"{job.owner.name}'s change is missing from the list of changes: {error}.")
                if isinstance(outcome, Done):
                    outcome.lines += (Caution(warning),)
        return outcome

    def _execute(self, job: Job) -> Outcome:
        job.progress.label = job.action.label
        confirmed = None if job.confirmed is None else job.confirmed.html
        try:
            with (
                nullcontext() if confirmed is None else self._office.sync.paused(),
                use_display(job.progress.show_step),
            ):
                if not self._office.team.includes(job.owner):
                    return Failed("The pairing was removed before this could run.")
                return job.action.run(Submission(self._office, job.owner, job.data, confirmed, job.answers))
        except Exception as failure:  # noqa: BLE001  # The user must learn of every failure, including a bug.
            if isinstance(stop := first_error(failure), NeedsConfirmation):
                return Preview(stop.html, stop.button, stop.is_question)
            return Failed(describe_failure(failure))


def _describe_change(job: Job, outcome: Outcome) -> Change:
    """Keep only the action's summary. Its fields, preview, advice and errors may have a PIN or bank details."""
    match outcome:
        case Done(logged=str(summary)) | Done(lines=[summary, *_]) | Page(context={"summary": str(summary)}):
            title = render(summary, {})
        case Failed():
            title = f"Failed: {job.action.label}"
        case _:
            title = job.action.label
    return Change(unix_ms(), job.owner.name, job.owner.role.label, job.route, title, details=[])
