"""`tapmesh selftest`: an operator's own registers, tested without a connection, in an event that is for tests."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Final

import click

from gateway.selftest.preconditions import NotPrepared, RegisterUnderTest, SelftestLedger, find_ledger, find_register
from gateway.selftest.prompts import OperatorInput, OperatorPrompts
from gateway.selftest.scenarios import TESTS, SelftestResult, SelftestRunner, SelftestVerdict
from gateway.selftest.web_shop import ORDER_PREFIX, ShopClient
from gateway.settlement.shop import SHOP_PORT
from mesh.commands.output import EXIT_LOCAL, EXIT_OTHER, exit_on_error
from mesh.entries.sale import PaymentMethod
from mesh.errors import LocalError
from mesh.shell.service.device_directory import DeviceDirectory
from mesh.shell.service.settings import read_settings
from mesh.shell.system.output import Output

_METHODS: Final = {"cash": PaymentMethod.CASH, "card": PaymentMethod.CARD, "wristband": PaymentMethod.WRISTBAND}
_SIGN_IN_HINT: Final = "If the register asks who sells, sign in there. If its drawer is closed, type 'float 100'."
_VERDICT_LABELS: Final = {
    SelftestVerdict.PASSED: "HELD",
    SelftestVerdict.FAILED: "WRONG",
    SelftestVerdict.NOT_DONE: "NOT DONE",
}


@click.command()
@click.option("--dir", "directory", type=DeviceDirectory(), required=True, help="The settlement service's directory.")
@click.option("--register", "name", help="The register that is tested [default: the first one that has a stock].")
@click.option("--from", "first", type=click.IntRange(1, len(TESTS)), default=1, help="Begin with this test.")
@click.option(
    "--pay",
    "ways",
    multiple=True,
    type=click.Choice(list(_METHODS)),
    help="How guests can pay there; repeatable [default: all of these].",
)
@click.option("--shop", "port", type=click.IntRange(1, 65535), help="The service's port for the online shop.")
@click.option(
    "--silence",
    type=click.FloatRange(min=0),
    default=5.0,
    show_default=True,
    help="Nothing may arrive for so many seconds while the cable is out; more for a slow connection.",
)
@click.option("--json", "as_json", is_flag=True, help="For programs: steps as JSON lines, each answered by a line.")
def selftest(
    directory: Path,
    name: str | None,
    first: int,
    ways: tuple[str, ...],
    port: int | None,
    silence: float,
    *,
    as_json: bool,
) -> None:
    """Test a register of yours without a connection, in an event that was made for tests.

    Four tests: the cable is pulled while somebody pays; several sales, then the cable is back; the last unit is sold
    at the bar and online; the power fails. It runs beside the settlement service, and says what to do at the register
    step by step. Then it looks at what arrived. It pulls no cable and no plug itself. All that it changes is an order
    of the online shop, which it names and gives back. Ctrl-C ends it at any moment.

    Exit code 0: every test held. 1: something was wrong. 2: not every test was done.

    \b
      tapmesh selftest --dir /var/lib/tapmesh/settlement
      tapmesh selftest --dir /var/lib/tapmesh/settlement --pay cash --pay wristband
      tapmesh selftest --dir /var/lib/tapmesh/settlement --from 3
    """
    output = Output(as_json)
    with exit_on_error():
        books = find_ledger(directory)
        register = _select_register(books, name, output)
        stated = read_settings(directory).text("shop") or ""
        shop = ShopClient(directory, port or (int(stated) if stated.isdecimal() else SHOP_PORT))
        _cancel_leftover_orders(books, shop)
        course = SelftestRunner(
            OperatorPrompts(output, OperatorInput(), register.device.name),
            partial(books.snapshot, register.device),
            shop,
            register.device.name,
            register.product,
            {_METHODS[way] for way in ways or _METHODS},
            silence,
            register.currency,
        )
        results: dict[int, SelftestResult] = {}
        try:
            _run_tests(course, first, results, output)
        except KeyboardInterrupt:
            again = first + len(results)
            raise LocalError(
                f"stopped, and there is nothing to undo here: put cable and plug back in. To go on: tapmesh selftest "
                f"--dir {directory} --from {again}"
            ) from None
    outcomes = {result.outcome for result in results.values()}
    if outcomes != {SelftestVerdict.PASSED}:
        raise click.exceptions.Exit(EXIT_OTHER if SelftestVerdict.FAILED in outcomes else EXIT_LOCAL)


def _select_register(books: SelftestLedger, name: str | None, output: Output) -> RegisterUnderTest:
    try:
        return find_register(books, name)
    except NotPrepared as error:
        output.emit("missing", "\n".join(error.commands), commands=error.commands)
        raise


def _cancel_leftover_orders(books: SelftestLedger, shop: ShopClient) -> None:
    """Give back what a run took that was killed: it would be missing from the stock."""
    for order in books.orders(ORDER_PREFIX):
        shop.cancel_order(order)


def _run_tests(course: SelftestRunner, first: int, results: dict[int, SelftestResult], output: Output) -> None:
    """All tests from this one on, then what became of them."""
    output.emit("begin", f"First one sale with the cable in, to see that it arrives.\n{_SIGN_IN_HINT}")
    course.check_connection()
    for number in range(first, len(TESTS) + 1):
        title, _ = TESTS[number]
        output.emit("test", f"\nTest {number} of {len(TESTS)}: {title}", test=number, title=title)
        result = results[number] = course.run(number)
        _print_result(number, result, output)
        if result.outcome is not SelftestVerdict.PASSED and number < len(TESTS):
            course.check_connection()
    held = sum(result.outcome is SelftestVerdict.PASSED for result in results.values())
    missed = next((number for number, result in results.items() if result.outcome is not SelftestVerdict.PASSED), None)
    again = "" if missed is None else f". Put cable and plug back in. To begin again there: --from {missed}"
    output.emit("end", f"\n{held} OF {len(results)} TESTS HELD{again}", held=held, tests=len(results))
    if not output.as_json:
        for number, result in results.items():
            _print_result(number, result, output)


def _print_result(number: int, result: SelftestResult, output: Output) -> None:
    text = f"{number} {_VERDICT_LABELS[result.outcome]}: {result.text}"
    output.emit("result", text, test=number, outcome=result.outcome.value, text=result.text)
