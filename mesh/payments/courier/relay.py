"""What a device tracks while phones relay between it and a gateway (docs/spec/phone-uplink.md). No I/O."""

import math
import secrets
from collections.abc import Callable, Container
from typing import Final

from mesh.core.chain import Genesis
from mesh.core.kinds import Lane, Role
from mesh.courier.snapshot import Snapshot
from mesh.limits import CHECK_TIMEOUT_S
from mesh.payments.courier.passes import BadPass, verify_pass
from mesh.payments.running.device import Device
from mesh.replication.frontier import Frontier

PROOF_S: Final = 45.0
"""The lifetime of a challenge. An idle phone has a new one signed every 25 s."""
PRESENCE_S: Final = 6.0
"""A phone that has not polled for this long has left, or is locked."""
_CHALLENGE_INTERVAL_S: Final = 2.0
_CHALLENGE_BYTES: Final = 16


def is_worth_a_round(genesis: Genesis) -> bool:
    """Return False for telemetry, which can wait for the next round."""
    return genesis.lane is not Lane.TELEMETRY


class ChangeTracker:
    """Identifies the state of a device's logs. Only a change to a log that `is_relevant` makes it a new one."""

    def __init__(self, frontier: Frontier, is_relevant: Callable[[Genesis], bool] = is_worth_a_round) -> None:
        self._frontier = frontier
        self._is_relevant = is_relevant
        self._version = 0
        self._state = ""

    def current(self) -> str:
        changed = self._frontier.changed_since(self._version)
        self._version = self._frontier.version
        if any(self._is_relevant(log.genesis) for log in changed):
            self._state = self._frontier.digest().hex()[:16]
        return self._state


class OpenChecks:
    """Tells whether a guest may be waiting. A request can stay unanswered for good, so each counts only briefly."""

    def __init__(self) -> None:
        self._seen_s: dict[tuple[bytes, int], float] = {}
        """When each unanswered request was first seen, by its log and seq."""

    def is_any_awaited(self, logs: Snapshot, site: Container[int], now_s: float) -> bool:
        """`site` has the serials of the devices whose guests count."""
        requests = (
            (log_id, log.check.request_seq)
            for log_id, log in logs.items()
            if log.check is not None and log.check.response is None and log.author in site and not log.is_suspect
        )
        self._seen_s = {request: self._seen_s.get(request, now_s) for request in requests}
        return any(now_s < seen_s + CHECK_TIMEOUT_S for seen_s in self._seen_s.values())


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
