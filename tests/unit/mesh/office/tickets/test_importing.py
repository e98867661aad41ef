import json
from copy import replace
from unittest.mock import Mock

import pytest
import trio

from gateway.office.text.tickets import books_notes, refund_rows
from mesh.core.kinds import Kind
from mesh.device.coverage import Coverage
from mesh.errors import LocalError
from mesh.limits import TICKET_LIST_ROWS_MAX
from mesh.office.tickets.books import MAY_BE_REBOOKED, Fate, read_books
from mesh.office.tickets.charges import plan_charges
from mesh.office.tickets.importing import Tally, import_credit, plan_import
from mesh.office.tickets.orders import ShopOrders, load_orders, save_orders
from mesh.office.tickets.shop_list import read_shop_list
from mesh.office.venue import create_venue, read_config
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.entries.rules import RULES_TICKETS
from mesh.payments.formats.ticket_code import ticket_id
from mesh.payments.views.night.sign_off import draft_sign_off, sign_off_entries
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.histories.tickets import KEY, TicketScene
from tests.support.rules import make_config
from tests.support.ticket_shop import CREDIT, TICKET, Position, code_of, export, order

ANNA, BERT = ticket_id(KEY, code_of("ANNAS")), ticket_id(KEY, code_of("BERTS"))


class Shop(TicketScene):
    def __init__(self):
        super().__init__()
        self.orders = ShopOrders()
        self.read(export(order("ANNAS", "50.00"), order("BERTS", "20.00", "10.00")), [CREDIT])

    def read(self, data, products=(), *, choices=(), paid=None, void=None, **options):
        listed = read_shop_list(data, KEY, choices, self.orders.layouts).with_statuses(paid, void)
        plan = plan_import(self.holdings().views, listed, self.orders, products, **options)
        self.sign(plan.entries())
        self.orders = plan.orders
        return plan

    def amounts(self, *tickets):
        return [self.credit(ticket).amount_minor for ticket in tickets or (ANNA, BERT)]

    def items(self, fate):
        books = read_books(self.holdings(), self.orders)
        assert books.imported_minor == books.loaded_minor + books.withdrawn_minor + books.never_loaded_minor
        return [(one.place.order, one.amount_minor, one.obstacle) for one in books.items if one.fate is fate]


def test_second_import_publishes_only_the_changes_and_remembers_the_products():
    shop = Shop()
    assert not shop.read(export(order("ANNAS", "50.00"), order("BERTS", "20.00", "10.00"), language="fr")).has_changes
    plan = shop.read(export(order("ANNAS", "50.00", "15.00"), order("BERTS", "20.00", "10.00")))
    assert (plan.raised, plan.lowered, plan.added) == ({ANNA: 6500}, {}, Tally(1, 1500))


def test_products_must_be_chosen_and_the_rules_must_be_new_enough():
    data = read_shop_list(export(order("ANNAS", "50.00")), KEY)
    for rules, products, cause in (
        (RULES_TICKETS, [], "choose the products"),
        (RULES_TICKETS, ["Beer"], "no product 'Beer'"),
        (RULES_TICKETS - 1, [CREDIT], "needs version 5"),
    ):
        with pytest.raises(LocalError, match=cause):
            plan_import(TicketScene(rules).holdings().views, data, ShopOrders(), products)


def test_cancelled_credit_is_withdrawn_if_unused_and_reported_if_loaded():
    shop = Shop()
    number = wristband_number(shop.load(ANNA, shop.gates[0]).band.card)
    plan = shop.read(export(order("ANNAS", "50.00", status="canceled"), order("BERTS", "20.00", ("10.00", "canceled"))))
    assert (plan.withdrawn, plan.cancelled, shop.amounts()) == (Tally(1, 1000), {ANNA: 5000}, [0, 2000])
    assert shop.items(Fate.CANCELLED) == [("ANNAS", 5000, f"it was loaded onto {number}")]


