"""Finding a wristband by what a guest can show: its number, its printed code or a ticket."""

import re
from contextlib import nullcontext, suppress
from pathlib import Path

from gateway.office.replica import Replica
from gateway.office.text.cases_json import Fields, history_document
from mesh.errors import LocalError, TapmeshError
from mesh.messages import _
from mesh.office.payouts.claims import open_claims
from mesh.office.payouts.guest_page import load_access_key
from mesh.office.payouts.printed_codes import wristbands_of
from mesh.payments.formats.access_code import parse_credentials, printed_code_digest
from mesh.payments.formats.ticket_code import ticket_id
from mesh.payments.service.cases import stored_cases
from mesh.payments.views.wristbands.cases import CaseSource, NoSuchCase, select_wristband
from mesh.payments.views.wristbands.number import DIGITS, wristband_number
from mesh.shell.identity.authority import MANAGER_DIRECTORY


def search_wristband(venue: Path, replica: Replica, text: str) -> Fields:
    """Return the ticket that `text` names, if any, and the history if it names one wristband. Raises `LocalError`."""
    source, tickets = stored_cases(venue / MANAGER_DIRECTORY, replica.holdings), replica.holdings.views.tickets
    credit = tickets.credit(tickets.ticket_of(ticket_id(replica.config.card_id_key, text)))
    found: Fields = {}
    if credit.list_id or credit.loads:
        cards = {load.body.card for load in (*credit.loads, *credit.interrupted)}
        found["ticket"] = credit
    elif printed := _find_printed_code(venue, replica, text):
        if not (cards := printed.intersection(source.wristbands())):
            raise LocalError(_("this printed code is known, but its wristband is unused, or its taps have not synced"))
    else:
        cards = {_find_number(source, text)}
    if len(cards) == 1:
        return found | {"history": history_document(source, cards.pop())}
    return found | {"matches": {card.hex(): wristband_number(card) for card in sorted(cards)}}


def _find_number(source: CaseSource, text: str) -> bytes:
    """Accept a number or a case's id, or a number with its access code, as in a receipt's QR code."""
    number = (parse_credentials(text) or [text])[0]
    if re.fullmatch(rf"(?i)(\W*[0-9a-f]){{{DIGITS},{2 * DIGITS}}}\W*", number):
        with nullcontext() if number == text else suppress(NoSuchCase):  # Other codes can look like the latter.
            return select_wristband(source, number)
    raise LocalError(
        _(
            "no printed code or ticket matches, and a wristband number has {count} characters, such as 3f9a-77c2. "
            "Only tickets with credit are known, and their codes are case-sensitive. Or search by a top-up"
        ).format(count=DIGITS)
    )


def _find_printed_code(venue: Path, replica: Replica, code: str) -> set[bytes]:
    with suppress(TapmeshError), open_claims(venue) as claims:  # Without the key or the store, numbers still work.
        digest = printed_code_digest(load_access_key(venue, replica.holdings.views, replica.config), code)
        return {card for stored in claims.store.find_printed_code(digest) for card in wristbands_of(stored)}
    return set()
