"""Finds the wristband that a request proves access to (docs/spec/claims.md)."""

import hmac
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from gateway.guest_page.attempts import AttemptLimit
from gateway.guest_page.claim_store import ClaimStore
from gateway.guest_page.ledger_reader import LedgerReader
from mesh.office.payouts.guest_page import CODES
from mesh.office.payouts.printed_codes import wristbands_of
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES
from mesh.payments.formats.access_code import is_access_code, parse_credentials, printed_code_digest
from mesh.payments.views.wristbands.number import NoSuchWristband, find_wristband

_TICKET_DOMAIN: Final = b"tapmesh/guest-ticket/1"
_TICKET: Final = re.compile("([0-9a-f]{16})[0-9a-f]{32}")


class Attempt(NamedTuple):
    wristbands: Sequence[bytes] = ()
    """The ids that a genuine code stands for. The ledger may not know any of them yet."""
    wait_s: float = 0
    """Not zero if the attempt was refused unchecked."""


@dataclass(frozen=True, slots=True)
class SignIn:
    access_key: bytes
    ledger: LedgerReader
    store: ClaimStore
    attempts: AttemptLimit

    def ticket(self, wristband: bytes) -> str:
        return (wristband + hmac.digest(self.access_key, _TICKET_DOMAIN + wristband, "sha256")[:16]).hex()

    def check(self, form: Mapping[str, str], client: bytes, now_s: float) -> Attempt:
        """`client` is the key under which failures are counted."""
        number, code = form.get("number", ""), form.get("code", "")
        credentials = parse_credentials(number, code)
        if wristband := self._check_unguessable(form.get("ticket", ""), credentials):
            return Attempt([wristband])
        if wait_s := self.attempts.wait_s(client, now_s):
            return Attempt(wait_s=wait_s)
        if printed := self._check_printed(number, code):
            return Attempt(printed)
        known = [] if credentials is None else self.ledger.find_wristbands(credentials[0])
        if credentials and (matches := [one for one in known if is_access_code(self.access_key, one, credentials[1])]):
            return Attempt(matches)
        # An unknown number counts like a wrong code. Any difference would reveal which wristbands exist.
        self.attempts.record_failure(client, now_s)
        return Attempt()

    def _check_printed(self, number: str, code: str) -> list[bytes]:
        """A number beside the code must be right too, or any unknown one would get round the limit."""
        stored = self.store.look_up(CODES, printed_code_digest(self.access_key, code or number))
        wristbands = [] if stored is None else wristbands_of(stored)
        try:
            return [find_wristband("".join(number.split()), wristbands)] if number and code else wristbands
        except NoSuchWristband:
            return []

    def _check_unguessable(self, ticket: str, credentials: tuple[str, str] | None) -> bytes | None:
        """A signed-in guest has a ticket, and a QR code has the whole id. Neither needs the ledger or the limit."""
        if (match := _TICKET.fullmatch(ticket)) and hmac.compare_digest(ticket, self.ticket(bytes.fromhex(match[1]))):
            return bytes.fromhex(match[1])
        if credentials is None or len(credentials[0]) != 2 * WRISTBAND_ID_BYTES:
            return None
        wristband = bytes.fromhex(credentials[0])
        return wristband if is_access_code(self.access_key, wristband, credentials[1]) else None
