"""Submitted forms run as jobs: one at a time, once each, and whether or not the browser waits."""

from __future__ import annotations

import secrets
import time
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from typing import Final, TypeAlias

import trio

from gateway.office.form_data import FormData
from gateway.office.handlers import Action, Done, Download, NeedsConfirmation, Page, Submission
from gateway.office.office import Office
from gateway.office.progress import Progress, describe_failure
from mesh.shell.system.runtime import first_error

JOBS_KEPT_MAX: Final = 100
UPLOAD_BYTES_KEPT_MAX: Final = 64 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class Failed:
    message: str


@dataclass(frozen=True, slots=True)
class Preview:
    html: str
    button: str


Outcome: TypeAlias = Done | Page | Download | Failed | Preview


@dataclass(slots=True)
class Job:
    action: Action
    data: FormData
    back: str
    """The address of the page with the form."""
    confirmed: str | None = None
    id: str = field(default_factory=lambda: secrets.token_hex(8))
    progress: Progress = field(default_factory=lambda: Progress("Waiting for the previous change"))
    finished: trio.Event = field(default_factory=trio.Event)
    outcome: Outcome | None = None


class Jobs:
    def __init__(self, office: Office, nursery: trio.Nursery) -> None:
        self._office, self._nursery = office, nursery
        self._turn = trio.CapacityLimiter(1)
        self._jobs: dict[str, Job] = {}
        self._ids: dict[object, str] = {}
        """Outlives the jobs, so that a form stays used after its result is forgotten."""

    def get(self, job_id: str) -> Job | None:
        return self._jobs.get(job_id)

    def submit(self, key: object, job: Job) -> str:
        """Start a job unless one with this key was ever started. Return the id of whichever has the key."""
        if self._ids.setdefault(key, job.id) == job.id:
            self._forget_old_jobs()
            self._jobs[job.id] = job
            self._nursery.start_soon(self._run, job)
        return self._ids[key]

    def confirm(self, job_id: str) -> str:
        """Run the action of a preview again, to apply it. Return the id of that job."""
        job = self.get(job_id)
        if job is None or not isinstance(job.outcome, Preview):
            return self._ids.get(job_id, job_id)
        return self.submit(job_id, Job(job.action, job.data, job.back, job.outcome.html))

    def _forget_old_jobs(self) -> None:
        upload_bytes = 0
        for age, job in enumerate(reversed(list(self._jobs.values()))):
            upload_bytes += sum(map(len, job.data.files.values()))
            if job.finished.is_set() and (age >= JOBS_KEPT_MAX or upload_bytes > UPLOAD_BYTES_KEPT_MAX):
                del self._jobs[job.id]

    async def _run(self, job: Job) -> None:
        job.outcome = await trio.to_thread.run_sync(self._execute, job, limiter=self._turn)
        if not isinstance(job.outcome, Preview):
            job.data = replace(job.data, files={})
            self._office.changed_at = time.monotonic()  # Even a failed action may have changed something.
        job.finished.set()

    def _execute(self, job: Job) -> Outcome:
        job.progress.label = job.action.label
        try:
            with nullcontext() if job.confirmed is None else self._office.sync.paused():
                return job.action.run(Submission(self._office, job.data, job.progress, job.confirmed))
        except Exception as failure:  # noqa: BLE001  # The user must learn of every failure, including a bug.
            if isinstance(stop := first_error(failure), NeedsConfirmation):
                return Preview(stop.html, stop.button)
            return Failed(describe_failure(failure))
