"""The metrics of a device's upstreams, from the same figures as its `status`.

The age of each backlog is saved in ``backlog.json``, so that restarting a gateway does not silence its alert. The file
is advice and is written without a sync; an unreadable one counts as empty. Ages use the boot clock, which cannot be
set. Time during which the machine was off is not counted.
"""

import json
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

import trio

from gateway.forwarding.backlog_age import BacklogAge
from gateway.forwarding.manager import UpstreamManager
from gateway.upstreams.addresses import AnyAddress, WebAddress
from gateway.upstreams.settlement import SettlementAddress
from mesh.errors import LocalError
from mesh.payments.running.device import Device
from mesh.shell.monitoring.samples import Metric, MetricType, Sample
from mesh.shell.system.files import read_file, replace_advisory_file

BACKLOG_FILE: Final = "backlog.json"
OBSERVE_S: Final = 5.0
"""The interval between observations of the backlogs, and so the resolution of their ages."""
_FILE_BYTES_MAX: Final = 64 * 1024
_LABELS: Final = ("upstream", "kind")

UP: Final = Metric("tapmesh_upstream_up", "Whether the upstream worked when it was last contacted.", _LABELS)
BACKLOG: Final = Metric(
    "tapmesh_backlog_entries",
    "Entries, or a backend's events, not known to be upstream; without dead letters.",
    _LABELS,
)
BACKLOG_AGE: Final = Metric(
    "tapmesh_backlog_age_seconds", "Time that the oldest item of the backlog has waited on this device.", _LABELS
)
FORWARDED: Final = Metric(
    "tapmesh_forwarded_total", "Entries or events delivered, including repeats.", _LABELS, MetricType.COUNTER
)
DEAD_LETTERS: Final = Metric(
    "tapmesh_dead_letters", "Taps and sales that a backend has rejected or failed to store.", _LABELS
)
REFUSED_LOGS: Final = Metric("tapmesh_refused_logs", "Logs that a settlement service refuses.", _LABELS)


class UpstreamMetrics:
    """The collector for all upstreams of a device. Run :meth:`track_ages` as a background task."""

    def __init__(self, device: Device, upstreams: UpstreamManager) -> None:
        self._device, self._upstreams = device, upstreams
        self._path = device.identity.directory / BACKLOG_FILE
        self._saved = read_backlog_ages(self._path, *self._clock())
        self._ages = dict(self._saved)
        self._observing = trio.Lock()

    async def collect(self) -> list[Sample]:
        """Observe the backlogs and return the samples."""
        async with self._observing:
            await self._device.precedence.yield_to_tap()
            # Before the statuses: an item that is delivered in between must not count as a new one.
            addresses = self._upstreams.addresses
            delivered = [self._upstreams.count_delivered(address) for address in addresses]
            statuses = [one for one in await self._upstreams.statuses(list_dead_letters=False) if one.standby is None]
        samples, (_, now_s) = [], self._clock()
        labels = list(upstream_labels(addresses))
        self._ages = {label: self._ages.get(label) or BacklogAge() for label in labels}  # A ledger can move.
        for address, label, status, sent in zip(addresses, labels, statuses, delivered, strict=True):
            if isinstance(address, SettlementAddress):
                kind, backlog, rejected = "settlement", status.remaining, {REFUSED_LOGS: len(status.refused)}
            else:
                dead_letters = self._upstreams.count_dead_letters(address)
                kind, rejected = "backend", {DEAD_LETTERS: dead_letters}
                backlog = max(0, status.remaining - dead_letters)
            age = self._ages[label]
            age.observe(backlog, sent, now_s)
            values = {UP: status.reached, BACKLOG: backlog, BACKLOG_AGE: age.age_s(now_s), FORWARDED: sent, **rejected}
            samples += [metric.sample(value, label, kind) for metric, value in values.items()]
        return samples

    async def track_ages(self) -> NoReturn:
        """Observe the backlogs between scrapes too, and save their ages. Upstreams that keep up cause no writes."""
        while True:
            await self.collect()
            boot_id, now_s = self._clock()
            waiting = {label: age for label, age in self._ages.items() if age.age_s(now_s) >= OBSERVE_S}
            if waiting or self._saved:
                save = partial(replace_advisory_file, self._path, encode_backlog_ages(waiting, boot_id, now_s))
                await self._device.surroundings.in_thread(save)
                self._saved = waiting
            await trio.sleep(OBSERVE_S)

    def _clock(self) -> tuple[str, float]:
        boot_id, uptime_ms = self._device.surroundings.since_start()
        return boot_id, uptime_ms / 1000


def upstream_labels(addresses: Iterable[AnyAddress]) -> Iterator[str]:
    """Yield a distinct label for each address. A webhook's path is left out, because it may contain a token."""
    seen = Counter[str]()
    for address in addresses:
        label = "/".join(str(address).split("/")[:3]) if isinstance(address, WebAddress) else str(address)
        seen[label] += 1
        yield label if seen[label] == 1 else f"{label} ({seen[label]})"


def encode_backlog_ages(ages: dict[str, BacklogAge], boot_id: str, uptime_s: float) -> bytes:
    backlogs = {label: [age.count, age.age_s(uptime_s)] for label, age in ages.items()}
    return json.dumps({"boot_id": boot_id, "uptime_s": uptime_s, "backlogs": backlogs}).encode()


def read_backlog_ages(path: Path, boot_id: str, uptime_s: float) -> dict[str, BacklogAge]:
    """Return the saved backlogs by label. After a reboot, their ages continue from the start of the machine."""
    with suppress(LocalError, OSError, ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError):
        saved = json.loads(read_file(path, bytes_max=_FILE_BYTES_MAX, meaning="the ages of the backlogs"))
        saved_at_s = min(uptime_s, saved["uptime_s"]) if saved["boot_id"] == boot_id else 0.0
        return {
            label: BacklogAge(max(0, int(count)), saved_at_s - max(0, round(age_s)))
            for label, (count, age_s) in saved["backlogs"].items()
        }
    return {}
