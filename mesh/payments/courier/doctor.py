"""The checks of `tapmesh doctor` for the phone uplink."""

import json
import ssl
from collections.abc import Mapping
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Final, NamedTuple
from urllib.parse import SplitResult, urlsplit

from mesh.core.kinds import SELLING, Role
from mesh.errors import LocalError
from mesh.payments.courier.passes import issue_pass
from mesh.payments.doctor.checks import Diagnosis, ExaminedDevice, Severity
from mesh.payments.service.program import ACCESS_POINT
from mesh.shell.identity.keys import Identity
from mesh.shell.net.causes import describe_dial_error
from mesh.values import replace

_NAME: Final = "phone uplink"
_ORIGIN: Final = f"http://{ACCESS_POINT[0]}"
_PREFLIGHT_HEADERS: Final = {"Access-Control-Request-Method": "GET", "Access-Control-Request-Headers": "authorization"}
_TIMEOUT_S: Final = 5.0
_RESPONSE_BYTES_MAX: Final = 16 * 1024
_CHECK_ADDRESS: Final = "check the address in the office's Settings"
_SET_UP: Final = f"{_CHECK_ADDRESS}, and run 'sudo tapmesh board phone-uplink --domain {{host}}' on the server"
_OUT_OF_DATE_CODES: Final = (9, 10)
"""OpenSSL's X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED."""


class _Reply(NamedTuple):
    status: int
    body: object
    allows_origin: bool


def check_mobile_data(device: ExaminedDevice) -> list[Diagnosis]:
    """Say what a phone would download for this bar. Either choice can be the right one."""
    settings = device.settings
    is_turned_on = device.config is not None and bool(device.config.phone_uplink)
    if not is_turned_on or isinstance(settings, LocalError) or not any(map(device.has_role, SELLING)):
        return []
    if settings.is_on("metered"):
        found = "metered: a phone here uses about 3 MB an hour, and brings no other zone's sales or top-ups"
    else:
        found = "not metered: a phone here brings all zones' sales, at 50 MB an hour or more at a large event"
    return [Diagnosis("mobile data", Severity.GOOD, found)]


def check_phone_uplink(device: ExaminedDevice) -> list[Diagnosis]:
    """Make a phone's first request, with this device's pass."""
    identity = device.identity
    settings = device.settings
    address = None if device.config is None else device.config.phone_uplink
    if not address or not isinstance(identity, Identity) or isinstance(settings, LocalError):
        return []
    if settings.is_off("uplink") or settings.is_off("network"):
        return [Diagnosis(_NAME, Severity.REMARK, f"{address} is not checked: this device stays off the internet")]
    result = _probe(urlsplit(address), identity)
    if result.severity is Severity.GOOD and address.startswith("http:"):
        todo = "after the rehearsal, enter the server's public name in the office's Settings"
        result = Diagnosis(_NAME, Severity.REMARK, "works only in a browser on this computer", todo)
    # Other devices work without the endpoint, and a stopped server cannot be expected to serve it.
    is_responsible = device.has_role(Role.SETTLEMENT) and device.running is not None
    if result.severity is Severity.BAD and not is_responsible:
        result = replace(result, severity=Severity.REMARK)
    return [replace(result, found=f"{address} {result.found}")]


def _request(url: SplitResult, method: str, headers: Mapping[str, str]) -> _Reply:
    """Connect as a phone does: without this network's proxy, and with the system's certificate authorities."""
    connect = HTTPSConnection if url.scheme == "https" else HTTPConnection
    with closing(connect(url.netloc, timeout=_TIMEOUT_S)) as connection:
        connection.request(method, f"{url.path}wait", headers={"Origin": _ORIGIN, **headers})
        with connection.getresponse() as response:
            data = response.read(_RESPONSE_BYTES_MAX)
    body = None
    with suppress(ValueError, RecursionError):
        body = json.loads(data)
    return _Reply(response.status, body, response.getheader("Access-Control-Allow-Origin") in {"*", _ORIGIN})


def _probe(url: SplitResult, identity: Identity) -> Diagnosis:
    set_up = _SET_UP.format(host=url.hostname)
    try:
        preflight = _request(url, "OPTIONS", _PREFLIGHT_HEADERS)
        reply = _request(url, "GET", {"Authorization": f"Bearer {issue_pass(identity)}"})
    except ssl.SSLCertVerificationError as error:
        found = f"has a certificate that phones will reject ({error.verify_message.rstrip('.')})"
        renew = "check this device's clock, and run 'sudo certbot renew' and reload nginx on the server"
        return Diagnosis(_NAME, Severity.BAD, found, renew if error.verify_code in _OUT_OF_DATE_CODES else set_up)
    except ssl.SSLError, HTTPException:
        return Diagnosis(_NAME, Severity.BAD, "does not respond like a web server", set_up)
    except OSError as error:
        found = f"cannot be reached from here ({describe_dial_error(error)})"
        return Diagnosis(_NAME, Severity.REMARK, found, f"this is normal without internet access. Otherwise, {set_up}")
    return _diagnose_replies(preflight, reply, set_up)


def _diagnose_replies(preflight: _Reply, reply: _Reply, set_up: str) -> Diagnosis:
    passes_preflight = preflight.allows_origin and preflight.status < HTTPStatus.MULTIPLE_CHOICES
    match reply.status, reply.body:
        case HTTPStatus.OK, {"forwards": bool()} if not (passes_preflight and reply.allows_origin):
            todo = "make the proxy pass on OPTIONS requests and Access-Control headers unchanged"
            return Diagnosis(_NAME, Severity.BAD, "fails the CORS check of browsers", todo)
        case HTTPStatus.OK, {"forwards": True}:
            return Diagnosis(_NAME, Severity.GOOD, "accepts phones, and reaches the ledger")
        case HTTPStatus.OK, {"forwards": False}:
            todo = "run 'tapmesh status' for the gateway on the server"
            return Diagnosis(_NAME, Severity.REMARK, "accepts phones, but does not reach the ledger", todo)
        case HTTPStatus.UNAUTHORIZED, _ if reply.allows_origin:
            return Diagnosis(_NAME, Severity.BAD, "belongs to another event", _CHECK_ADDRESS)
        case HTTPStatus.FORBIDDEN, _ if reply.allows_origin:
            return Diagnosis(_NAME, Severity.BAD, "refuses this device as revoked or retired", "enrol it again")
        case HTTPStatus.GONE, _ if reply.allows_origin:
            return Diagnosis(_NAME, Severity.BAD, "is turned off on the server", "publish the settings to all devices")
        case HTTPStatus.TOO_MANY_REQUESTS, _:
            return Diagnosis(_NAME, Severity.REMARK, "is limiting requests", "try again in a minute")
        case HTTPStatus.BAD_GATEWAY | HTTPStatus.GATEWAY_TIMEOUT, _:
            todo = (
                "start the gateway on the server, and publish the settings to it. A ledger that runs as "
                "'tapmesh settlement run' needs a gateway beside it"
            )
            return Diagnosis(_NAME, Severity.BAD, "has no gateway behind its proxy", todo)
        case _:
            return Diagnosis(_NAME, Severity.BAD, f"is not a phone uplink (HTTP status {reply.status})", set_up)
