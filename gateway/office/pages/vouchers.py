"""Paper vouchers: creating a batch, and its sheet of slips."""

from typing import Final

import trio

from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from mesh.core.text import format_count
from mesh.errors import LocalError
from mesh.limits import NAME_CHARS_MAX
from mesh.office.lists import make_vouchers
from mesh.office.voucher_batches import load_batch, save_batch
from mesh.payments.views.register.voucher_number import group_digits
from mesh.web.qr import qr_svg

_BATCH_MAX: Final = 2000
_SLIPS_SHOWN_MAX: Final = 180
"""Ten A4 pages. Many more QR codes take too long to draw."""

routes = Routes()


@routes.action("/lists/vouchers", "Creating the vouchers")
def create_vouchers(form: Submission) -> Done:
    if not 1 <= (count := _whole_number(form.text("count"))) <= _BATCH_MAX:
        raise LocalError(f"the number of vouchers must be from 1 to {_BATCH_MAX}. None was created")
    if len(label := form.text("label")) > NAME_CHARS_MAX:
        raise LocalError(f"the label may have at most {NAME_CHARS_MAX} characters. No voucher was created")
    batch, title = trio.run(make_vouchers, form.venue, count, form.text("worth")), "Create the vouchers"
    each, total = (batch.currency.format(times * batch.worth_minor) for times in (1, count))
    summary = f"{format_count(count, 'voucher')} of {each}. Total value: {total}."
    notes = ["Registers accept them at once. They cannot be cancelled."]
    form.confirm("list_preview.html", button=title, title=title, summary=summary, warnings=(), notes=notes, changes=())
    return Done(f"Created {summary}", to=f"/lists/vouchers?batch={save_batch(form.venue, batch, label)}")


@routes.page("/lists/vouchers")
def voucher_sheet(visit: Visit) -> Page:
    batch_id, start = (_whole_number(visit.query.get(name, "")) for name in ("batch", "start"))
    if (batch := load_batch(visit.venue, batch_id)) is None:
        raise LocalError("this batch of vouchers does not exist, or its file cannot be read")
    numbers = batch.numbers[start : start + _SLIPS_SHOWN_MAX]
    with visit.replica() as replica:
        used = {number for number in numbers if replica.holdings.views.vouchers.uses(number.encode())}
    slips = [(group_digits(number), qr_svg(number, error="q")) for number in numbers if number not in used]
    return Page("vouchers.html", id=batch_id, batch=batch, start=start, step=_SLIPS_SHOWN_MAX, slips=slips, used=used)


def _whole_number(text: str) -> int:
    return int(text) if text.isdecimal() and len(text) < 10 else 0
