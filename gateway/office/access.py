"""Who sent a request: the organiser, who has the token, on loopback; or a paired browser, on the shared listener.

Neither listener accepts the other's cookie. The organiser's secrets are new at each start, and none is stored.
"""

import hmac
from typing import Final

from gateway.office.handlers import Page
from gateway.office.roles import ORGANISER, OfficeRole, User
from gateway.office.team import Team
from mesh.messages import _
from mesh.translations import LANGUAGES, choose_language
from mesh.values import replace
from mesh.web.access import is_same_token, new_token
from mesh.web.http import Request, Response
from mesh.web.origin import is_own_host
from mesh.web.pairing import key_digest
from mesh.web.site import Site

_PAIRING_COOKIE: Final = "__Host-tapmesh-office"
_LANGUAGE_COOKIE: Final = "__Host-tapmesh-language"
_LOCAL_ATTRIBUTES: Final = "Path=/; HttpOnly; SameSite=Strict"
_SHARED_ATTRIBUTES: Final = f"Path=/; Secure; HttpOnly; SameSite=Lax; Max-Age={365 * 24 * 3600}"
"""With SameSite=Strict, a link from another app would look unpaired."""


class LocalAccess:
    scheme, address = "http", "127.0.0.1"
    signed_out = "The office was locked or restarted, or you are not signed in. Nothing was changed."
    wrong_token = "This address is wrong. It changes each time the office starts."

    def __init__(self, port: int) -> None:
        self.token, self._session = new_token(), new_token()
        self._cookie = f"tapmesh-office-{port}"  # Browsers share cookies between ports.
        self._was_locked = False

    def accepts_host(self, request: Request) -> bool:
        return is_own_host(request)

    def sign_in(self, token: str) -> str | None:
        """Return the `Set-Cookie` header if the token is right."""
        is_valid = is_same_token(token, self.token)
        return f"{self._cookie}={self._session}; {_LOCAL_ATTRIBUTES}" if is_valid else None

    def lock(self) -> str:
        """End the session, and return the `Set-Cookie` header that deletes its cookie.

        The token stays valid, so that the printed address signs in again. Anyone at this computer can find that
        address, which is why locking only prevents accidents.
        """
        self._session, self._was_locked = new_token(), True
        return f"{self._cookie}=; {_LOCAL_ATTRIBUTES}; Max-Age=0"

    def identify(self, request: Request) -> User | None:
        return ORGANISER if is_same_token(_read_cookie(request, self._cookie), self._session) else None

    def sign_in_page(self, request: Request) -> Page:
        return Page("sign_in.html", is_locked=self._was_locked)

    def language(self, request: Request) -> str | None:
        return None


class SharedAccess:
    scheme = "https"
    signed_out = _("This browser is not paired. Nothing was changed.")
    wrong_token = _("This QR code has expired, or was already used. Tell the organiser.")

    def __init__(self, site: Site, team: Team) -> None:
        self._site, self._team, self.address = site, team, site.url

    def accepts_host(self, request: Request) -> bool:
        return self._site.accepts_host(request.headers.get("host", ""))

    def sign_in(self, token: str) -> str | None:
        key = self._team.redeem(token)
        return key and f"{_PAIRING_COOKIE}={key}; {_SHARED_ATTRIBUTES}"

    def identify(self, request: Request) -> User | None:
        return self._team.members.get(_pairing_id(request))

    def sign_in_page(self, request: Request) -> Page:
        return Page("pair.html", code=self._team.confirmation_code(_pairing_id(request)))

    def language(self, request: Request) -> str | None:
        """Return None for every role but the help desk, because their tasks are not translated."""
        user = self.identify(request)
        if user is not None and user.role is not OfficeRole.HELP_DESK:
            return None
        chosen = request.query.get("lang") or _read_cookie(request, _LANGUAGE_COOKIE)
        return choose_language(chosen, request.headers.get("accept-language", ""))


def remember_language(request: Request, response: Response) -> Response:
    """Keep a chosen language in a cookie. A page that polls /sync names its own language, which is not a choice."""
    chosen = request.query.get("lang")
    if chosen not in LANGUAGES or request.path == "/sync":
        return response
    cookie = f"{_LANGUAGE_COOKIE}={chosen}; {_SHARED_ATTRIBUTES}"
    return replace(response, headers={"set-cookie": cookie, **response.headers})


def _pairing_id(request: Request) -> str:
    return key_digest(_read_cookie(request, _PAIRING_COOKIE)).hex()


def _read_cookie(request: Request, name: str) -> str:
    pairs = (one.strip().partition("=") for one in request.headers.get("cookie", "").split(";"))
    return {key: value for key, _, value in pairs}.get(name, "")


class FormTokens:
    """CSRF tokens, valid for one user. Each is unique, so it also identifies a form that is submitted twice."""

    def __init__(self) -> None:
        self._key = new_token()

    def issue(self, user: User) -> str:
        return self._sign(user, new_token())

    def is_valid(self, user: User, candidate: str) -> bool:
        return is_same_token(candidate, self._sign(user, candidate.partition(".")[0]))

    def _sign(self, user: User, nonce: str) -> str:
        key = (self._key + user.id).encode()
        return f"{nonce}.{hmac.digest(key, nonce.encode('utf-8', 'replace'), 'sha256').hex()}"
