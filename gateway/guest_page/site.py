"""Handles guests' requests: signing in, reviewing a claim and sending it.

The server keeps no sessions. Every step is a POST to the same URL, so no secret or bank detail is ever part of an
address, and a form from another site achieves nothing without the access code.
"""

import hashlib
import math
import re
import secrets
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import Final
from urllib.parse import parse_qsl

from gateway.guest_page import texts
from gateway.guest_page.attempts import AttemptLimit
from gateway.guest_page.claim_store import ClaimStore, StoredClaim
from gateway.guest_page.claims import WristbandClaims
from gateway.guest_page.ledger_reader import LedgerReader
from gateway.guest_page.pages import PAYEE_FIELDS, Pages, Visit
from gateway.guest_page.settings import PageSettings
from gateway.guest_page.sign_in import SignIn
from gateway.settlement.accounting.rows import LedgerUnavailable
from mesh.office.payouts.claim import CLAIM_ID_BYTES, SEED_BYTES, seal_claim
from mesh.office.payouts.guest_page import CODES, HOLDS
from mesh.office.payouts.page_holds import decode_holds
from mesh.office.payouts.payee import BadPayee, Payee, account_ending, make_payee, parse_email
from mesh.payments.formats.access_code import access_link
from mesh.shell.system.clock import unix_ms
from mesh.translations import choose_language
from mesh.values import replace
from mesh.web.http import Request, Response

_COOKIE_NAME: Final = "tapmesh_browser"
_COOKIE: Final = re.compile(rf"(?:^|;) *{_COOKIE_NAME}=([0-9a-f]{{32}})")
_COOKIE_AGE_S: Final = 180 * 24 * 3600
_FORM_FIELDS_MAX: Final = 16


@dataclass(slots=True)
class GuestSite:
    """Not thread-safe. :meth:`handle` blocks, and raises if the ledger or the claims file is unavailable."""

    settings: PageSettings
    ledger: LedgerReader
    store: ClaimStore
    now_ms: Callable[[], int] = unix_ms
    monotonic_s: Callable[[], float] = time.monotonic
    attempts: AttemptLimit = field(default_factory=AttemptLimit)

    def pages(self, request: Request) -> Pages:
        """Return the renderer for this request's language."""
        language = choose_language(request.query.get("lang", ""), request.headers.get("accept-language", ""))
        config = self.ledger.state.config
        event, address = ("", None) if config is None else (config.name, config.guest_page)
        return Pages(language, event, self.settings.organiser, address or "/", partial(self.store.has_rows, CODES))

    def handle(self, request: Request, client: bytes) -> Response:
        """Answer a POST. `client` is the key under which failed attempts are counted."""
        pages, form = self.pages(request), _parse_form(request.body)
        cookie = _COOKIE.search(request.headers.get("cookie", ""))
        browser_secret = secrets.token_hex(16) if cookie is None else cookie[1]
        sign_in = SignIn(self.settings.access_key, self.ledger, self.store, self.attempts)
        attempt = sign_in.check(form, client, self.monotonic_s())
        if attempt.wait_s:
            refusal = pages.sign_in(HTTPStatus.TOO_MANY_REQUESTS, texts.TOO_MANY_ATTEMPTS, form)
            return _with_header(refusal, "retry-after", str(math.ceil(attempt.wait_s)))
        if not attempt.wristbands:
            return pages.sign_in(HTTPStatus.FORBIDDEN, texts.NO_MATCH, form)
        if (visit := self._open(attempt.wristbands, sign_in, browser_secret)) is None:
            return pages.problem(HTTPStatus.NOT_FOUND, texts.NOT_ARRIVED)
        response = self._step(pages, visit, form)
        if form.get("step") not in {"review", "confirm"}:
            return response
        secure = "; Secure" if request.headers.get("x-forwarded-proto") == "https" else ""
        attributes = f"Max-Age={_COOKIE_AGE_S}; HttpOnly; SameSite=Strict{secure}"
        return _with_header(response, "set-cookie", f"{_COOKIE_NAME}={browser_secret}; {attributes}")

    def _step(self, pages: Pages, visit: Visit, form: Mapping[str, str]) -> Response:
        step = form.get("step")
        if step not in {"edit", "review", "confirm"}:
            return pages.overview(visit, self.now_ms())
        if step == "edit" or not visit.claims.accepts_claim:
            return pages.overview(visit, self.now_ms(), form)
        try:
            payee = None if "donate" in form else make_payee(*(form.get(name, "") for name in PAYEE_FIELDS))
            email = parse_email(form.get("email", ""))
        except BadPayee as error:
            return pages.overview(visit, self.now_ms(), form, error.field)
        if step == "review":
            return pages.confirmation(visit, payee, email)
        claims = self._submit(visit.claims, payee, email, form.get("submission", ""))
        return pages.overview(replace(visit, claims=claims), self.now_ms(), is_sent=True)

    def _submit(self, claims: WristbandClaims, payee: Payee | None, email: str, submission: str) -> WristbandClaims:
        """Seal and store a claim, unless this form was sent before. Return the wristband's claims."""
        # The random `submission` is not stored, so the hash does not help to guess the bank details.
        details = [submission, email, *(() if payee is None else (getattr(payee, name) for name in PAYEE_FIELDS))]
        digest = hashlib.sha256("\n".join(details).encode()).digest() if submission else secrets.token_bytes(32)
        if any(stored.submission == digest for stored in claims.stored):
            return claims
        claim, dropped = claims.add(secrets.token_bytes(CLAIM_ID_BYTES), self.now_ms(), payee)
        sealed = seal_claim(
            replace(claim, email=email), self.settings.claim_public_key, secrets.token_bytes(SEED_BYTES)
        )
        visible = StoredClaim(
            id=claim.id,
            wristband=claim.wristband,
            time_ms=claim.time_ms,
            original=claim.original,
            is_donation=payee is None,
            is_contested=claim.contested,
            browser=claims.browser,
            submission=digest,
            account_ending=account_ending(payee),
        )
        self.store.add(visible, sealed, dropped)
        return replace(claims, stored=self.store.of_wristband(claim.wristband))

    def _open(self, wristbands: Sequence[bytes], sign_in: SignIn, browser_secret: str) -> Visit | None:
        statement, ledger = self.ledger.look_up(wristbands)
        if statement is None:
            return None
        if ledger.config is None:
            raise LedgerUnavailable("the ledger has no venue configuration yet: run 'tapmesh venue publish'")
        wristband = statement.wristband
        # Hashed with the wristband, so that the file does not show which claims came from one person.
        browser = hashlib.sha256(wristband + browser_secret.encode()).digest()
        holds = decode_holds(held) if (held := self.store.look_up(HOLDS, wristband)) else []
        stored, from_office = self.store.of_wristband(wristband), self.store.from_office(wristband)
        claims = WristbandClaims(statement, stored, browser, holds, from_office)
        fragment = access_link(None, self.settings.access_key, wristband)
        return Visit(claims, ledger, ledger.config, sign_in.ticket(wristband), fragment)


def _parse_form(body: bytes) -> dict[str, str]:
    try:
        return dict(parse_qsl(body.decode(errors="replace"), keep_blank_values=True, max_num_fields=_FORM_FIELDS_MAX))
    except ValueError:
        return {}


def _with_header(response: Response, name: str, value: str) -> Response:
    return replace(response, headers={**response.headers, name: value})
