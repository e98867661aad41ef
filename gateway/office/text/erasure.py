"""An erasure of claims, as its preview and as its result."""

from collections.abc import Iterator, Mapping
from typing import Final

from mesh.core.text import format_count, format_list
from mesh.office.erasure import Erasure
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.remedies import Caution, SignRun, advise
from mesh.payments.views.wristbands.number import wristband_number

_NUMBERS_SHOWN_MAX: Final = 20
_COPIES: Final = "Backups, imported lists and bank files are not affected."


def preview_lines(erasure: Erasure) -> Iterator[str]:
    yield (
        f"This erases {_describe_claims(erasure)}, with their names, bank details and addresses. It cannot be undone. "
        "Balances and payouts do not change."
    )
    yield from _unpaid_lines(erasure)
    if erasure.last_export_ms is not None:
        yield Caution(
            "Wait until no transfer can come back, which is about three months after the last one. That was exported "
            f"on {format_local_minute(erasure.last_export_ms)}. Without its claim, you can neither contact the guest "
            "nor pay a returned transfer again."
        )
        yield "Keep the bank files: a run cannot be exported again without its claims."
    yield f"{_COPIES} Nor are downloaded lists of guests to contact."


def erased_lines(erasure: Erasure) -> Iterator[str]:
    if not erasure.claims:
        yield "Nothing can be erased yet." if erasure.kept else "No stored claim matches, so nothing was erased."
        yield from _unpaid_lines(erasure)
        return
    summary = f"Erased {_describe_claims(erasure)}"
    yield f"{summary}, including unpaid ones." if erasure.unpaid else f"{summary}."
    yield from _unpaid_lines(erasure)
    yield _COPIES
    for path in erasure.backups:
        yield Caution(f"The backup {path} may still have them. Delete it once you have a new one on another disk.")


def _describe_claims(erasure: Erasure) -> str:
    place = "at the office and on the guest page" if erasure.has_page else "at the office"
    return f"{format_count(len(erasure.claims), 'claim')} {place}"


def _unpaid_lines(erasure: Erasure) -> Iterator[str]:
    if erasure.unpaid:
        yield Caution(
            f"WARNING: claimed but not paid: {_describe_unpaid(erasure.unpaid, erasure.currency)}. These guests must "
            "claim again. Until they do, nothing reminds you of them, and their balances can expire."
        )
    if erasure.kept:
        kept = f"Kept, because they are not paid: the claims for {_describe_unpaid(erasure.kept, erasure.currency)}."
        advice = " Each wristband's page says what it waits for. Once they are paid or rejected, erase again."
        yield advise(kept, SignRun().offer(advice))


def _describe_unpaid(due_minor: Mapping[bytes, int], currency: Currency) -> str:
    numbers = format_list([wristband_number(wristband) for wristband in due_minor], _NUMBERS_SHOWN_MAX)
    return f"{format_count(len(due_minor), 'wristband')}, {currency.format(sum(due_minor.values()))} ({numbers})"