@pytest.mark.parametrize(
    ("orders", "absent_minor"),
    [
        ([order("ANNAS", "50.00")], 3000),
        ([order("ANNAS", "50.00"), order("BERTS")], 3000),
        ([order("ANNAS", "50.00"), order("BERTS", "20.00")], 1000),
    ],
)
def test_absent_credit_is_withdrawn_only_on_request(orders, absent_minor):
    shop = Shop()
    plan = shop.read(export(*orders))
    assert (plan.has_changes, plan.absent) == (False, Tally(1, absent_minor))
    shop.read(export(*orders), withdraw_absent=True)
    assert shop.amounts() == [5000, 3000 - absent_minor]


def test_earlier_cancellation_does_not_explain_a_later_absence():
    shop = Shop()
    shop.read(export(order("BERTS", ("20.00", "canceled"), "10.00")))
    assert not shop.read(export(order("BERTS", ("20.00", "canceled")))).has_changes


def test_paid_credit_stays_while_an_addition_makes_its_order_pending():
    shop = Shop()
    assert not shop.read(export(order("ANNAS", "50.00", "15.00", status="pending"))).has_changes


def forget_rows(shop):
    """Leave the record as release 0.7 wrote it."""
    shop.orders = replace(shop.orders, rows={}, last_import=0)


def forget_everything(shop):
    shop.orders = ShopOrders()


@pytest.mark.parametrize("forget", [None, forget_rows, forget_everything])
@pytest.mark.parametrize(
    ("credits_", "status", "after_minor"),
    [
        ([("20.00", "canceled"), "10.00", "50.00"], "pending", 1000),
        ([("20.00", "canceled"), "10.00", "5.00"], "expired", 1000),
        ([("20.00", "canceled"), "10.00"], "pending", 1000),
        ([("20.00", "canceled"), ("10.00", "canceled"), "50.00"], "pending", 0),
        ([("20.00", "canceled"), "10.00", "50.00"], "paid", 6000),
        (["20.00", "10.00", "50.00"], "pending", 3000),
    ],
)
def test_unpaid_addition_does_not_keep_cancelled_credit(forget, credits_, status, after_minor):
    shop = Shop()
    if forget:
        forget(shop)
    plan = shop.read(export(order("ANNAS", "50.00"), order("BERTS", *credits_, status=status)), [CREDIT])
    assert (shop.amounts(BERT), plan.kept_cancelled) == ([after_minor], Tally())


ADDED_AGAIN = export(order("ANNAS", ("50.00", "canceled"), "50.00", status="pending"))


@pytest.mark.parametrize(
    ("first", "after_minor"), [(["50.00"], 0), ([("50.00", "canceled"), "50.00"], 5000)], ids=["old row", "new row"]
)
def test_only_the_record_tells_which_of_two_equal_rows_was_paid(first, after_minor):
    """Without it, both histories leave the same logs and the same list, and the guest keeps the credit."""
    knowing, forgetful = Shop(), Shop()
    for shop in (knowing, forgetful):
        assert not shop.read(export(order("ANNAS", *first))).has_changes
    forget_rows(forgetful)
    assert not knowing.read(ADDED_AGAIN).kept_cancelled.tickets
    assert "guests keep EUR 50.00" in forgetful.read(ADDED_AGAIN).notes[-1]
    assert knowing.amounts(ANNA) + forgetful.amounts(ANNA) == [after_minor, 5000]


def test_one_import_gives_an_office_the_rows_that_it_lacked():
    shop = Shop()
    forget_everything(shop)
    shop.read(export(order("ANNAS", "50.00")), [CREDIT])
    assert shop.read(ADDED_AGAIN).lowered == {ANNA: 0}


