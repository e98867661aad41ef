"""The words, commands and flags that no message of the library may contain."""

import re

PAYMENT_WORDS = re.compile(
    r"\b(wristband|sale|sell|selling|sold|bar|reader|till|tap|venue|festival|guest|payment|money|ledger|office)s?\b"
    r"|\btapmesh [a-z]|(?<![\w-])--[a-z]",
    re.IGNORECASE,
)
