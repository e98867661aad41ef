"""`tapmesh selftest`: guides an operator through offline tests of a register in a test event."""

from functools import partial
from pathlib import Path
from typing import Final

import click

from gateway.selftest.preconditions import NotPrepared, find_ledger, find_register
from gateway.selftest.prompts import OperatorInput, OperatorPrompts
from gateway.selftest.scenarios import TESTS, SelftestResult, SelftestRunner, SelftestVerdict
from gateway.selftest.web_shop import ORDER_PREFIX, ShopClient
from gateway.settlement.options import SHOP_PORT
from mesh.commands.output import EXIT_LOCAL, EXIT_OTHER
from mesh.errors import LocalError
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.service.device_directory import DeviceDirectory
from mesh.payments.service.settings import read_settings
from mesh.shell.system.output import Output

_METHODS: Final = {"cash": PaymentMethod.CASH, "card": PaymentMethod.CARD, "wristband": PaymentMethod.WRISTBAND}
_SIGN_IN_HINT: Final = "If the register asks for a cashier, sign in there. If its drawer is closed, type 'float 100'."
_VERDICT_LABELS: Final = {
    SelftestVerdict.PASSED: "HELD",
    SelftestVerdict.FAILED: "WRONG",
    SelftestVerdict.NOT_DONE: "NOT DONE",
}


@click.command()
@click.option("--dir", "directory", type=DeviceDirectory(), required=True, help="The settlement service's directory.")
@click.option("--register", "name", help="The register to test [default: the first one with stock].")
@click.option("--from", "first", type=click.IntRange(1, len(TESTS)), default=1, help="Begin with this test.")
@click.option(
    "--pay",
    "methods",
    multiple=True,
    type=click.Choice(list(_METHODS)),
    help="Payment method that the register accepts; repeatable [default: all].",
)
@click.option("--shop", "port", type=click.IntRange(1, 65535), help="The service's port for the online shop.")
@click.option(
    "--silence",
    type=click.FloatRange(min=0),
    default=5.0,
    show_default=True,
    help="Seconds to wait to confirm that the register is offline. Increase for a slow connection.",
)
@click.option("--json", "as_json", is_flag=True, help="Print steps as JSON Lines, and read one reply line for each.")
def selftest(
    directory: Path,
    name: str | None,
    first: int,
    methods: tuple[str, ...],
    port: int | None,
    silence: float,
    *,
    as_json: bool,
) -> None:
    """Test a register's offline behaviour. Requires a test event.

    The four tests cover a disconnection during payment, several offline sales, the last unit selling both at the bar
    and online, and a power cut. Run this on the settlement service's machine. It tells you what to do at the register,
    then checks the ledger. Its only change is one online shop order, which it reports and cancels. Ctrl-C is safe at
    any time.

    Exit code 0: all tests passed (HELD). 1: a test failed (WRONG). 2: a test was not completed (NOT DONE).

    \b
      tapmesh selftest --dir /var/lib/tapmesh/settlement
      tapmesh selftest --dir /var/lib/tapmesh/settlement --pay cash --pay wristband
      tapmesh selftest --dir /var/lib/tapmesh/settlement --from 3
    """
    output = Output(as_json)
    ledger = find_ledger(directory)
    try:
        register = find_register(ledger, name)
    except NotPrepared as error:
        output.emit("missing", "\n".join(error.commands), commands=error.commands)
        raise
    configured_port = read_settings(directory).text("shop") or ""
    shop = ShopClient(directory, port or (int(configured_port) if configured_port.isdecimal() else SHOP_PORT))
    for order in ledger.orders(ORDER_PREFIX):  # Release the stock reserved by an earlier self-test that was killed.
        shop.cancel_order(order)
    runner = SelftestRunner(
        OperatorPrompts(output, OperatorInput(), register.device.name),
        partial(ledger.snapshot, register.device),
        shop,
        register.device.name,
        register.product,
        {_METHODS[method] for method in methods or _METHODS},
        silence,
        register.currency,
    )
    results: dict[int, SelftestResult] = {}
    try:
        _run_tests(runner, first, results, output)
    except KeyboardInterrupt:
        next_test = first + len(results)
        raise LocalError(
            f"the test was stopped. Reconnect the register's network and power. To resume: tapmesh selftest "
            f"--dir {directory} --from {next_test}"
        ) from None
    outcomes = {result.outcome for result in results.values()}
    if outcomes != {SelftestVerdict.PASSED}:
        raise click.exceptions.Exit(EXIT_OTHER if SelftestVerdict.FAILED in outcomes else EXIT_LOCAL)


def _run_tests(runner: SelftestRunner, first: int, results: dict[int, SelftestResult], output: Output) -> None:
    """Run the tests from number `first` onwards, filling in `results`, and print a summary."""
    output.emit("begin", f"First make one sale while connected, to check that it arrives.\n{_SIGN_IN_HINT}")
    runner.check_connection()
    for number in range(first, len(TESTS) + 1):
        title, _ = TESTS[number]
        output.emit("test", f"\nTest {number} of {len(TESTS)}: {title}", test=number, title=title)
        result = results[number] = runner.run(number)
        _print_result(number, result, output)
        if result.outcome is not SelftestVerdict.PASSED and number < len(TESTS):
            runner.check_connection()
    passed = sum(result.outcome is SelftestVerdict.PASSED for result in results.values())
    missed = next((number for number, result in results.items() if result.outcome is not SelftestVerdict.PASSED), None)
    retry_hint = "" if missed is None else f". Reconnect network and power. To retry: --from {missed}"
    output.emit("end", f"\n{passed} OF {len(results)} TESTS HELD{retry_hint}", held=passed, tests=len(results))
    if not output.as_json:
        for number, result in results.items():
            _print_result(number, result, output)


def _print_result(number: int, result: SelftestResult, output: Output) -> None:
    text = f"{number} {_VERDICT_LABELS[result.outcome]}: {result.text}"
    output.emit("result", text, test=number, outcome=result.outcome.value, text=result.text)