def test_restored_office_trusts_only_the_rows_of_tickets_that_have_not_changed():
    shop = Shop()
    backup = shop.orders
    shop.read(export(order("ANNAS", ("50.00", "canceled"))))
    shop.read(export(order("ANNAS", ("50.00", "canceled"), "50.00")))
    shop.orders = backup
    shop.read(ADDED_AGAIN + export(order("BERTS", ("20.00", "canceled"), "10.00", "20.00", status="pending")))
    assert shop.amounts() == [5000, 1000]


def test_rows_of_partial_exports_add_up_but_are_not_refunded_unseen():
    shop = Shop()
    ticket, _, _, added = order("BERTS", "20.00", "10.00", "40.00")
    assert (shop.read(export([ticket, added])).absent, shop.amounts(BERT)) == (Tally(2, 8000), [7000])
    shop.end_event()
    assert safe_orders(shop) == []
    shop.read(export([ticket, added._replace(status="canceled")]))
    assert shop.amounts(BERT) == [3000]


def test_cancelled_row_that_was_never_paid_does_not_explain_an_absent_one():
    ticket, _, added = order("ANNAS", "50.00", ("50.00", "canceled"))
    assert not Shop().read(export([ticket, added])).has_changes


def test_rows_that_were_merged_or_renumbered_by_a_split_are_not_added_up():
    shop = Shop()
    assert not shop.read(export(order("BERTS", "30.00"))).has_changes
    shop.read(group())
    renumbered = (
        Position("SPLIT", 2, TICKET, "75.00", split_from="GROUP"),
        Position("SPLIT", 4, CREDIT, "50.00", "paid", 2),
    )
    assert not shop.read(export(renumbered, has_pseudonyms=True)).raised


def test_list_without_positions_keeps_the_rows_if_it_changes_nothing():
    shop = Shop()
    assert not shop.read(f"code;credit\n{code_of('ANNAS')};50\n".encode()).has_changes
    assert shop.read(ADDED_AGAIN).lowered == {ANNA: 0}


def test_list_without_positions_withdraws_what_only_a_cancelled_row_explains():
    rows = f"code;credit;status\n{code_of('ANNAS')};50;cancelled\n{code_of('ANNAS')};70;pending"
    assert Shop().read(rows.encode()).lowered == {ANNA: 0}


def test_record_of_release_0_7_is_read(tmp_path):
    stored = {"version": 1, "places": {ANNA.hex(): ["ANNAS", "1"]}, "corrected": {}, "products": ["12"]}
    (tmp_path / "tickets").mkdir()
    (tmp_path / "tickets/orders.json").write_text(json.dumps(stored | {"reductions": {ANNA.hex(): [0, 5000, 2]}}))
    orders = load_orders(tmp_path)
    assert (orders.reductions, orders.rows) == ({ANNA: (0, 5000)}, {})


def test_plain_list_lowers_an_amount_that_it_states():
    shop = Shop()
    plan = shop.read(f"code;credit\n{code_of('ANNAS')};0\n".encode())
    assert (shop.amounts(), plan.absent) == ([0, 3000], Tally(1, 3000))


def test_older_export_warns_that_it_restores_withdrawn_credit():
    shop = Shop()
    shop.read(export(order("ANNAS", "50.00", status="canceled")))
    assert shop.read(export(order("ANNAS", "50.00"))).restored == Tally(1, 5000)


def test_new_code_replaces_the_old_one_and_keeps_its_loads():
    shop, codes = Shop(), ("annas-new-code", "berts-new-code")
    shop.load(ANNA, shop.gates[0])
    data = export(order("ANNAS", "50.00", "15.00", secret=codes[0]), order("BERTS", "20.00", "10.00", secret=codes[1]))
    plan, tickets = shop.read(data), shop.holdings().views.tickets
    hashes = [ticket_id(KEY, code) for code in codes]
    assert (list(map(tickets.ticket_of, hashes)), list(map(tickets.code_of, (ANNA, BERT)))) == ([ANNA, BERT], hashes)
    assert shop.credit(ANNA).next_part() == range(5000, 6500)
    assert (plan.added, plan.moved, plan.withdrawn, plan.absent) == (Tally(1, 1500), Tally(2, 9500), Tally(), Tally())
    assert not shop.read(data).has_changes
    books = read_books(shop.holdings(), shop.orders)
    assert (books.tickets, books.imported_minor, books.withdrawn_minor) == (2, 9500, 0)


