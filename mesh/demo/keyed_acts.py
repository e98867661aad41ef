"""The acts of `tapmesh demo --keyed` that replace the double spend: the chip's keys stop it before it happens."""

from __future__ import annotations

from mesh.demo.acts import CloneDemo
from mesh.demo.event import format_money
from mesh.demo.processes import DemoFailed, run


async def clone_fails(demo: CloneDemo) -> None:
    """Present a clone in the zone that has no log of the original."""
    demo.stage.act("2. A wristband is cloned")
    original, price = demo.event.wristbands[0], demo.event.clone_price_minor
    await run("wristband", "clone", str(original.image), str(demo.clone_image))
    demo.stage.narrate("The clone has the same uid and a sniffed balance record, but not the chip's keys.")
    await demo.tap("Bar A", original.image, "sale", price)
    demo.stage.narrate(f"The original pays {format_money(price)} at Bar A.")
    line = await demo.try_tap("Bar C", demo.clone_image, "sale", price)
    demo.observed.clone_tap_green = line.event == "green"
    if demo.observed.clone_tap_green:
        demo.stage.narrate("The clone is APPROVED at Bar C.")
    else:
        demo.stage.narrate("The clone is DECLINED at its first tap, at Bar C, which has none of the north's logs.")


async def phone_fails(demo: CloneDemo) -> None:
    demo.stage.act("3. A phone attacks the original")
    image = str(demo.event.wristbands[0].image)
    for attack, words in (("read", ("show", image, "--as-phone")), ("erase", ("erase", image))):
        try:
            await run("wristband", *words)
        except DemoFailed as error:
            if "it is keyed" not in str(error):
                raise
            demo.stage.narrate(f"It cannot {attack} the wristband: the chip asks for a key.")
        else:
            raise DemoFailed(f"a phone was able to {attack} a keyed wristband")


async def original_pays(demo: CloneDemo) -> None:
    demo.stage.act("4. The guest keeps paying")
    price = demo.next_price()
    await demo.tap("Bar D", demo.event.wristbands[0].image, "sale", price)
    demo.stage.narrate(f"Bar D approves {format_money(price)} from the original, offline. Nothing is blocked.")
