"""The office's HTTP server: access checks, routing, and the responses for pages, jobs and downloads.

A POST is always answered with a redirect to its job, so reloading a page never repeats an action.
"""

import secrets
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from functools import partial
from http import HTTPStatus
from typing import Final
from urllib.parse import quote, urlencode

import trio

from gateway.office import manual
from gateway.office.access import FormTokens, LocalAccess, SharedAccess, remember_language
from gateway.office.backup_archive import BackupTooLarge
from gateway.office.form_data import TEXT_BYTES_MAX, BadForm, FormData, SpooledForm, parse_form
from gateway.office.handlers import Done, Download, Page, Routes, Visit, render
from gateway.office.jobs import Failed, Job, Jobs, Preview
from gateway.office.language import TRANSLATED_PAGES
from gateway.office.navigation import build_navigation
from gateway.office.office import Office
from gateway.office.progress import describe_failure
from gateway.office.replica import StillLoading
from gateway.office.restore import RESTORE_ROUTE, receive_backup
from gateway.office.roles import User
from gateway.office.sync import CONNECTED
from mesh.errors import LocalError, StorageError
from mesh.limits import DASHBOARD_CONNECTIONS_MAX, TICKET_FILE_BYTES_MAX, WORKBOOK_BYTES_MAX
from mesh.messages import _
from mesh.payments.service.status_text import format_duration
from mesh.values import replace
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import BodyRefused, Request, Response, Spool
from mesh.web.origin import is_same_origin
from mesh.web.pages import PAGE_HEADERS, load_files
from mesh.web.server import serve_client

BODY_BYTES_MAX: Final = max(WORKBOOK_BYTES_MAX, TICKET_FILE_BYTES_MAX) + TEXT_BYTES_MAX
JOB_WAIT_S: Final = 0.9
"""A slower job gets a progress page."""
HEADERS: Final = {
    **PAGE_HEADERS,
    "content-security-policy": PAGE_HEADERS["content-security-policy"].replace(
        "form-action 'none'", "form-action 'self'"
    ),
    "referrer-policy": "same-origin",  # With "no-referrer", browsers send "Origin: null".
    "cross-origin-opener-policy": "same-origin",
}
_HTML: Final = "text/html; charset=utf-8"
_CONFIRMATION_FIELDS: Final = {"_token", "_page", "_form", "job"}
_FILES: Final = (
    *("office.css", "forms.css", "books.css", "overview.css", "menu.css"),
    *("office.js", "drafts.js", "menu.js", "menu_paste.js", "sold_out.js"),
)


