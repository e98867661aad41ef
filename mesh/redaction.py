"""Removal of passwords and tokens from addresses and messages. Pure.

Addresses are printed most often when they are malformed, so no URL parser is used, and ambiguous text is hidden.
"""

import re
from itertools import groupby
from typing import Final

HIDDEN: Final = "***"
PUBLIC_PARAMETERS: Final = frozenset(
    "application_name connect_timeout dbname host hostaddr options passfile password_file port service sslcert sslkey "
    "sslmode sslrootcert target_session_attrs user".split()
)
"""Query parameters whose values may be shown. Any other may be a token."""
_SCHEME: Final = re.compile(r"\s*(?:jdbc:)?[\w+.-]+://")
_KEYWORD: Final = r"(?i:password|passwd|pwd|pin-value)\s*=\s*"
_SECRET_PARTS: Final = tuple(
    re.compile(pattern, re.DOTALL)
    for pattern in (
        r"^[^:]*:(.+)@",  # Up to the last "@": the password may contain any delimiter.
        r"^[^:/@\[]*:(?![0-9]{1,5}(?:[/?,]|$))([^@]+)$",  # A password in place of a port.
        rf"[?&](?!(?:{'|'.join(sorted(PUBLIC_PARAMETERS))})=)(.+)",
        r"#([^@]+)$",
        rf"{_KEYWORD}(.+)",
    )
)
_TOKEN_AS_USER: Final = re.compile(r"^([^/]+)@")
_IN_MESSAGE: Final = re.compile(rf"(://[^\s:/]*:)\S+(?=@)|({_KEYWORD}|[?&][\w-]*(?i:key|token|secret)=)\S*[^\s'\"),.]")


def redact_address(address: str) -> str:
    """Return an address or connection string, valid or not, with everything hidden that may be a secret."""
    scheme = found[0] if (found := _SCHEME.match(address)) else ""
    rest = address[len(scheme) :]
    patterns = _SECRET_PARTS if "postgres" in scheme else (*_SECRET_PARTS, _TOKEN_AS_USER)
    spans = [range(*found.span(1)) for pattern in patterns if (found := pattern.search(rest))]
    parts = groupby(range(len(rest)), lambda index: any(index in span for span in spans))
    return scheme + "".join(HIDDEN if is_secret else "".join(rest[at] for at in part) for is_secret, part in parts)


def redact(message: str, *secrets: str) -> str:
    """Return a message without the given secrets, and without recognisable credentials in any address it quotes."""
    for secret in sorted(filter(None, secrets), key=len, reverse=True):
        # Whole words only, so that a value such as the "1" of "?v=1" leaves numbers readable.
        message = re.sub(rf"(?:(?<![^\W_])|(?<=%3[Dd])){re.escape(secret)}(?![^\W_])", HIDDEN, message)
    return _IN_MESSAGE.sub(lambda found: (found[1] or found[2]) + HIDDEN, message)