def test_older_export_brings_the_old_code_back_with_a_warning():
    shop = Shop()
    shop.read(export(order("ANNAS", "50.00", secret="annas-new-code")))
    assert "newest export" in shop.read(export(order("ANNAS", "50.00"))).notes[-1]
    assert (shop.holdings().views.tickets.code_of(ANNA), shop.items(Fate.WITHDRAWN)) == (ANNA, [])
    with pytest.raises(LocalError, match="both the old and the new code"):
        shop.read(f"code,credit\n{code_of('ANNAS')},50\nannas-new-code,50".encode())


def test_office_without_its_orders_asks_for_an_import_which_restores_them():
    shop, data = Shop(), export(order("ANNAS", "50.00", secret="annas-new-code"), order("BERTS", "20.00", "10.00"))
    shop.read(data)
    shop.orders = ShopOrders()
    assert read_books(shop.holdings(), shop.orders).lacks_orders
    assert not shop.read(data, [CREDIT]).has_changes
    assert not read_books(shop.holdings(), shop.orders).lacks_orders


def test_cancellation_that_comes_with_a_new_code_is_listed_for_refund():
    shop = Shop()
    shop.read(export(order("ANNAS", "50.00", status="canceled", secret="annas-new-code")))
    assert [row[:2] for row in shop.items(Fate.WITHDRAWN)] == [("ANNAS", 5000)]


def test_wrong_product_is_dropped_only_on_request_and_is_never_refunded():
    shop, data = Shop(), export(order("ANNAS", "50.00"), order("BERTS", "20.00", "10.00"))
    shop.read(data, list(read_shop_list(data, KEY).products))
    assert sum(shop.amounts()) > 8000
    with pytest.raises(LocalError, match="If it was a mistake"):
        shop.read(data, [CREDIT])
    shop.read(data, [CREDIT], withdraw_absent=True)
    assert (shop.amounts(), shop.items(Fate.WITHDRAWN)) == ([5000, 3000], [])
    shop.read(export(order("ANNAS", "50.00", status="canceled")))
    assert [row[:2] for row in shop.items(Fate.WITHDRAWN)] == [("ANNAS", 5000)]


def test_product_is_remembered_through_an_export_that_lacks_it():
    shop, data = Shop(), export(order("ANNAS", "50.00"))
    shop.read(data, everything := set(read_shop_list(data, KEY).products))
    shop.read(export(order("BERTS")))
    assert shop.orders.products == everything


def test_large_list_makes_a_checkpoint_due_as_many_entries_would():
    shop = Shop()
    shop.read("\n".join(["code,credit", *(f"{code_of(number)},10" for number in range(1000))]).encode())
    holdings, log = shop.holdings(), shop.office
    coverage = Coverage(holdings.views)
    for batch in holdings.batches(log.log_id, 0, log.head_seq):
        coverage.add(batch, holdings.geneses[log.log_id])
    assert coverage.uncovered >= 100


def test_withdrawal_is_safe_once_every_till_confirms_that_it_did_not_load():
    shop = Shop()
    for gate in shop.gates:
        shop.acknowledge(gate)
    shop.read(export(order("ANNAS", "50.00", status="canceled"), order("BERTS", "20.00", "10.00", status="canceled")))
    shop.acknowledge(shop.gates[0])
    assert {obstacle for *_, obstacle in shop.items(Fate.WITHDRAWN)} == {"not confirmed by Gate B"}
    shop.acknowledge(shop.gates[1], overdrawn=[BERT])  # Its load has not arrived.
    assert shop.items(Fate.WITHDRAWN) == [("ANNAS", 5000, ""), ("BERTS", 3000, "not confirmed by Gate B")]
    shop.acknowledge(shop.gates[1])  # It has voided that.
    assert shop.items(Fate.WITHDRAWN) == [("ANNAS", 5000, ""), ("BERTS", 3000, "")]


