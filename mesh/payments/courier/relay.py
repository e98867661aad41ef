"""What a device tracks while phones relay between it and a gateway (docs/spec/phone-uplink.md). No I/O."""

from __future__ import annotations

import math
import secrets
from typing import Final

from mesh.core.kinds import Lane, Role
from mesh.payments.courier.passes import BadPass, verify_pass
from mesh.payments.running.device import Device
from mesh.replication.frontier import Frontier

PROOF_S: Final = 45.0
"""The lifetime of a challenge. An idle phone has a new one signed every 25 s."""
PRESENCE_S: Final = 6.0
"""A phone that has not polled for this long has left, or is locked."""
_CHALLENGE_INTERVAL_S: Final = 2.0
_CHALLENGE_BYTES: Final = 16


class ChangeTracker:
    """Identifies the state of a device's logs without telemetry, which is not worth a round of its own."""

    def __init__(self, frontier: Frontier) -> None:
        self._frontier = frontier
        self._version = 0
        self._state = ""

    def current(self) -> str:
        changed = self._frontier.changed_since(self._version)
        self._version = self._frontier.version
        if any(log.genesis.lane is not Lane.TELEMETRY for log in changed):
            self._state = self._frontier.digest().hex()[:16]
        return self._state


class RelayVerifier:
    """Tells the device that it is connected while a phone proves it. Anyone on the Wi-Fi could merely claim so."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self._issued_s: dict[str, float] = {}

    def challenge(self, now_s: float) -> str:
        """Return the challenge that a gateway should sign. Phones share it, so their number costs no memory."""
        self._issued_s = {text: at_s for text, at_s in self._issued_s.items() if now_s < at_s + PROOF_S}
        if now_s >= max(self._issued_s.values(), default=-math.inf) + _CHALLENGE_INTERVAL_S:
            self._issued_s[secrets.token_hex(_CHALLENGE_BYTES)] = now_s
        return next(reversed(self._issued_s))

    def accept(self, challenge: str, proof: str, now_s: float) -> bool:
        """Return True if `proof` is an unrevoked gateway's pass for a recent challenge."""
        if now_s >= self._issued_s.get(challenge, -math.inf) + PROOF_S:
            return False
        try:
            issuer = verify_pass(proof, self._device.root, bytes.fromhex(challenge))
        except BadPass:
            return False
        if Role.GATEWAY not in issuer.roles or issuer.serial in self._device.trust.revocations:
            return False
        self._device.site.on_relayed(now_s + PRESENCE_S)
        return True
