"""Traders: their bars and commissions, payments, and statements."""

from collections import defaultdict
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final

import trio

from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.pages.closing import chosen_night
from gateway.office.pages.exports import export_directory, list_exports
from gateway.office.pages.open_items import SETTLE_FIRST
from gateway.office.pages.payouts import parse_day
from gateway.office.progress import Progress
from mesh.core.kinds import SELLING
from mesh.errors import LocalError
from mesh.office.traders import actions, drafts, text
from mesh.office.traders.book import TraderBook, payment_id
from mesh.office.traders.figures import amount_due
from mesh.office.traders.lost_tills import countable_tills, group_by_drawer
from mesh.office.traders.office import Presentation, TraderOffice, at_office
from mesh.payments.service.night import open_holdings
from mesh.payments.views.config.bars import bar_serial
from mesh.payments.views.reports.labels import register_labels
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.translations import LANGUAGES, load_catalogue

_STATEMENTS: Final = "statements"

routes = Routes()


def _at_office[Result](form: Submission, work: Callable[[TraderOffice], Awaitable[Result]]) -> Result:
    return trio.run(at_office, form.venue, work)[0]


def _reviewed(form: Submission, button: str, action: Callable[..., Awaitable[list[str]]]) -> Done:
    """Run an action that has a `review`, with a preview."""

    def review(book: TraderBook, lines: list[str]) -> None:
        # While bars sell, each confirmation would find other amounts. Only another request or record outdates it.
        shown = form.data.kept.setdefault(f"{book.count_records()} {lines[0]}", lines)
        form.confirm("text_preview.html", button=button, title=f"{button}?", lines=shown)

    return Done(*_at_office(form, lambda office: action(office, review=partial(review, office.book))))


@routes.page("/traders")
def traders(visit: Visit) -> Page:
    with visit.replica() as replica:
        sales = replica.sales
        book = TraderBook.read(replica.holdings) if isinstance(sales, Progress) else sales.sellers.book
        nights = replica.report.nights
        registers = [device for device in replica.holdings.views.devices.all() if device.roles & SELLING]
        alone = [device for device in registers if drafts.is_outlet(replica.holdings.views, book.bars, device)]
        lost = group_by_drawer(countable_tills(replica.holdings, book))
    labels, bars = register_labels(registers), defaultdict[str | None, list[str]](list)
    choices = {bar.name: bar.name for bar in book.bars.records} | {
        device.fingerprint: labels[device.serial] for device in alone
    }
    outlets = {bar_serial(bar.name): bar.name for bar in book.bars.records} | {
        one.serial: labels[one.serial] for one in alone
    }
    for serial, label in outlets.items():
        for period, holder in book.periods(serial, drafts.ALL_NIGHTS):
            bars[holder].append(label if period == drafts.ALL_NIGHTS else f"{label} ({text.nights_text(period)})")
    files = defaultdict[str, list[tuple[Path, str]]](list)
    for path, address in list_exports(visit.venue, f"{_STATEMENTS}-*").items():
        files[path.stem.removeprefix("statement-").partition("-")[0]].append((path, address))
    helpers = {"commission_text": text.commission_text, "payment_id": payment_id, "amount_due": amount_due}
    return Page(
        "traders.html", book=book, bars=bars, registers=choices, nights=nights, files=files, lost=lost, **helpers
    )


@routes.action("/traders/due", "Computing the amounts due")
def amounts_due(form: Submission) -> Page:
    with open_holdings(form.venue / MANAGER_DIRECTORY) as holdings:
        overview = text.Overview(holdings, TraderBook.read(holdings))
        deposits = text.deposit_table(overview.contents)
        return Page(
            "traders_due.html",
            overview=overview.fields(),
            statements=overview.contents,
            total=overview.total,
            due_columns=text.due_columns,
            owed=overview.owed_rows(),
            deposits=deposits,
            deposits_note=text.DEPOSITS_NOTE,
        )


