"""Renders the guests' pages in one language."""

import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import Final

from gateway.guest_page import texts
from gateway.guest_page.claims import WristbandClaims
from gateway.guest_page.ledger_reader import LedgerState
from gateway.guest_page.overview import Wording
from gateway.guest_page.settings import Organiser
from mesh.messages import _, render
from mesh.office.payouts.payee import Payee, PayeeField, format_iban
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.number import wristband_number
from mesh.translations import LANGUAGE_NAMES, shipped_catalogue
from mesh.web.http import Response
from mesh.web.pages import PAGE_HEADERS
from mesh.web.templates import render_template

HEADERS: Final[Mapping[str, str]] = {
    **PAGE_HEADERS,
    "content-security-policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; base-uri 'none'; form-action 'self'; "
        "frame-ancestors 'none'"
    ),
    "x-robots-tag": "noindex",
}
PAYEE_FIELDS: Final[tuple[PayeeField, ...]] = ("name", "account", "bic", "address")
SUBMISSION_BYTES: Final = 16


@dataclass(frozen=True, slots=True)
class Visit:
    """A request for a wristband whose access code was right."""

    claims: WristbandClaims
    ledger: LedgerState
    config: VenueConfig
    ticket: str
    """Replaces the access code in the following forms."""
    fragment: str
    """The URL fragment that opens this wristband."""


@dataclass(frozen=True, slots=True)
class Pages:
    language: str
    event: str
    organiser: Organiser
    address: str
    """The page's public address, or a relative one."""
    has_printed_codes: Callable[[], bool]

    def sign_in(self, status: int = HTTPStatus.OK, error: str = "", typed: Mapping[str, str] | None = None) -> Response:
        has_printed_codes = self.has_printed_codes()
        return self._render("sign_in.html", status, error=error, typed=typed or {}, has_printed_codes=has_printed_codes)

    def problem(self, status: int, message: str) -> Response:
        return self._render("problem.html", status, message=message, address=self.address)

    def overview(
        self,
        visit: Visit,
        now_ms: int,
        typed: Mapping[str, str] | None = None,
        invalid: PayeeField | None = None,
        *,
        is_sent: bool = False,
    ) -> Response:
        """`typed` fills in the claim form, in which the field `invalid` is marked.

        `is_sent` lets the browser forget its draft.
        """
        claims, wording = visit.claims, self._wording(visit)
        form = "claim" if not claims.open else "compete" if claims.own is None else "correct"
        notices, has_form = wording.notices(claims), claims.can_claim if typed is None else claims.accepts_claim
        if typed is not None and not has_form:
            notices.insert(0, wording.not_sent_notice())
        return self._render(
            "overview.html",
            HTTPStatus.OK if invalid is None else HTTPStatus.UNPROCESSABLE_ENTITY,
            visit,
            freshness=wording.freshness(claims.statement, visit.ledger, now_ms),
            notices=notices,
            history=wording.history(claims.statement),
            form=form if has_form else None,
            is_sent=is_sent,
            is_editing=typed is not None,
            typed={name: (typed or {}).get(name, "") for name in (*PAYEE_FIELDS, "email")},
            errors={} if invalid is None else {invalid: texts.PAYEE_ERRORS[invalid]},
        )

    def confirmation(self, visit: Visit, payee: Payee | None, email: str) -> Response:
        """The details travel back in hidden fields, so that the server keeps nothing before it is sealed."""
        details = {} if payee is None else {name: getattr(payee, name) for name in PAYEE_FIELDS}
        if payee is not None:
            details |= {"account": format_iban(payee.account), "email": email}
        submission = secrets.token_hex(SUBMISSION_BYTES)
        return self._render("confirmation.html", HTTPStatus.OK, visit, details=details, submission=submission)

    def _wording(self, visit: Visit) -> Wording:
        return Wording(visit.config.currency, self.language, self.organiser.zone(), self._contact())

    def _contact(self) -> str:
        return self.organiser.contact and _("Organiser: {contact}").format(contact=self.organiser.contact)

    def _render(self, template: str, status: int, visit: Visit | None = None, **context: object) -> Response:
        if visit is not None:
            statement = visit.claims.statement
            context |= {
                "wristband": _("Wristband {number}").format(number=wristband_number(statement.wristband)),
                "balance": self._wording(visit).number(statement.own_minor),
                "currency": visit.config.currency.code,
                "ticket": visit.ticket,
            }
        html = render_template(
            __package__,
            template,
            t=texts.labels(self.language),
            say=partial(render, catalogue=shipped_catalogue(self.language)),
            language=self.language,
            languages=LANGUAGE_NAMES,
            event=self.event,
            contact=self._contact(),
            legal_url=self.organiser.legal_url,
            fragment="" if visit is None else f"#{visit.fragment}",
            **context,
        )
        headers = {**HEADERS, "content-language": self.language}
        return Response(status, "text/html; charset=utf-8", html.encode(), headers=headers)
