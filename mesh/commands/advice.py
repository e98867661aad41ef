"""The payment programs' remedies for failures in shared code."""

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from mesh.advice import Advice, Wording
from mesh.payments.remedies import ConfirmMove, Publish, Retire, advise


def _advise_catching_up(directory: Path) -> str:
    return advise(
        Publish().phrase("Sync with a running device: '{}'", "Sync with a device first", venue=directory),
        ". If the original was not used after it was copied",
        ConfirmMove().phrase(": '{}'", ", confirm the move", venue=directory),
    )


def _advise_another_name() -> str:
    return advise(
        "Names must be unique, because they identify devices on receipts. Choose another name or, if that device is ",
        Retire().phrase("permanently gone, free its name with '{}'.", "permanently gone, retire it."),
    )


PAYMENT_ADVICE: Final[Mapping[Advice, Wording]] = {
    Advice.PORT_IN_USE: "Choose another --listen",
    Advice.NO_NETWORK: "sales continue offline",
    Advice.FOREIGN_PEER: "It belongs to another program or venue, or to last year's",
    Advice.DUPLICATE_EFFECT: "They do not sync with each other, so a cloned wristband may pay at both",
    Advice.DUPLICATE: (
        "stop selling on one of them, keep it running until its sales have settled, then enrol it as a new device"
    ),
    Advice.REPORTED_REVOKED: "stop using this device, and ask the office",
    Advice.OWN_STORE_DAMAGED: (
        "Keep the whole directory as it is; 'tapmesh log ls --dir {directory}' shows what can still be read. "
        "Continue selling on another device"
    ),
    Advice.REPLICA_DAMAGED: (
        "To continue selling, run 'tapmesh device set-aside --dir {directory}' and restart: readable entries are "
        "salvaged, and the rest are synced from other devices. Keep the quarantined file until the venue is settled: "
        "it may contain the only copy of a lost device's sales"
    ),
    Advice.PERMISSIONS: "'tapmesh doctor --dir {directory}' shows how to repair the permissions",
    Advice.NOT_ENROLLED: (
        "Run 'tapmesh join CODE' with a join code from the office. Without a network, run 'tapmesh device request', "
        "have the office sign the request ('tapmesh venue enrol'), then run 'tapmesh device accept'."
    ),
    Advice.NOT_A_DEVICE: "Pass an enrolled device's directory, or enrol a new device with 'tapmesh join CODE'",
    Advice.NO_KEYS: "run 'tapmesh device request' first",
    Advice.ALREADY_ENROLLED: "'tapmesh device load' imports newer bootstrap bundles",
    Advice.NO_AUTHORITY: "Set --venue to the event directory created by 'tapmesh venue init'",
    Advice.AUTHORITY_RESTORED: _advise_catching_up,
    Advice.NAME_TAKEN: _advise_another_name,
    Advice.BAD_BOOTSTRAP: "ask the office for a new file",
    Advice.SIGNING_INTERRUPTED: "any interrupted tap is then recovered",
}