def test_large_import_is_split_into_entries():
    shop, count = Shop(), 2 * TICKET_LIST_ROWS_MAX + 1
    plan = shop.read("\n".join(["code,credit", *(f"{code_of(number)},10" for number in range(count))]).encode())
    assert len(list(plan.entries())) == 3
    assert sum(credit.amount_minor for credit in shop.holdings().views.tickets.all()) == 8000 + 1000 * count


def test_orders_are_saved_and_a_damaged_file_is_named(tmp_path):
    save_orders(tmp_path, orders := Shop().orders)
    assert load_orders(tmp_path) == orders
    (tmp_path / "tickets/orders.json").write_text("[]")
    with pytest.raises(LocalError, match="import a full export again"):
        load_orders(tmp_path)


def test_office_without_its_orders_does_not_take_a_new_code_for_a_new_ticket():
    shop, data = Shop(), export(order("ANNAS", "50.00", secret="annas-new-code"))
    shop.orders = ShopOrders()
    with pytest.raises(LocalError, match="First import an earlier export"):
        shop.read(data, [CREDIT])
    shop.read(export(order("ANNAS", "50.00")), [CREDIT])
    assert (shop.read(data).added, shop.amounts()) == (Tally(), [5000, 3000])


def test_new_ticket_beside_an_absent_one_is_a_warning():
    assert "their credit loads again" in Shop().read(export(order("SPLIT", "50.00"))).notes[-1]


def group(second="GROUP", **options):
    """Export an order of two tickets, whose second has credit, and may have been split off into another order."""
    positions = Position(second, 2, TICKET, "75.00"), Position(second, 3, CREDIT, "50.00", add_on_to=2)
    split = [one._replace(split_from="GROUP") for one in positions]
    return export(order("GROUP"), split, **{"has_pseudonyms": True, **options})


SECOND = ticket_id(KEY, code_of("GROUP", 2))


@pytest.mark.parametrize("language", ["en", "de", "fr"])
def test_split_ticket_keeps_its_identity_and_its_loads(language):
    shop = Shop()
    shop.read(group())
    shop.load(SECOND, shop.gates[0])
    plan = shop.read(group("SPLIT", language=language), withdraw_absent=True)
    assert (plan.raised, plan.cancelled, plan.codes) == ({}, {}, {SECOND: ticket_id(KEY, code_of("SPLIT", 2))})
    assert (shop.orders.place_of(SECOND).order, shop.credit(SECOND).next_part()) == ("SPLIT", range(0))


@pytest.mark.parametrize("is_loaded", [False, True])
def test_split_of_a_ticket_without_an_identity_waits_for_an_export_that_gives_it_one(is_loaded):
    shop = Shop()
    shop.read(group(has_pseudonyms=False))
    if is_loaded:
        shop.load(SECOND, shop.gates[0])
    with pytest.raises(LocalError, match="GROUP-2 may have been split off"):
        shop.read(group("SPLIT"), withdraw_absent=is_loaded)
    assert not shop.read(group()).has_changes
    assert shop.read(group("SPLIT")).changed == {SECOND}


def test_split_is_suspected_even_if_the_rest_of_the_order_is_gone():
    shop = Shop()
    shop.read(group(has_pseudonyms=False))
    shop.load(SECOND, shop.gates[0])
    alone = b"\n".join(line for line in group("SPLIT").splitlines() if b"GROUP" not in line)
    with pytest.raises(LocalError, match="GROUP-2 may have been split off"):
        shop.read(alone, withdraw_absent=True)
    shop.read(alone.replace(b"SPLIT", b"GROUP"))
    assert not shop.read(alone).raised and shop.credit(SECOND).next_part() == range(0)


