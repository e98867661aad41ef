"""Decides whether a device carries its site's traffic to the ledger, or stands by (docs/spec/uplink.md). No I/O.

A heartbeat reports its author's uplink as working or failing, or not at all while that is on standby. Heartbeats also
arrive through the ledger, so only those of the *site* count: the devices to which a path of links leads from here.
"""

from __future__ import annotations

import math
from contextlib import suppress
from typing import Final

from gateway.download_api import is_limited_to_essential
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Lane, Role
from mesh.core.log_flags import is_acknowledgement_log
from mesh.errors import PeerError
from mesh.payments.formats.online_check import CheckRequest, decode_check_request
from mesh.payments.running.device import Device
from mesh.payments.views.monitoring.heartbeats import LogHeartbeats

_START_S: Final = 8.0
"""The time in which a device finds its peers, and a gateway that started with it writes its first heartbeat."""
_TURN_S: Final = 6.0
"""The time that a better-ranked device gets to connect and to report that."""
_TURNS_MAX: Final = 2
_STALL_S, _STALL_TURN_S = 12.0, 2.0
"""A working carrier publishes acknowledgements at least every `ACK_BATCH_INTERVAL_S`."""
_CHECK_S: Final = 4.0
_SUSPICION_S: Final = (30.0, 600.0)
"""After the first stall, which may be that of another site's entries, and after further ones."""
_OUTAGE_S: Final = 8.0
_DEFERENCE_S: Final = 10.0


def _rank(device: DeviceCertificate) -> tuple[bool, bool, bool, int]:
    """The lowest goes first: a gateway with the ledger, other gateways, and last the devices that come and go."""
    roles = device.roles
    is_mobile = bool(roles & {Role.COURIER, Role.MANAGER})
    return not roles >= {Role.GATEWAY, Role.SETTLEMENT}, Role.GATEWAY not in roles, is_mobile, device.serial


class Standby:
    """One device's part in the election. `is_designated` is True for a gateway, or a device with `upstream`."""

    def __init__(self, device: Device, now: float, *, is_designated: bool) -> None:
        self._device, self._is_designated = device, is_designated
        self.is_waiting = True
        self.carrier = ""
        """The name of the device for which this one stands by, if there is one."""
        self.other_path = ""
        """A device of the site that reports a working uplink, even a suspect, or else an office that relays."""
        self.overdue_at = -math.inf
        """The time from which entries that are not settled mean that no path works."""
        self.deference_s = 0.0
        """The delay before each attempt and before uploading, so that a better-ranked device ends an outage alone."""
        self._served_at = now if is_designated else now + _START_S
        self._worked_at = self._progress_at = now
        self._version = 0
        self._acknowledgers: set[int] = set()
        """The devices whose acknowledgements have arrived since the start."""
        self._carriers: set[int] = set()
        self._offline: set[int] = set()
        """The better-ranked devices that failed while another uplink of the site worked."""
        self._suspects: dict[int, float] = {}
        """Until when each device is ignored, because entries did not settle while it claimed to work."""
        self._unsettled: dict[bytes, tuple[int, int]] = {}
        """The head and the settled seq of each money log that has grown."""
        self._checks: list[tuple[float, CheckRequest]] = []
        """The site's recent online checks, each with the time at which its response is due."""
        device.check_requests.clear()

    def update(self, now: float, *, is_working: bool) -> None:
        """Review the decision. `is_working` is the state of this device's own uplink."""
        self._read_changes(now)
        own, whole_site = _rank(self._device.certificate), list(self._device.site.find_members(now))
        has_unanswered_check = self._review_checks(now, whole_site)
        offices = (peer for peer in self._device.node.links.values() if Role.MANAGER in peer.roles)
        paths = [log.device for log in whole_site if log.has_uplink]
        paths += (office for office in offices if office.serial in self._acknowledgers)
        self.other_path = min(paths, key=_rank).name if paths else ""
        site = [log for log in whole_site if self._suspects.get(log.device.serial, now) <= now]
        better = [log for log in site if _rank(log.device) < own]
        # Rank decides between working uplinks. Any that may download sales spares an ordinary device its attempts.
        carriers = [log.device for log in (better if is_working or self._is_designated else site) if log.has_uplink]
        if not is_limited_to_essential(self._device.certificate):
            carriers = [carrier for carrier in carriers if not is_limited_to_essential(carrier)]
        turn = min(_TURNS_MAX, sum(log.newest.uplink is None for log in better))
        serials = {carrier.serial for carrier in carriers}
        if has_progress := self._has_progress():
            self.overdue_at = now + _STALL_S if self._unsettled else math.inf
        if has_progress or serials - self._carriers or not self.is_waiting:
            self._progress_at = now
        self._carriers, self.carrier = serials, min(carriers, key=_rank).name if carriers else ""
        if self.is_waiting and (has_unanswered_check or self._has_stalled(now, turn)):
            self._suspects |= {serial: now + _SUSPICION_S[serial in self._suspects] for serial in serials}
            self._unsettled.clear()
            self.is_waiting = False
        elif carriers:
            self.is_waiting, self._served_at = True, now
        elif now >= self._served_at + turn * _TURN_S:
            self.is_waiting = False
        if is_working or self.is_waiting:
            self._worked_at = now
        trying = {log.device.serial for log in better if log.newest.uplink}
        if is_working or carriers:
            self._offline = trying - serials
        is_shared_outage = now - self._worked_at > _OUTAGE_S and bool(trying - self._offline)
        self.deference_s = _DEFERENCE_S if is_shared_outage else 0.0

    def _read_changes(self, now: float) -> None:
        frontier, views = self._device.node.frontier, self._device.views
        for log in frontier.changed_since(self._version):
            if is_acknowledgement_log(log.genesis):
                self._suspects.pop(serial := log.genesis.certificate.serial, None)
                self._acknowledgers |= {serial} if self._version else set()
            elif log.genesis.lane is Lane.MONEY and self._version and (heads := log.heads()):
                self.overdue_at = min(self.overdue_at, now + _STALL_S)
                if not self._unsettled:
                    self._progress_at = now
                _, settled = self._unsettled.get(log.log_id) or (0, views.receipts.safe_seq(log.log_id))
                self._unsettled[log.log_id] = max(heads).seq, settled
        self._version = frontier.version

    def _review_checks(self, now: float, site: list[LogHeartbeats]) -> bool:
        """Return True, once, for an overdue check. No guest waits for one whose author was not here when it arrived."""
        device = self._device
        while device.check_requests:
            author, body = device.check_requests.popleft()
            if author == device.certificate.serial or any(log.device.serial == author for log in site):
                with suppress(PeerError):
                    self._checks.append((now + _CHECK_S, decode_check_request(body)))
        due = [check for due_at, check in self._checks if due_at <= now]
        del self._checks[: len(due)]
        return not all(device.views.checks.has_response(check.card, check.record_hash) for check in due)

    def _has_progress(self) -> bool:
        receipts, before = self._device.views.receipts, self._unsettled
        for log_id in before:
            receipts.verify(log_id)
        settled = {log_id: receipts.safe_seq(log_id) for log_id in before}
        self._unsettled = {one: (head, settled[one]) for one, (head, _) in before.items() if settled[one] < head}
        return any(settled[log_id] > seq for log_id, (_, seq) in before.items())

    def _has_stalled(self, now: float, turn: int) -> bool:
        is_overdue = bool(self._unsettled) and now >= self._progress_at + _STALL_S + turn * _STALL_TURN_S
        return is_overdue and self._device.node.backlog(now) is None  # Acknowledgements are synced last.
