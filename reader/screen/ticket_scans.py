"""Finding the ticket or voucher that a scanner has typed, whatever keyboard layouts it and this machine are set to.

A scanner presses the keys of its own layout, and the browser reads them by the machine's. The page therefore sends the
text that it saw, and then the keys by their US labels. The command is `scan TEXT KEYS`, or
`ticket TEXT [KEYS]` if it must not be taken for a voucher.
"""

from collections.abc import Iterator
from typing import Final

from mesh.payments.formats.ticket_code import is_ticket_code, ticket_id
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.register.voucher_number import is_voucher_number, strip_separators, voucher_value

COMMAND: Final = "ticket"
_SCAN: Final = "scan"
_QWERTZ: Final = ("yzYZ", "zyZY")
_AZERTY: Final = ("qwaz;QWAZ:!@#$%^&*()", "azqwmAZQWM1234567890")
_LAYOUTS: Final = {
    "German": (_QWERTZ, ("/?]}&)<>\\!@$%^*(_", '-_+*/=;:#!"$%&()?')),
    "Swiss": (_QWERTZ, ("/?!#&)<>\\%^*(_", "-_+*/=;:$%&()?")),
    "French": (_AZERTY, ("68>=+,<.m/M]\\15-", "-_/=+;.:,!?$*&()")),
    "Belgian": (_AZERTY, ("=+>/?,<.m8M]}15-", "-_/=+;.:,!?$*&()")),
    "Canadian French": (("#`", "/#"),),
}
"""Pairs of US keys and the characters that they type. British keys differ in none that codes use."""
_TABLES: Final = [str.maketrans(*map("".join, zip(*pairs, strict=True))) for pairs in _LAYOUTS.values()]


def readings(words: list[str]) -> Iterator[str]:
    """Yield the codes that a scan may stand for, most likely first.

    >>> "wax+Z9/m=" in readings(["zqx+W(>;="])
    True
    """
    yield from words
    yield from (words[-1].translate(table) for table in _TABLES if words)


def find_ticket(views: DeviceViews, words: list[str]) -> bytes | None:
    """Return the hash of the imported code that the words of a scan stand for."""
    config = views.venue.document()
    if config is None or not views.tickets.is_used:
        return None
    ids = (ticket_id(config.card_id_key, code) for code in readings(words[:2]))
    return next((code for code in ids if views.tickets.credit(views.tickets.ticket_of(code)).list_id), None)


def find_voucher(views: DeviceViews, line: str, *, is_paying: bool) -> str | None:
    """Return the voucher number in a `scan` command. Between sales, an invalid one is more likely a ticket."""
    command, *words = line.split()
    numbers = filter(is_voucher_number, map(strip_separators, readings(words[:2]))) if command == _SCAN else iter(())
    if (number := next(numbers, None)) is None or is_paying or not views.tickets.is_used:
        return number
    config = views.venue.document()
    return number if config and config.card_mac_key and voucher_value(config.card_mac_key, number) else None


def scanned_words(views: DeviceViews, line: str) -> list[str] | None:
    """Return the scan in a line, or None for another command. A terminal gets a code after what was typed."""
    match line.split():
        case [command, *words] if command.lower() == COMMAND:
            return words
        case [command, text, keys] if command == _SCAN:
            return [text, keys]
        case [*_, code] if is_ticket_code(code) and find_ticket(views, [code]) is not None:
            return [code]
        case _:
            return None
