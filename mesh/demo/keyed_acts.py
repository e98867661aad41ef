"""The acts of `tapmesh demo --keyed` that replace the double spend: the chip's keys stop it before it happens."""

from mesh.commands.output import EXIT_LOCAL
from mesh.demo.acts import CloneDemo
from mesh.demo.event import format_money
from mesh.demo.processes import DemoFailed, run, run_json


async def clone_fails(demo: CloneDemo) -> None:
    """Present a clone in the zone that has no log of the original."""
    demo.stage.act("2. A wristband is cloned")
    price = demo.clone_price_minor
    await run("wristband", "clone", demo.original, demo.clone)
    demo.stage.narrate("The clone has the same uid and a sniffed balance record, but not the chip's keys.")
    await demo.tap("Bar A", demo.original, "sale", price)
    demo.stage.narrate(f"The original pays {format_money(price)} at Bar A.")
    line = await demo.try_tap("Bar C", demo.clone, "sale", price)
    demo.observed.clone_tap_green = line.event == "green"
    if demo.observed.clone_tap_green:
        demo.stage.narrate("The clone is APPROVED at Bar C.")
    else:
        demo.stage.narrate("The clone is DECLINED at its first tap, at Bar C, which has none of the north's logs.")


async def phone_fails(demo: CloneDemo) -> None:
    demo.stage.act("3. A phone attacks the original")
    if (await run_json("wristband", "show", demo.original))["key_generation"] is None:
        raise DemoFailed("the till did not write the event's keys to the wristband")
    for attack, command in (("read", ("show", "--as-phone")), ("erase", ("erase",))):
        await run("wristband", *command, demo.original, exit_code=EXIT_LOCAL)
        demo.stage.narrate(f"It cannot {attack} the wristband: the chip asks for a key.")


async def original_pays(demo: CloneDemo) -> None:
    demo.stage.act("4. The guest keeps paying")
    price = demo.prices_minor.pop(0)
    await demo.tap("Bar D", demo.original, "sale", price)
    demo.stage.narrate(f"Bar D approves {format_money(price)} from the original, offline. Nothing is blocked.")
