"""The read and write tasks of an authenticated peer connection. :mod:`mesh.device.outbox` schedules the output."""

from dataclasses import dataclass, field
from functools import partial
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.device.outbox import LogTransfer, Outbox
from mesh.replication.address_book import Route
from mesh.replication.close_reasons import Cause, CloseReason
from mesh.replication.events import Received, Serve
from mesh.replication.inbox import ENTRY_BYTES
from mesh.replication.slow_links import SlowLinkDetector
from mesh.shell.devices.host import Host
from mesh.shell.net.tcp_monitor import TcpMonitor
from mesh.shell.net.tls import is_unexpected_eof

READ_BYTES: Final = 256 * 1024
GATHER_S: Final = 0.25
"""A partial frame is passed to the node after this long, so that a slow peer is not mistaken for a dead one."""
CHUNKS_PER_READ: Final = 4
"""About one megabyte per read from the store."""
READ_STALL_S: Final = 0.1
"""A read from the store keeps its place in the outbox for this long. Then whatever is in memory overtakes it."""
GOODBYE_S: Final = 0.5
"""The time that a closing link has to deliver its `Bye` message before it is aborted."""
_TIMER_SLACK_S: Final = 0.2
"""The stall timer may be early by this much, so that a busy link does not move it for every read."""


@dataclass(slots=True)
class Link:
    """A connection to one peer. `number` identifies it in the node's events and effects."""

    number: int
    peer: DeviceCertificate
    stream: trio.abc.Stream
    scope: trio.CancelScope
    route: Route | None = None
    outbox: Outbox = field(default_factory=Outbox)
    _wake: trio.Event = field(default_factory=trio.Event)
    closing: CloseReason | None = None
    shared_clock: object = None
    """Identifies the last time that was sent to the peer."""
    _stall_timer: trio.CancelScope = field(default_factory=trio.CancelScope)
    _monitor: TcpMonitor = field(init=False)
    _detector: SlowLinkDetector = field(init=False)

    def __post_init__(self) -> None:
        self._monitor = TcpMonitor(self.stream)
        self._detector = SlowLinkDetector(self.number, self._monitor.timing, trio.current_time())

    def send(self, data: bytes) -> None:
        """Queue a frame."""
        self.outbox.send(data)
        self._on_queued()

    def serve(self, effect: Serve) -> None:
        """Queue a log, or part of one."""
        self.outbox.serve(effect)
        self._on_queued()

    def _on_queued(self) -> None:
        if self.outbox.is_full:
            self.close(CloseReason(Cause.TOO_SLOW))
            self.scope.cancel()
        self._wake.set()

    def close(self, reason: CloseReason) -> None:
        """Close the link once the outbox is drained, or after `GOODBYE_S`."""
        if self.closing is None:
            self.closing = reason
            self.outbox.close()
            self.scope.deadline = min(self.scope.deadline, trio.current_time() + GOODBYE_S)
        self._wake.set()

    async def run(self, device: Host) -> None:
        """Transfer data until either side ends the link. Afterwards `closing` has the reason."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._read, device, nursery.cancel_scope)
            nursery.start_soon(self._watch_stalls, device)
            await self._write(device, nursery)
            nursery.cancel_scope.cancel()
        if self.number in device.node.links:
            await device.wait_for_received_messages()  # Otherwise the node would handle them all in one step.

    async def _watch_stalls(self, device: Host) -> None:
        """Report data that is arriving but not yet readable as a sign of life. Never wakes on a healthy link."""
        while True:
            with trio.move_on_at(self._detector.deadline) as self._stall_timer:
                await trio.sleep_forever()
            if (now := trio.current_time()) >= self._detector.deadline:
                for event in self._detector.on_stalled(now):
                    device.post(event)

    def _record_read(self, device: Host) -> None:
        for event in self._detector.on_read(trio.current_time()):
            device.post(event)
        if self._detector.deadline > self._stall_timer.deadline + _TIMER_SLACK_S:
            self._stall_timer.deadline = self._detector.deadline

    async def _read(self, device: Host, scope: trio.CancelScope) -> None:
        while True:
            await device.precedence.yield_to_tap()
            try:
                data = await self._receive(device)
            except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
                self.closing = self.closing or _reason_for(error)
                break
            if not data:
                self.closing = self.closing or CloseReason(Cause.WENT_AWAY)
                break
            await device.precedence.yield_to_tap()
            self._record_read(device)
            device.post(Received(self.number, data))
            await device.wait_for_due_messages()
            if self.closing is not None:
                # The node closed the link in response to this data. Let the writer send the reason first.
                return
            await device.replica.wait_for_room()
        scope.cancel()

    async def _receive(self, device: Host) -> bytes:
        """Read until a frame is complete, the stream ends or `GATHER_S` has passed."""
        wanted = device.node.wanted_bytes(self.number)
        limit = min(READ_BYTES, device.node.inbox.step_entries * ENTRY_BYTES)  # A read is decoded in one step.
        first = await self.stream.receive_some(limit)
        if not first or len(first) >= wanted:
            return bytes(first)
        parts, size, deadline = [bytes(first)], len(first), trio.current_time() + GATHER_S
        while size < wanted and trio.current_time() < deadline and (more := await self.stream.receive_some(limit)):
            parts.append(bytes(more))
            size += len(more)
            await device.precedence.yield_to_tap()
        return b"".join(parts)

    async def _write(self, device: Host, nursery: trio.Nursery) -> None:
        try:
            while True:
                size = self._monitor.write_bytes()
                data, _ = self.outbox.take(size, device.log_key)
                if data:
                    # Each write ends a TLS record, and the peer can read only whole records.
                    for start in range(0, len(data), 2 * size):
                        await self.stream.send_all(data[start : start + 2 * size])
                elif self.closing is not None:
                    return
                elif (job := self.outbox.to_read()) is not None:
                    await self._start_read(device, job, nursery)
                else:
                    self._wake = trio.Event()
                    await self._wake.wait()
                    await device.wait_for_due_messages()  # The results of a group share one packet.
                    continue
                if self.closing is None:
                    await device.precedence.yield_to_tap()
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            # The stream is broken, so the remaining output is dropped.
            self.closing = self.closing or _reason_for(error)

    async def _start_read(self, device: Host, job: LogTransfer, nursery: trio.Nursery) -> None:
        """Read in another task, because that first waits for a commit, which must not stop relaying if it stalls."""
        done = trio.Event()
        nursery.start_soon(self._read_log, device, job, done)
        with trio.move_on_after(READ_STALL_S):
            await done.wait()
        if not done.is_set():
            self.outbox.on_read_stalled(job)

    async def _read_log(self, device: Host, job: LogTransfer, done: trio.Event) -> None:
        log_id = job.effect.log_id
        read = partial(job.read, log_key=device.log_key(log_id), pieces_max=CHUNKS_PER_READ)
        located = await device.read_store(log_id, read)
        if located is not None:
            device.post(located)
        self.outbox.on_read_finished()
        done.set()
        self._wake.set()


def _reason_for(error: trio.BrokenResourceError | trio.ClosedResourceError) -> CloseReason:
    cause = error.__cause__
    if is_unexpected_eof(cause) or isinstance(cause, ConnectionError):
        return CloseReason(Cause.WENT_AWAY)
    return CloseReason(Cause.CONNECTION_LOST, (str(cause or error),))
