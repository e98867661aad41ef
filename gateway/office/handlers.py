"""What a page's handlers receive and return. Handlers block, and run in worker threads."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import IO

from gateway.office.buttons import with_buttons
from gateway.office.form_data import FormData
from gateway.office.language import TRANSLATED_PAGES, language_context, translate
from gateway.office.office import Office
from gateway.office.replica import Replica
from gateway.office.roles import ORGANISER, User
from mesh.errors import LocalError
from mesh.limits import WORKBOOK_BYTES_MAX
from mesh.messages import capitalise, with_full_stop
from mesh.office.spreadsheets.workbook import is_workbook
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.remedies import is_caution
from mesh.web.templates import render_template


class Page:
    """A template and its values. An action that changes the event includes a `summary`, as `Done` describes it."""

    def __init__(self, template: str, /, **context: object) -> None:
        self.template, self.context = template, context


@dataclass(frozen=True, slots=True)
class Download:
    name: str
    content_type: str
    content: bytes | Path | IO[bytes]
    """An open file is closed once it is sent, so only a page may return one: a job's result can be fetched again."""
    on_complete: Callable[[], None] | None = None
    """Called unless the browser aborts the download of a file."""


class Done:
    """A successful action. Its lines and links appear on the page `to`, by default the one with the form.

    The first line is its summary: one sentence that says who gets what. Changes keeps it, so it must make sense on
    its own, and have no PIN, code or bank details. `logged` is a longer summary for Changes to keep instead.
    """

    def __init__(
        self, *lines: str, to: str | None = None, links: Mapping[str, str] | None = None, logged: str | None = None
    ) -> None:
        self.lines, self.to, self.links, self.logged = lines, to, links or {}, logged


class NeedsConfirmation(Exception):
    """An action has stopped to show a preview."""

    def __init__(self, html: str, button: str, *, is_question: bool = False) -> None:
        super().__init__(button)
        self.html, self.button, self.is_question = html, button, is_question


@dataclass(slots=True)
class Visit:
    """A request for a page."""

    office: Office
    user: User
    query: Mapping[str, str]
    shown: Replica | None = None
    """The snapshot that the page is based on."""

    @property
    def venue(self) -> Path:
        return self.office.venue

    @contextmanager
    def replica(self, *, with_stores: bool = True) -> Iterator[Replica]:
        """Borrow the latest snapshot. If there is none yet, the visitor gets a progress page instead."""
        with self.office.loader.read(self.office.changed_at.get(self.user, 0), with_stores=with_stores) as replica:
            self.shown = replica
            yield replica


@dataclass(frozen=True, slots=True)
class Submission:
    """A submitted form."""

    office: Office
    user: User
    data: FormData
    confirmed: str | None = None
    """The preview that the user has confirmed."""
    answers: Mapping[str, list[str]] = field(default_factory=dict)
    """The values of that preview's own controls."""

    @property
    def venue(self) -> Path:
        return self.office.venue

    def text(self, name: str) -> str:
        return self.data.text(name)

    def all(self, name: str) -> list[str]:
        return self.data.fields.get(name, [])

    def flag(self, name: str) -> bool:
        return bool(self.text(name))

    def upload(self, name: str, *, csv_bytes_max: int) -> bytes:
        """Return a text file or a workbook, each with its own size limit."""
        data = self.data.files.get(name)
        if data is None:
            raise LocalError("choose a file first")
        bytes_max = WORKBOOK_BYTES_MAX if is_workbook(data) else csv_bytes_max
        if len(data) > bytes_max:
            raise LocalError(f"the file has {len(data):,} bytes, but the limit is {bytes_max:,}. Nothing was changed")
        return data

    def sync(self) -> tuple[int, bool]:
        """Sync now. Return the number of devices reached, and whether the ledger was."""
        return self.office.sync.sync_now()

    def confirm(self, template: str, /, *, button: str = "Confirm", **context: object) -> None:
        """Return only if the user has confirmed exactly this preview. Otherwise stop the action and show it.

        On confirmation the action runs again from its start, so a preview is never applied to changed facts.
        """
        html = render(self.office, self.user, template, context)
        if html != self.confirmed:
            raise NeedsConfirmation(html, button)

    def ask(self, template: str, /, *, button: str, **context: object) -> None:
        """As :meth:`confirm`, for a question. The preview that follows it is not announced as a changed one."""
        html = render(self.office, self.user, template, context)
        if html != self.confirmed:
            raise NeedsConfirmation(html, button, is_question=True)


type PageHandler = Callable[[Visit], Page | Download]
type ActionHandler = Callable[[Submission], Done | Page | Download]


@dataclass(frozen=True, slots=True)
class Action:
    label: str
    run: ActionHandler
    first: Action | None = None
    """A step with a preview of its own, which must be done before this action starts."""


@dataclass(slots=True)
class Routes:
    """Handlers by path."""

    pages: dict[str, PageHandler] = field(default_factory=dict)
    actions: dict[str, Action] = field(default_factory=dict)

    def page(self, path: str) -> Callable[[PageHandler], PageHandler]:
        return lambda handler: self.pages.setdefault(path, handler)

    def action(self, path: str, label: str, first: Action | None = None) -> Callable[[ActionHandler], ActionHandler]:
        """Register the handler of a form. `label` heads its progress page."""
        return lambda handler: self.actions.setdefault(path, Action(label, handler, first)).run

    def include(self, other: Routes) -> None:
        self.pages |= other.pages
        self.actions |= other.actions


def render(
    office: Office, user: User | None, template: str, context: Mapping[str, object], language: str | None = None
) -> str:
    """Render a template with the names that all of them may use. Without a `language`, it offers only English."""
    config = office.config
    is_translated = language is not None
    language = language or "en"
    currency = None if config is None else config.currency.grouped()
    shared = {
        **language_context(language),
        "translated_pages": TRANSLATED_PAGES if is_translated else (),
        "config": config,
        "money": None if currency is None else lambda minor: translate(language, currency.format(minor)),
        "clock": format_local_minute,
        "user": user,
        "with_buttons": partial(with_buttons, user=user or ORGANISER, language=language),
        "is_caution": is_caution,
        "sentence": lambda text: capitalise(text if text.endswith("?") else with_full_stop(text)),
    }
    return render_template(__package__, template, **{**shared, **context})