def test_split_is_suspected_even_if_an_earlier_import_withdrew_the_loaded_ticket():
    shop = Shop()
    shop.read(group(has_pseudonyms=False))
    shop.load(SECOND, shop.gates[0])
    shop.read(export(order("ANNAS", "50.00")), withdraw_absent=True)
    with pytest.raises(LocalError, match="GROUP-2 may have been split off"):
        shop.read(group("SPLIT"))
    shop.read(group())
    assert not shop.read(group("SPLIT")).raised and shop.credit(SECOND).next_part() == range(0)


def test_listed_ticket_with_a_known_word_for_refunded_is_withdrawn():
    shop = Shop()
    rows = f"code;credit;status\n{code_of('ANNAS')};50;Validé\n{code_of('BERTS')};30;Remboursée"
    plan = plan_import(
        shop.holdings().views, read_shop_list(rows.encode(), KEY).with_statuses(["Validé"]), shop.orders, ()
    )
    assert (plan.lowered, plan.absent) == ({BERT: 0}, Tally())


def test_position_that_a_split_freed_is_another_ticket():
    shop = Shop()
    shop.read(group())
    other = Position("GROUP", 2, CREDIT, "5.00", secret="another-guests-code", split_from="OTHER")
    plan = shop.read(export([other], has_pseudonyms=True))
    assert (plan.raised, plan.codes) == ({ticket_id(KEY, other.code): 500}, {})


@pytest.mark.parametrize("is_known", [False, True])
def test_exports_from_before_and_after_a_split_are_not_added_up(is_known):
    shop = Shop()
    if is_known:
        shop.read(group())
    with pytest.raises(LocalError, match="both the old and the new code"):
        shop.read(group() + group("SPLIT"))


def test_identities_are_saved_as_hashes_and_may_be_missing(tmp_path):
    shop, path = Shop(), tmp_path / "tickets/orders.json"
    shop.read(group())
    save_orders(tmp_path, shop.orders)
    assert load_orders(tmp_path).identities == shop.orders.identities != {}
    assert code_of("GROUP", -2)[:10] not in path.read_text().lower()
    path.write_text('{"version": 1, "places": {}, "corrected": {}, "products": []}')
    assert load_orders(tmp_path) == ShopOrders()


def attendees(status, note=""):
    return f"code,Total,State,Note\n{code_of('ANNAS')},50,{status},{note}\n{code_of('BERTS')},30,Attending,".encode()


@pytest.fixture
def attending():
    shop = Shop()
    shop.read(attendees("Attending"), choices=[("B", "credit"), ("C", "status"), ("D", "ignored")], paid=["Attending"])
    return shop


@pytest.mark.parametrize("status", ["Checked In", "", "paid", "Refunded partially", "Cancelled?"])
@pytest.mark.parametrize("withdraw_absent", [False, True])
def test_undecided_status_changes_no_credit(attending, status, withdraw_absent):
    plan = attending.read(attendees(status), paid=["Attending"], withdraw_absent=withdraw_absent)
    assert not plan.has_changes
    assert f"neither add nor withdraw credit: {status!r}" in " ".join(plan.notes)


def test_statuses_are_remembered_through_a_list_that_lacks_them(attending, tmp_path):
    with pytest.raises(LocalError, match="not 'Transferred'"):
        attending.read(attendees("Transferred"))
    with pytest.raises(LocalError, match="both paid and void"):
        attending.read(attendees("Transferred"), paid=["Transferred"], void=["Transferred"])
    assert attending.read(attendees("Transferred"), void=["Transferred"]).lowered == {ANNA: 0}
    save_orders(tmp_path, attending.orders)
    assert load_orders(tmp_path) == attending.orders
    assert attending.read(attendees("Attending"), void=["Transferred"]).raised == {ANNA: 5000}
    assert attending.read(attendees("TRANSFERRED")).lowered == {ANNA: 0}


