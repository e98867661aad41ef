"""What the office does with the codes that are printed on wristbands: import, check and remove them."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.errors import LocalError
from mesh.messages import message_of
from mesh.office.payouts.claims import open_claims, open_with_views
from mesh.office.payouts.code_list import read_codes
from mesh.office.payouts.code_strength import require_unguessable
from mesh.office.payouts.guest_page import CODES, GuestPageError, load_access_key, page_errors
from mesh.office.payouts.planning import event_config
from mesh.office.settings import SettingsChange, change_settings
from mesh.office.spreadsheets.grid import Note
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES
from mesh.payments.formats.access_code import printed_code_digest
from mesh.payments.formats.wristband_id import KEYED_SERIAL, card_id
from mesh.payments.views.wristbands.number import NoSuchWristband, find_wristband, wristband_number
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class CodeImport:
    new: int
    known: int
    replaced: int
    """Stored codes that the list contradicts, and that stop working."""
    total: int
    unsent: str = ""
    """Why the guest page does not have the codes yet."""
    page_had_others: bool = False
    """True if the page's list, which is now replaced, was not this office's."""


def wristbands_of(value: bytes) -> list[bytes]:
    """Split what is stored for a code: the ids that its chip has without keys, and with them."""
    return [value[:WRISTBAND_ID_BYTES], value[WRISTBAND_ID_BYTES:]]


def import_codes(
    venue: Path, data: bytes, note: Note, review: Callable[[CodeImport], bool], page: str | None = None
) -> CodeImport:
    """Store a supplier's list if `review` agrees, and send it to the guest page. Raises `LocalError`."""
    codes = read_codes(data, note)
    with open_with_views(venue, page, use_page=True) as (claims, views):
        config = event_config(views)
        access_key, stored = load_access_key(venue, views, config), claims.store.printed_codes()
        listed = {
            printed_code_digest(access_key, code): b"".join(
                card_id(config.card_id_key, uid, serial) for serial in (b"", KEYED_SERIAL)
            )
            for uid, code in codes.items()
        }
        chips = set(listed.values())
        others = sum(digest not in listed and chip not in chips for digest, chip in stored.items())
        known, total = len(listed.items() & stored.items()), others + len(listed)
        require_unguessable(codes, total)
        if not review(result := CodeImport(len(listed) - known, known, len(stored) - others - known, total)):
            return result
        claims.store.add_printed_codes(listed)
        try:
            if claims.page is None:
                result = replace(result, unsent="the event has no guest page yet")
            else:
                result = replace(result, page_had_others=claims.has_foreign_codes(claims.page))
                claims.send_codes(claims.page)
        except GuestPageError as error:
            result = replace(result, unsent=message_of(error))
    _tell_tills(venue, "on")
    return result


def check_sample(venue: Path, code: str, number: str) -> str:
    """Return the number of the wristband that a code opens, or raise `LocalError` unless it is `number`."""
    with open_with_views(venue, use_page=False) as (claims, views):
        digest = printed_code_digest(load_access_key(venue, views, event_config(views)), code)
        stored = claims.store.printed_codes()
    if digest not in stored:
        raise LocalError(
            "this code is in no imported list. Check it, and that the list is for this batch of wristbands"
        )
    with suppress(NoSuchWristband):
        return wristband_number(find_wristband("".join(number.split()), wristbands_of(stored[digest])))
    raise LocalError(
        f"the list gives this code to another chip than wristband {number}. If both are typed correctly, the list is "
        "wrong, and guests could claim each other's money: remove the codes, and ask the supplier for a correct list"
    )


@page_errors("No code was removed")
def remove_codes(venue: Path, page: str | None = None, *, use_page: bool) -> None:
    with open_claims(venue, page, use_page=use_page) as claims:
        if claims.page is not None:
            claims.store.set_codes_version(claims.page.send_list(CODES, {}))
        claims.store.remove_printed_codes()
    _tell_tills(venue, "off")


def _tell_tills(venue: Path, value: str) -> None:
    trio.run(change_settings, venue, SettingsChange(typed={"printed_codes": value}))