@routes.action("/traders/assign", "Assigning the bars")
def assign(form: Submission) -> Done:
    bars, nights = form.all("bar"), None
    if first := chosen_night(form):
        nights = drafts.ALL_NIGHTS[first - 1 :][: 1 if form.flag("one_night") else None]
    if form.flag("unassign"):
        if not bars:
            raise LocalError("select at least one bar. Nothing was changed")
        return _reviewed(form, "Take the bars back", partial(actions.unassign, bars=bars, nights=nights))
    rate, vat_rate = (drafts.parse_rate(form.text(name)) if form.text(name) else None for name in ("rate", "vat_rate"))
    name, is_on_net = form.text("trader"), {"net": True, "gross": False}.get(form.text("base"))
    work = partial(
        actions.assign, name=name, bars=bars, nights=nights, rate=rate, vat_rate=vat_rate, is_on_net=is_on_net
    )
    details = form.text("address") or None, form.text("vat_number") or None
    button = "Assign the bars" if bars else "Change the commission"
    return _reviewed(form, button, partial(work, address_and_vat_number=details))


@routes.action("/traders/pay", "Recording the payment", first=SETTLE_FIRST)
def pay(form: Submission) -> Done:
    name, amount, day = form.text("trader"), form.text("amount"), parse_day(form.text("day"))
    received = {"yes": True, "no": False}.get(form.text("received"))
    work = partial(actions.pay, name=name, amount=amount, day=day, received=received, again=form.flag("again"))
    return _reviewed(form, "Record the payment", work)


def _confirm_takings(form: Submission, lines: list[str]) -> None:
    form.confirm("text_preview.html", button="Record", title="Record what this till took?", lines=lines)


@routes.action("/traders/count", "Recording what the till took")
def record_count(form: Submission) -> Done:
    work = partial(
        actions.record_count,
        name=form.text("till"),
        night=chosen_night(form),
        cash=form.text("cash"),
        cash_float=form.text("float"),
        card=form.text("card"),
        review=partial(_confirm_takings, form),
    )
    return Done(*_at_office(form, work))


@routes.action("/traders/taken", "Recording what the till took")
def record_taken(form: Submission) -> Done:
    work = partial(actions.record_taken, name=form.text("till"), amount=form.text("amount"), night=chosen_night(form))
    return Done(*_at_office(form, partial(work, review=partial(_confirm_takings, form))))


@routes.action("/traders/cancel-payment", "Cancelling the payment")
def cancel_payment(form: Submission) -> Done:
    def review(payment: str) -> None:
        lines = [f"The {payment} will no longer count."]
        form.confirm("text_preview.html", button="Cancel the payment", title="Cancel this payment?", lines=lines)

    return Done(*_at_office(form, lambda office: actions.cancel_payment(office, form.text("payment"), review)))


@routes.action("/traders/statements", "Computing and writing the statements", first=SETTLE_FIRST)
def issue_statements(form: Submission) -> Done:
    night = chosen_night(form)
    language, decimal_comma = form.text("language"), form.flag("decimal_comma")
    if language not in LANGUAGES:
        raise LocalError(f"choose one of these languages: {', '.join(LANGUAGES)}")
    presentation = Presentation(load_catalogue(language), language, decimal_comma)
    directory = export_directory(form.venue, f"{_STATEMENTS}-{language}{'-decimal-comma' if decimal_comma else ''}")
    names = [form.text("trader")] if form.text("trader") else []
    issues = _at_office(form, lambda office: actions.issue_statements(office, names, night, directory, presentation))
    new = sum(issue.is_new for issue in issues)
    provisional = sum(issue.statement.contents.is_provisional for issue in issues)
    return Done(
        f"Statements: {new} new and {len(issues) - new} unchanged, of which {provisional} provisional.",
        f"Download them below, or find them in {directory}. Give each trader only its own files.",
        *text.issue_warnings(issues),
    )
