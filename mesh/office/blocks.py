"""Block a lost wristband, undo that, and find the registers that know of it (docs/spec/blocks.md)."""

from dataclasses import dataclass

from mesh.core.kinds import Kind, Lane
from mesh.errors import LocalError
from mesh.messages import _
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.running.device import Device
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.undelivered import open_bars
from mesh.payments.views.wristbands.number import find_wristband, wristband_number
from mesh.payments.views.wristbands.replacements import current_replacements, with_predecessors


@dataclass(frozen=True, slots=True)
class BlockDelivery:
    """The names of the registers in service, by what they know of a wristband's blocks."""

    confirmed: list[str]
    unconfirmed: list[str]


async def block_wristband(manager: Device, number: str) -> str:
    """Block a wristband, and return a sentence that says so. Raises `LocalError`."""
    wristband = _select_wristband(manager, number)
    number = wristband_number(wristband)
    if manager.views.blocks.in_force(wristband, manager.cards):
        return _("Wristband {number} was already blocked.").format(number=number)
    if replacements := current_replacements(manager.cards, wristband):
        raise LocalError(
            _(
                "wristband {number} was replaced by {replacement}, which has its balance. "
                "If the guest does not have that one, block it instead. Nothing was changed"
            ).format(number=number, replacement=wristband_number(replacements[0]))
        )
    chain = with_predecessors(manager.cards, wristband)
    taken_ms = {block.blocked_ms for card in chain for block in manager.views.blocks.history(card)}
    blocked_ms = manager.surroundings.unix_ms()
    while blocked_ms in taken_ms:  # Otherwise it would count as lifted.
        blocked_ms += 1
    await manager.append(Lane.CONTROL, Kind.WRISTBAND_BLOCK, WristbandBlock(wristband, blocked_ms).encode())
    return _("Wristband {number} is blocked at each register that syncs, and its owner keeps the balance.").format(
        number=number
    )


async def unblock_wristband(manager: Device, number: str) -> str:
    """Lift all known blocks of a wristband, and return a sentence that says so. Raises `LocalError`."""
    wristband = _select_wristband(manager, number)
    number = wristband_number(wristband)
    in_force = manager.views.blocks.in_force(wristband, manager.cards)
    lifted = [WristbandBlock(wristband, block.blocked_ms, is_lifted=True) for block in in_force]
    if not lifted:
        raise LocalError(f"wristband {number} is not blocked as lost. Nothing was changed")
    if current_replacements(manager.cards, wristband):
        raise LocalError(f"wristband {number} was replaced, so it cannot be used again. Nothing was changed")
    for block in lifted:
        await manager.append(Lane.CONTROL, Kind.WRISTBAND_BLOCK, block.encode())
    return f"Wristband {number} is no longer blocked as lost at each register that syncs, and keeps its balance."


def _select_wristband(manager: Device, number: str) -> bytes:
    if manager.certificate.serial in manager.trust.revocations:
        raise LocalError(f"{manager.certificate.name} is revoked, so registers would ignore it. Nothing was changed")
    return find_wristband(number, manager.cards.known_cards())


def find_delivery(views: DeviceViews, wristband: bytes) -> BlockDelivery:
    """Closed registers count too, because they may open again before they sync."""
    registers = open_bars(views, reopening={device.serial for device in views.devices.all()})
    blocked = {wristband, *(block.wristband for block in views.blocks.in_force(wristband, views.cards))}
    update_ids = {update.id for card in blocked for update in views.urgent_updates.of_lost_wristband(card)}
    lacking = views.confirmations.unconfirmed(update_ids, [key_id(register.log_key) for register in registers])
    delivery = BlockDelivery([], [])
    for register in registers:
        # A peer confirms for any register that stores the entry, so only the register's own report shows that it obeys.
        obeys = rules_of(views.rules.known(register.serial)).declines_lost_wristbands
        if obeys and key_id(register.log_key) not in lacking:
            delivery.confirmed.append(register.name)
        else:
            delivery.unconfirmed.append(register.name)
    return delivery
