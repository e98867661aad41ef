"""Ticket credit: importing the shop's list, its books, duplicates and the export for refunds."""

import secrets
from functools import partial
from itertools import islice
from typing import Final

from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.pages.adjustments import sign_plan
from gateway.office.pages.open_items import SETTLE_FIRST
from gateway.office.pages.sales import csv_download
from gateway.office.text import tickets as text
from mesh.errors import LocalError
from mesh.limits import TICKET_FILE_BYTES_MAX
from mesh.messages import message_of
from mesh.office.tickets.books import TicketBooks, load_books, read_books
from mesh.office.tickets.charges import plan_charges
from mesh.office.tickets.importing import ImportPlan, import_credit
from mesh.office.tickets.orders import load_orders
from mesh.office.tickets.shop_columns import UNCLEAR
from mesh.office.tickets.shop_list import BadShopList, ShopList, read_shop_list
from mesh.office.venue import read_config

TICKETS_SHOWN_AT_ONCE_MAX: Final = 2000
"""More of them could take over a second to add up, which then needs a button and a progress page."""

routes = Routes()


def _books_page(books: TicketBooks) -> Page:
    tables, notes = list(text.books_tables(books, as_formulas=False)), list(text.books_notes(books))
    return Page("tickets.html", credit=books, tables=tables, notes=notes)


@routes.page("/tickets")
def tickets(visit: Visit) -> Page:
    with visit.replica() as replica:
        if next(islice(replica.holdings.views.tickets.imported(), TICKETS_SHOWN_AT_ONCE_MAX, None), None):
            return Page("tickets.html", credit=None)
        return _books_page(read_books(replica.holdings, load_orders(visit.venue)))


@routes.action("/tickets/books", "Adding up the credit")
def add_up(form: Submission) -> Page:
    return _books_page(load_books(form.venue))


@routes.action("/tickets/refunds", "Preparing the refund lists", first=SETTLE_FIRST)
def offer_refunds(form: Submission) -> Done:
    address = f"/tickets/refunds.csv?decimal_comma={'on' if form.flag('decimal_comma') else ''}"
    return Done(
        "The lists of ticket credit to refund are ready.",
        links={"Never loaded": address, "Cancelled": f"{address}&cancelled=on"},
    )


@routes.page("/tickets/refunds.csv")
def refunds(visit: Visit) -> Download:
    cancelled, decimal_comma = (bool(visit.query.get(name)) for name in ("cancelled", "decimal_comma"))
    rows = text.refund_rows(load_books(visit.venue), cancelled=cancelled)
    return csv_download("cancelled-credit" if cancelled else "never-loaded-credit", rows, decimal_comma)


@routes.action("/tickets/upload", "Reading the shop's list")
def upload(form: Submission) -> Page:
    return _read_list(form, form.upload("list", csv_bytes_max=TICKET_FILE_BYTES_MAX), [])


@routes.action("/tickets/columns", "Reading the shop's list")
def choose_columns(form: Submission) -> Page:
    uses = zip(form.all("column"), form.all("use"), strict=False)
    choices = [(column, use) for column, use in uses if use in text.COLUMN_USES.keys() - {UNCLEAR}]
    return _read_list(form, _uploaded(form)[1], choices)


def _read_list(form: Submission, data: bytes, choices: list[tuple[str, str]]) -> Page:
    """Keep the list in memory for the next step. The file has codes and names, so it is kept only to choose columns."""
    token, shop, problem, form.office.shop_lists = secrets.token_hex(8), None, "", {}
    orders = load_orders(form.venue)
    chosen = orders.products
    layouts = orders.layouts
    del orders  # So that the orders and the rows are not in memory together.
    try:
        shop = read_shop_list(data, read_config(form.venue).card_id_key, choices, layouts)
        columns = shop.columns
    except BadShopList as error:
        if not error.columns:
            raise
        columns, problem = error.columns, message_of(error)
    form.office.shop_lists = {token: (shop, data if columns else b"")}
    # Jobs keep their pages, so this one must not refer to the rows.
    values = shop and (shop.describe_products(), chosen, shop.describe_statuses())
    return Page(
        "ticket_choices.html", token=token, columns=columns, uses=text.COLUMN_USES, problem=problem, values=values
    )


def _uploaded(form: Submission) -> tuple[ShopList | None, bytes]:
    if form.text("list") not in form.office.shop_lists:
        raise LocalError("upload the list again: another one was uploaded since, or the office was restarted")
    return form.office.shop_lists[form.text("list")]


@routes.action("/tickets/import", "Importing the credit")
def import_list(form: Submission) -> Done:
    shop, _ = _uploaded(form)
    if shop is None or (shop.products and not form.all("product")):
        raise LocalError("choose the products that are credit. Nothing was imported")
    shop = shop.with_statuses(form.all("paid"), form.all("void")) if form.flag("has_statuses") else shop

    def review(plan: ImportPlan) -> None:
        if plan.has_changes:
            tables, notes = [*text.column_tables(shop.columns), *text.plan_tables(plan)], list(text.plan_notes(plan))
            form.confirm("ticket_preview.html", button="Import the credit", tables=tables, notes=notes)

    plan = import_credit(form.venue, shop, form.all("product"), review, withdraw_absent=form.flag("withdraw_absent"))
    form.office.shop_lists = {}
    if not plan.has_changes:
        return Done(text.imported_text(plan), *text.absent_text(plan), *text.plan_notes(plan), to="/tickets")
    added = plan.currency.format(plan.added.amount_minor)
    withdrawn = plan.currency.format(plan.withdrawn.amount_minor)
    summary = f"Ticket holders get {added} of new credit, and {withdrawn} of unloaded credit is withdrawn."
    return Done(summary, text.imported_text(plan), to="/tickets")


@routes.action("/tickets/charge", "Charging the duplicates")
def charge(form: Submission) -> Done:
    return sign_plan(form, partial(plan_charges, keep=form.text("keep")), to="/tickets")
