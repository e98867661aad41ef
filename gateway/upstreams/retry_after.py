"""The `Retry-After` and `Date` headers (RFC 9110, sections 10.2.3 and 5.6.7), for all HTTP clients."""

import re
from email.utils import mktime_tz, parsedate_tz
from typing import Final

from mesh.web.http import Response

RETRY_AFTER_S_MAX: Final = 900.0
"""The longest pause that a server may ask for."""
_SECONDS: Final = re.compile(r"[0-9]+(?:\.[0-9]+)?")
_BETWEEN_VALUES: Final = re.compile(r"(?:(?<=[0-9])|(?<=GMT))\s*,")
"""The comma that joins repeated headers, as when both a proxy and the server add one."""


def retry_after_s(response: Response, now_s: float) -> float | None:
    """Return the pause that an error response asks for, or None if it has no valid `Retry-After`.

    A date is relative to the response's `Date`, or else to `now_s`, the local Unix time.
    """
    if 200 <= response.status < 300:
        return None
    server_s = parse_http_date(response.headers.get("date", ""))
    pauses = []
    for value in map(str.strip, _BETWEEN_VALUES.split(response.headers.get("retry-after", ""))):
        if _SECONDS.fullmatch(value):
            pauses.append(float(value))
        elif (until_s := parse_http_date(value)) is not None:
            pauses.append(until_s - (now_s if server_s is None else server_s))
    return min(max(0.0, *pauses), RETRY_AFTER_S_MAX) if pauses else None


def parse_http_date(text: str) -> float | None:
    """Return a date in any of HTTP's three formats as Unix time, or None if it is invalid. The default zone is UTC."""
    try:
        fields = parsedate_tz(text)
        return None if fields is None else float(mktime_tz(fields))
    except ValueError, OverflowError:
        return None
