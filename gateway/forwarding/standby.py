"""Decides whether a device carries its site's traffic to the ledger, or stands by (docs/spec/uplink.md). No I/O.

A heartbeat reports its author's uplink as working or failing, or not at all while that is on standby. Devices take over
in turn, because they may share one slow link. None stands by for a phone, whose owner pays for the data.
"""

import math
from collections.abc import Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from gateway.download_api import is_limited_to_essential
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.payments.formats.online_check import CheckRequest, decode_check_request
from mesh.payments.running.device import Device
from mesh.payments.running.site import STALL_S
from mesh.payments.views.monitoring.heartbeats import LogHeartbeats

_START_S: Final = 8.0
"""The time in which a device finds its peers, and a gateway that started with it writes its first heartbeat."""
_TURN_S: Final = 6.0
"""The time that a better-ranked device gets to connect and to report that."""
_STALL_TURN_S: Final = 2.0
"""Shorter, because the first acknowledgement ends a stall."""
_WHOLE_TURNS: Final = 2
_CHECK_S: Final = 4.0
_CHECK_TURN_S: Final = 3.0
"""If the bar that asked has no internet, one more device can get the response within `CHECK_TIMEOUT_S`."""
_OUTAGE_S: Final = 8.0
_DEFERENCE_S: Final = 10.0


class _Check(NamedTuple):
    author: int
    asked_at: float
    request: CheckRequest


def count_turns(ahead: int, members: int) -> float:
    """Return how many turns a device waits if `ahead` of its site's other `members` go first.

    Only the last device may have internet, so all after the third share one turn, at ever shorter intervals.

    >>> [round(count_turns(ahead, 200), 2) for ahead in (0, 1, 2, 3, 4, 20, 200)]
    [0, 1, 2, 2.13, 2.21, 2.56, 3.0]
    """
    if ahead <= _WHOLE_TURNS:
        return ahead
    return _WHOLE_TURNS + math.log(1 + ahead - _WHOLE_TURNS, members)


def _rank(device: DeviceCertificate) -> tuple[bool, bool, bool, int]:
    """The lowest goes first: a gateway with the ledger, other gateways, and last the devices that come and go."""
    roles = device.roles
    is_mobile = bool(roles & {Role.COURIER, Role.MANAGER})
    return not roles >= {Role.GATEWAY, Role.SETTLEMENT}, Role.GATEWAY not in roles, is_mobile, device.serial


def _name_best(devices: Iterable[DeviceCertificate]) -> str:
    best = min(devices, key=_rank, default=None)
    return "" if best is None else best.name


class Standby:
    """One device's part in the election. `is_designated` is True for a gateway, or a device with `upstream`."""

    def __init__(self, device: Device, now: float, *, is_designated: bool) -> None:
        self._device, self._is_designated = device, is_designated
        self.is_waiting = True
        self.carrier = ""
        """The name of the device for which this one stands by, if there is one."""
        self.other_path = ""
        """A device of the site that reports a working uplink, even a suspect, or else an office that relays."""
        self.deference_s = 0.0
        """The delay before each attempt and before uploading, so that a better-ranked device ends an outage alone."""
        self._served_at = now if is_designated else now + _START_S
        self._worked_at = now
        self._on_standby_at: dict[int, float] = {}
        """When each better-ranked device was last seen on standby."""
        self._offline: set[int] = set()
        """The better-ranked devices that failed while another uplink of the site worked."""
        self._checks: list[_Check] = []
        device.check_requests.clear()

    def update(self, now: float, *, is_working: bool) -> None:
        """Review the decision. `is_working` is the state of this device's own uplink."""
        site = self._device.site
        members = site.review(now)
        self.other_path = _name_best(site.find_paths(members))
        if self._review_checks(now, members) and self.is_waiting:
            site.suspect_carriers(members, now)
            self.is_waiting = False
        trusted = [log for log in members if not site.is_suspect(log.device.serial, now)]
        better = self._find_better(trusted)
        self._on_standby_at |= {log.device.serial: now for log in better if log.newest.uplink is None}
        # Rank decides between working uplinks. Any that may download sales spares an ordinary device its attempts.
        carriers = [log.device for log in (better if is_working or self._is_designated else trusted) if log.is_carrier]
        if not is_limited_to_essential(self._device.certificate):
            carriers = [carrier for carrier in carriers if not is_limited_to_essential(carrier)]
        self.carrier = _name_best(carriers)
        if carriers:
            self.is_waiting = True
            self._served_at = now
        elif self._has_turn(now, better, len(members)):
            self.is_waiting = False
        if is_working or self.is_waiting:
            self._worked_at = now
        trying = {log.device.serial for log in better if log.newest.uplink}
        if is_working or carriers:
            self._offline = trying - {carrier.serial for carrier in carriers}
        is_shared_outage = now - self._worked_at > _OUTAGE_S and bool(trying - self._offline)
        self.deference_s = _DEFERENCE_S if is_shared_outage else 0.0

    def _find_better(self, members: list[LogHeartbeats]) -> list[LogHeartbeats]:
        own = _rank(self._device.certificate)
        return [log for log in members if _rank(log.device) < own]

    def _has_turn(self, now: float, better: list[LogHeartbeats], members: int) -> bool:
        # A device that has begun to connect keeps its turn: over a slow link, it reports a failing uplink at first.
        vacant_at = min(now, self._served_at)
        ahead = sum(self._on_standby_at.get(log.device.serial, -math.inf) >= vacant_at for log in better)
        turns = count_turns(ahead, members)
        return now >= min(self._served_at + turns * _TURN_S, self._device.site.stalled_at_s + turns * _STALL_TURN_S)

    def _review_checks(self, now: float, members: list[LogHeartbeats]) -> bool:
        """Return True, once, for an overdue check. No guest waits for one whose author was not here when it arrived."""
        device = self._device
        while device.check_requests:
            author, body = device.check_requests.popleft()
            if author == device.certificate.serial or any(log.device.serial == author for log in members):
                with suppress(PeerError):
                    self._checks.append(_Check(author, now, decode_check_request(body)))
        pending = [check for check in self._checks if self._is_pending(check)]
        self._checks = [check for check in pending if now < check.asked_at + self._patience_s(check, members)]
        return len(self._checks) < len(pending)

    def _is_pending(self, check: _Check) -> bool:
        device = self._device
        if check.author != device.certificate.serial and device.site.acknowledged_at_s > check.asked_at:
            return False  # A path works, so the link is slow or the ledger cannot decide yet.
        return not device.views.checks.has_response(check.request.card, check.request.record_hash)

    def _patience_s(self, check: _Check, members: list[LogHeartbeats]) -> float:
        """The bar that asked goes first, and then one other device. For the rest, the check is like a sale."""
        if check.author == self._device.certificate.serial:
            return _CHECK_S
        better = self._find_better(members)
        ahead = [log for log in better if log.device.serial != check.author]
        # The carrier, working or failed, has had its turn. A second keeps it, or else each slow check would add one.
        if carrier := next((log for log in ahead if log.newest.uplink), None):
            ahead.remove(carrier)
        if not ahead:
            return _CHECK_S + _CHECK_TURN_S
        return STALL_S + count_turns(len(ahead), len(members)) * _STALL_TURN_S
