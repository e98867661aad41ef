"""Everything in a node that waits for entries: sync barriers and the hold-back queue. Both rely on surveys."""

import math

from mesh.replication.barrier import REPLY, REQUEST, BarrierRelay
from mesh.replication.events import Effect, FlushRequested, LogReleased
from mesh.replication.flush import DURABLE, FLUSH
from mesh.replication.holdback import HoldbackQueue
from mesh.replication.messages import Message, Missing, Want
from mesh.replication.survey import PING, Surveyor


class Waits:
    def __init__(self, surveyor: Surveyor) -> None:
        self.surveyor, self.barriers, self.holdback = surveyor, BarrierRelay(surveyor), HoldbackQueue(surveyor)

    @property
    def due_at(self) -> float:
        """The time of the next tick. Barriers are also polled between events, which may leave frames to send."""
        return -math.inf if self.surveyor.has_frames else min(self.barriers.due_at, self.holdback.due_at)

    def intercept(self, link: int, message: Message, now: float, effects: list[Effect]) -> bool:
        """Observe a message. Return True if it needs no other handling, being a `Want` for a reserved log id."""
        self.surveyor.on_message(link, message)
        if isinstance(message, Missing) and message.log_id == FLUSH and message.target.id == DURABLE:
            self.surveyor.links[link].flushes_confirmed = message.target.seq
        if not isinstance(message, Want) or message.log_id not in {PING.log_id, REQUEST, REPLY, FLUSH}:
            return False
        if message.log_id == PING.log_id:
            effects += self.surveyor.answer_ping(link, message)
        elif message.log_id == FLUSH:
            effects.append(FlushRequested(link, message.target.seq))
        else:
            self.barriers.on_want(link, message, now)
        return True

    def advance(self, now: float, effects: list[Effect], *, at_tick: bool) -> list[bytes]:
        """Hold back new logs and relay barriers. Return the logs that were released."""
        self.holdback.hold_new_logs(effects, now)
        if at_tick:
            self.barriers.advance(now)
        released = self.holdback.release(now) if at_tick else []
        effects += map(LogReleased, released)
        if self.surveyor.has_frames:  # Last, because both may have started a survey.
            effects += self.surveyor.take_frames()
        return released