class OfficeServer:
    """The server of one listener. Each has its own limits, so that the network cannot lock the organiser out."""

    def __init__(self, office: Office, routes: Routes, access: LocalAccess | SharedAccess, jobs: Jobs) -> None:
        self._office, self._routes, self._access, self._jobs = office, routes, access, jobs
        self._form_tokens, self._uploading = FormTokens(), trio.Semaphore(2)
        self._instance = secrets.token_hex(4)
        """Tells open pages of a restart, after which their form tokens are invalid."""
        self._manual = manual.Manual(manual.DIRECTORIES if isinstance(access, LocalAccess) else ())
        self._files = load_files("gateway.office", {f"/{name}": name for name in _FILES})

    async def serve(self, listeners: Sequence[trio.abc.Listener[trio.abc.Stream]]) -> None:
        serve = partial(
            serve_client,
            handle=self._respond,
            refuse=self._refuse,
            body_bytes_max=BODY_BYTES_MAX,
            limit=ConnectionLimit(DASHBOARD_CONNECTIONS_MAX),
            reserve=self._reserve,
        )
        await trio.serve_listeners(serve, list(listeners))

    def _reserve(self, request: Request, body_bytes: int) -> AbstractAsyncContextManager[object]:
        """Let no stranger use the memory or the turn of an upload."""
        is_backup = (request.method, request.path) == ("POST", RESTORE_ROUTE)
        if body_bytes <= TEXT_BYTES_MAX and not is_backup:
            return nullcontext()
        if isinstance(refusal := self._check_sender(request) or self._authorise(request), Response):
            raise BodyRefused(refusal)
        return self._spool_backup(request, body_bytes) if is_backup else self._uploading

    @asynccontextmanager
    async def _spool_backup(self, request: Request, body_bytes: int) -> AsyncIterator[Spool]:
        try:
            with receive_backup(self._office.venue, request.headers.get("content-type", ""), body_bytes) as spool:
                yield spool
        except BadForm as error:
            raise BodyRefused(self._refuse(HTTPStatus.BAD_REQUEST, str(error))) from error
        except (LocalError, StorageError) as error:
            status = HTTPStatus.REQUEST_ENTITY_TOO_LARGE if isinstance(error, BackupTooLarge) else HTTPStatus.CONFLICT
            raise BodyRefused(self._refuse(status, str(error))) from error

    def _check_sender(self, request: Request) -> Response | None:
        """Return a refusal if the headers call for one."""
        if not self._access.accepts_host(request):
            return self._refuse(HTTPStatus.MISDIRECTED_REQUEST, f"open the office at {self._access.address}")
        if request.method not in {"GET", "POST"}:
            return replace(self._refuse(HTTPStatus.METHOD_NOT_ALLOWED, "unsupported method"), allow="GET, HEAD, POST")
        if not is_same_origin(request, self._access.scheme):
            return self._refuse(HTTPStatus.FORBIDDEN, "this request came from another site. Nothing was changed")
        return None

    def _authorise(self, request: Request) -> User | Response:
        """Return the user if their role has the route, or else a refusal."""
        if (user := self._access.identify(request)) is None:
            return self._sign_in_page(request, self._access.signed_out if request.method == "POST" else "")
        if "pair" in request.query:
            reason = _("this browser is already paired as {name}. The organiser must remove that pairing first")
            return self._refuse(HTTPStatus.CONFLICT, reason.format(name=user.name), request)
        if (request.method, request.path) == ("GET", "/") and user.home != "/":
            return _redirect(user.home)
        if user.may(request.method, request.path):
            return user
        reason = _("the role {role} does not allow this. Ask the organiser").format(role=user.role.label)
        return self._refuse(HTTPStatus.FORBIDDEN, reason, request)

    async def _respond(self, request: Request) -> Response:
        try:
            response = self._check_sender(request) or self._respond_to_anyone(request) or await self._route(request)
        except BadForm as error:
            return self._refuse(HTTPStatus.BAD_REQUEST, str(error))
        return remember_language(request, response)

    def _respond_to_anyone(self, request: Request) -> Response | None:
        if request.method == "POST":
            return self._sign_in(request) if request.path == "/sign-in" else None
        if request.path.startswith(manual.PREFIX):
            return self._manual.response(request.path) or self._refuse(HTTPStatus.NOT_FOUND, "there is no such page")
        return _redirect("/") if request.path == "/sign-in" else self._files.get(request.path)

    def _sign_in(self, request: Request) -> Response:
        """Accept a token, or the address that ends with it."""
        if self._access.identify(request):
            return _redirect("/")
        typed = parse_form(request.headers.get("content-type", ""), request.body).text("token")
        if cookie := self._access.sign_in(typed.rpartition("#")[2]):
            return _redirect_with_cookie("/", cookie)
        return self._sign_in_page(request, self._access.wrong_token)

    async def _route(self, request: Request) -> Response:
        if isinstance(user := self._authorise(request), Response):
            return user
        if request.method == "POST":
            return self._post(request, user)
        if request.path == "/job":
            return await self._job_page(request, user)
        return await trio.to_thread.run_sync(self._page, request, user, abandon_on_cancel=True)

    def _post(self, request: Request, user: User) -> Response:
        spool = request.spool if isinstance(request.spool, SpooledForm) else None
        data = parse_form(request.headers.get("content-type", ""), request.body) if spool is None else spool.finish()
        if not self._form_tokens.is_valid(user, data.text("_token")):
            reason = _("this form has expired. Nothing was changed: reload its page")
            return self._refuse(HTTPStatus.FORBIDDEN, reason, request)
        if request.path == "/lock" and isinstance(self._access, LocalAccess):
            return _redirect_with_cookie("/", self._access.lock())
        if request.path == "/confirm":
            answers = {name: values for name, values in data.fields.items() if name not in _CONFIRMATION_FIELDS}
            return _redirect("/job", id=self._jobs.confirm(data.text("job"), user, answers))
        if request.path not in self._routes.actions:
            return self._refuse(HTTPStatus.NOT_FOUND, "there is no such form")
        if detour := self._detour(request.path):
            return _redirect(detour)
        job = Job(user, request.path, self._routes.actions[request.path], data, self._form_page(data))
        if spool is not None and data.large_file is not None:
            spool.is_kept = True
            # The digest omits this file, and after a refusal the same form may come back with another.
            return _redirect("/job", id=self._jobs.submit(job.id, job))
        return _redirect("/job", id=self._jobs.submit((request.path, data.digest()), job))

    def _form_page(self, data: FormData) -> str:
        back = data.text("_page")
        return back if back.partition("?")[0] in self._routes.pages and back.isascii() and back.isprintable() else "/"

    def _detour(self, path: str) -> str | None:
        """Allow nothing but creating, restoring or opening an event until one is open."""
        is_first_page = path in {"/create", "/create/open", RESTORE_ROUTE}
        if self._office.is_open:
            return "/" if is_first_page else None
        return None if is_first_page else "/create"

    async def _job_page(self, request: Request, user: User) -> Response:
        job = self._jobs.get(request.query.get("id", ""), user)
        if job is None:
            reason = _("this result is no longer available. Check the page before you retry")
            return self._refuse(HTTPStatus.GONE, reason, request)
        with trio.move_on_after(JOB_WAIT_S):
            await job.finished.wait()
        page = Page("progress.html", progress=job.progress, next=f"/job?id={job.id}&waited")
        match job.outcome:
            case None:
                pass
            case Done(to=to):
                return _redirect(to or job.back, job=job.id)
            case Failed():
                return _redirect(job.back, job=job.id)
            case Download() as download if "waited" in request.query:
                page = Page("download.html", download=download, job=job)  # Or the progress page would stay.
            case Download() as download:
                return _download(download)
            case Preview() as preview:
                page = Page("preview.html", preview=preview, job=job, back=self._form_address(job))
            case Page() as result:
                page = Page(result.template, **result.context, shown_job=job.id)
        return self._render(page, request, Visit(self._office, user, {}), here=job.back)

    def _form_address(self, job: Job) -> str:
        """Return the address of a job's form, filled in as it was submitted. It may be on an earlier job's page."""
        if earlier := self._jobs.get(job.data.text("_job"), job.owner):
            return _with_query("/job", id=earlier.id, job=job.id)
        return _with_query(job.back, job=job.id)

    def _page(self, request: Request, user: User) -> Response:
        visit = Visit(self._office, user, request.query)
        try:
            self._office.open_if_created()
            if detour := self._detour(request.path):
                return _redirect(detour)
            if request.path not in self._routes.pages:
                return self._refuse(HTTPStatus.NOT_FOUND, "there is no such page")
            if self._office.is_open and self._office.config is None:
                with visit.replica():
                    pass  # Templates need the currency.
            result = self._routes.pages[request.path](visit)
            return _download(result) if isinstance(result, Download) else self._render(result, request, visit)
        except StillLoading as loading:
            return self._render(Page("progress.html", progress=loading.progress), request, visit)
        except Exception as failure:  # noqa: BLE001  # The user must learn of every failure, including a bug.
            page = Page("error.html", message=describe_failure(failure))
            return replace(self._render(page, request, visit), status=HTTPStatus.UNPROCESSABLE_ENTITY)

    def _render(self, page: Page, request: Request, visit: Visit, here: str | None = None) -> Response:
        office, job = self._office, self._jobs.get(request.query.get("job", ""), visit.user)
        query = urlencode({name: value for name, value in request.query.items() if name not in {"job", "lang"}})
        synced_at = office.sync.synced_at if visit.shown is None else visit.shown.synced_at
        here = here or request.path + (f"?{query}" if query else "")
        route = here.partition("?")[0]
        frame = {
            "here": here,
            "help": self._manual.link(route),
            "navigation": build_navigation(visit.user, route),
            "form_token": partial(self._form_tokens.issue, visit.user),
            "has_navigation": self._detour("/") is None,
            "duration": format_duration,
            "hosting": office.hosting,
            "sync_state": (sync_state := office.sync.state),
            "is_connected": sync_state == CONNECTED,
            "instance": self._instance,
            "now_ms": int(1000 * time.time()),
            "is_refresh": "x-refresh" in request.headers,
            "refresh_s": office.loader.refresh_s,
            "is_starting": office.is_starting,
            "silent_bars": office.silent_bars,
            "open_cases": office.open_cases if visit.user.may("GET", "/cases") else 0,
            "is_restored": office.is_open and office.is_restored,
            "age_s": None if synced_at is None else max(0, int(time.time() - synced_at)),
            "done": job.outcome if job and isinstance(job.outcome, Done) else None,
            "failed": job if job and isinstance(job.outcome, Failed) else None,
            "draft": job.data.without_secrets() if job and isinstance(job.outcome, Failed | Preview) else None,
            "shown_job": None,
        }
        language = self._access.language(request) if request.path in TRANSLATED_PAGES else None
        html = render(office, visit.user, page.template, frame | page.context, language)
        return Response(HTTPStatus.OK, _HTML, html.encode("utf-8", "replace"), headers=HEADERS)

    def _sign_in_page(self, request: Request, error: str) -> Response:
        return self._public_page(HTTPStatus.FORBIDDEN, self._access.sign_in_page(request), error, request)

    def _refuse(self, status: int, reason: str, request: Request | None = None) -> Response:
        """Pass the `request` only with a reason that is translated."""
        return self._public_page(status, Page("error.html"), reason, request)

    def _public_page(self, status: int, page: Page, message: str, request: Request | None) -> Response:
        """Render a page that says nothing about the event."""
        context = {"message": message, "config": None, "has_navigation": False, "done": None, "failed": None}
        links = {"here": "/", "help": self._manual.link("/sign-in")}
        language = None if request is None else self._access.language(request)
        html = render(self._office, None, page.template, {**context, **page.context, **links}, language)
        return Response(status, _HTML, html.encode(), headers=HEADERS)


def _with_query(address: str, **query: str) -> str:
    address, _, fragment = address.partition("#")
    if query:
        address += ("&" if "?" in address else "?") + urlencode(query)
    return f"{address}#{fragment}" if fragment else address


def _redirect(address: str, **query: str) -> Response:
    return Response(HTTPStatus.SEE_OTHER, _HTML, b"", headers={**HEADERS, "location": _with_query(address, **query)})


def _redirect_with_cookie(address: str, cookie: str) -> Response:
    response = _redirect(address)
    return replace(response, headers={**response.headers, "set-cookie": cookie})


def _download(download: Download) -> Response:
    headers = {**HEADERS, "content-disposition": f"attachment; filename*=UTF-8''{quote(download.name, safe='')}"}
    if isinstance(download.content, bytes):
        return Response(HTTPStatus.OK, download.content_type, download.content, headers=headers)
    file, on_last_chunk = download.content, download.on_complete
    return Response(HTTPStatus.OK, download.content_type, b"", headers=headers, file=file, on_last_chunk=on_last_chunk)