def test_choices_do_not_carry_over_to_what_nobody_has_seen(attending):
    with pytest.raises(LocalError, match="may mark refunds"):
        attending.read(attendees("Attending", note="refunded"))
    with pytest.raises(LocalError, match="missing column 'credit'"):
        attending.read(attendees("Attending").replace(b"Total", b"Fee"))
    with pytest.raises(LocalError, match="'Attending'"):
        attending.read(attendees("", note="Attending"), choices=[("C", "ignored"), ("D", "status")])


def test_emptied_product_column_does_not_make_every_row_credit():
    shop = Shop()
    shop.read(b"code,price,Kind\naB3dE5f,20,Credit\naB3dE5g,89,Pass", ["Credit"], choices=[("C", "shop product")])
    with pytest.raises(LocalError, match="product column is empty"):
        shop.read(b"code,price,Kind\naB3dE5f,20,\naB3dE5g,89,")


def safe_orders(shop, fate=Fate.NEVER_LOADED):
    return [name for name, _, obstacle in shop.items(fate) if not obstacle]


@pytest.mark.parametrize("loaded", ["ANNAS", "MOVED"])
@pytest.mark.parametrize("withdraw_absent", [False, True])
def test_moved_ticket_is_refunded_only_where_it_is_paid_and_not_loaded(loaded, withdraw_absent):
    shop = Shop()
    orders = [order("MOVED", "50.00"), order("BERTS", "30.00")]
    if loaded == "ANNAS":
        shop.load(ANNA, shop.gates[0])
    shop.read(export(*orders), withdraw_absent=withdraw_absent)
    if loaded == "MOVED":
        shop.load(ticket_id(KEY, code_of("MOVED")), shop.gates[0])
    shop.read(export(*orders, order("LATER", "50.00")))
    shop.end_event()
    refunded = ["BERTS", "LATER", "MOVED"] if loaded == "ANNAS" else ["BERTS", "LATER"]
    assert (safe_orders(shop), safe_orders(shop, Fate.WITHDRAWN)) == (refunded, [])


@pytest.mark.parametrize(("spent_minor", "borne_minor"), [(0, []), (100, [100])])
def test_refund_that_may_be_of_a_moved_ticket_costs_only_what_its_old_load_spent(spent_minor, borne_minor):
    """A guest who moved a loaded ticket leaves the same lists as one who was refunded, and another who bought."""
    shop = Shop()
    band = shop.load(ANNA, shop.gates[0]).band
    shop.read(export(order("MOVED", "50.00"), order("BERTS", "30.00")), withdraw_absent=True)
    shop.sign(plan_charges(shop.holdings()).entries)
    if spent_minor:
        band.sell(shop.bar, spent_minor)
    shop.end_event()
    assert (safe_orders(shop), safe_orders(shop, Fate.CANCELLED)) == (["BERTS", "MOVED"], [])
    assert [minor for *_, minor in read_books(shop.holdings(), shop.orders).uncovered] == borne_minor


@pytest.mark.parametrize(
    "exports",
    [
        [("canceled", "50.00")],
        [("canceled", "35.00")],
        [("canceled", None), ("canceled", "50.00")],
        [("paid", "50.00"), ("canceled", "50.00")],
    ],
    ids=["at_once", "for_less", "cancelled_first", "booked_first"],
)
@pytest.mark.parametrize("is_loaded", [False, True])
def test_rebooked_ticket_is_never_safe_to_refund(exports, is_loaded):
    shop = Shop()
    if is_loaded:
        shop.load(ANNA, shop.gates[0])
    for status, credit in exports:
        rebooking = [order("AGAIN", credit)] if credit else []
        shop.read(export(order("ANNAS", "50.00", status=status), order("BERTS", "30.00"), *rebooking))
    shop.sign(plan_charges(shop.holdings()).entries)
    shop.load(ticket_id(KEY, code_of("AGAIN")), shop.gates[0])
    shop.end_event()
    assert shop.items(Fate.CANCELLED if is_loaded else Fate.WITHDRAWN) == [("ANNAS", 5000, MAY_BE_REBOOKED)]
    assert safe_orders(shop) == ["BERTS"]
    books = read_books(shop.holdings(), shop.orders)
    assert [row[-1] for row in refund_rows(books, cancelled=True)][1:] == ["no: the shop may have rebooked it"]
    assert "refund any that was not rebooked" in " ".join(books_notes(books))


def test_cancellation_is_safe_if_only_another_shop_has_sold_since():
    shop = Shop()
    shop.read(b"order,code,credit\nOTHER,aB3dE5f,10")
    shop.read(export(order("ANNAS", "50.00", status="canceled"), order("BERTS", "30.00")))
    shop.end_event()
    assert safe_orders(shop, Fate.WITHDRAWN) == ["ANNAS"]


@pytest.mark.parametrize("has_loaded", [False, True])
def test_lost_till_holds_back_no_refund_once_the_closing_is_complete(has_loaded):
    """Whether or not it loaded the ticket, the office has the same entries."""
    shop = Shop()
    lost = shop.gates.pop()
    shop.logs.remove(lost)
    if has_loaded:
        shop.load(ANNA, lost)
    shop.office.append(Kind.DEVICE, lost.device.certificate.der)
    shop.sign(sign_off_entries(draft_sign_off(shop.holdings().views, lost.device.certificate, SignOffType.LOST)))
    shop.read(export(order("ANNAS", "50.00"), order("BERTS", "20.00", "10.00", status="canceled")))
    assert safe_orders(shop) + safe_orders(shop, Fate.WITHDRAWN) == []
    shop.end_event()
    assert (safe_orders(shop), safe_orders(shop, Fate.WITHDRAWN)) == (["ANNAS"], ["BERTS"])
    assert "at most EUR 80.00" in " ".join(books_notes(read_books(shop.holdings(), shop.orders)))


def test_refunds_need_a_complete_list_from_each_shop():
    shop = Shop()
    shop.end_event()
    shop.read(export(order("ANNAS", "50.00")))
    shop.read(b"order,code,credit\nOTHER,aB3dE5f,10")
    assert safe_orders(shop) == ["ANNAS", "OTHER"]
    shop.read(export(order("ANNAS", "50.00"), order("BERTS", "30.00"), language="de"))
    assert safe_orders(shop) == ["ANNAS", "BERTS", "OTHER"]


def test_backup_from_before_a_move_marks_no_refund_as_safe():
    shop = Shop()
    backup = shop.orders
    shop.read(export(order("MOVED", "50.00"), order("BERTS", "30.00")))
    shop.end_event()
    shop.orders = backup
    assert safe_orders(shop) == []


def test_import_whose_signing_failed_can_be_repeated(tmp_path, monkeypatch):
    trio.run(create_venue, venue := tmp_path / "event", "Office", make_config())

    def run_import(data):
        shop = read_shop_list(data, read_config(venue).card_id_key)
        return import_credit(venue, shop, [CREDIT], lambda plan: None, withdraw_absent=False)

    run_import(export(order("ANNAS", "50.00")))
    with monkeypatch.context() as patch:
        patch.setattr("mesh.office.tickets.importing.as_manager", Mock(side_effect=LocalError("in use")))
        with pytest.raises(LocalError, match="in use"):
            run_import(ADDED_AGAIN)
    assert run_import(ADDED_AGAIN).withdrawn == Tally(1, 5000)


def test_loaded_ticket_that_a_partial_export_lacks_is_not_called_unpaid():
    shop = Shop()
    shop.load(ANNA, shop.gates[0])
    shop.read(export(order("BERTS", "30.00")))
    notes = " ".join(books_notes(read_books(shop.holdings(), shop.orders)))
    assert "absent from a partial export may well be paid" in notes
