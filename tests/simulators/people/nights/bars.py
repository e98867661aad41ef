"""The readers of three releases. Each takes the steps of :mod:`reader.program.night`, or those of its release."""

from dataclasses import dataclass
from typing import Final

from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import Usage
from mesh.payments.device import closing
from mesh.payments.device.history import find_recovered
from mesh.payments.device.nonces import LogNonces
from mesh.payments.entries.end import end_bodies
from mesh.payments.entries.night import PREFIX_BYTES, CloseBody, serial_suffix
from mesh.payments.views.night.division import DeviceNight
from mesh.payments.views.night.inferred import inferred_nights
from reader.program.closing import announce_closing, announce_opening, enter_bar, unfinished_taps
from tests.simulators.people.station import Station, complete


@dataclass(frozen=True, slots=True)
class Closed:
    """A screen that says that the night is closed, with its number if the release has one."""

    night: int | None


class Bar(Station):
    """A reader of this release."""

    def shown_night(self) -> int | None:
        return closing.reader_night(self.views, self.certificate).number

    def stop(self) -> None:
        complete(announce_closing(self.as_device(), ()))

    def close_night(self) -> Closed | None:
        """Type `close`."""
        night = closing.night_to_close(self.views, self.certificate)
        unfinished = unfinished_taps(self.checkout.machine.open_intents)
        self._take(closing.close_step(self.views, self.certificate, unfinished))
        return Closed(night)

    def open_night(self) -> Closed | None:
        """Type `open`, which also closes an archived night."""
        is_over = closing.reader_night(self.views, self.certificate).is_event_over
        return None if is_over else self._take(closing.open_step(self.views, self.certificate))

    def follow(self) -> Closed | None:
        """Act on the entries that have arrived."""
        return self._take(closing.follow_step(self.views, self.certificate))

    def _take(self, step: closing.Step | None) -> Closed | None:
        logs = self.process.logs
        if step is not None:
            writer = closing.StepWriter(
                self.views, self.certificate, step, unfinished_taps(self.checkout.machine.open_intents)
            )
            self.append_all(writer.drafts(logs.earlier, self.head(Lane.MONEY)))
            self.finish(Lane.MONEY)
        self.nonces.enter_night(closing.reader_night(self.views, self.certificate).number)
        return None if step is None or step.close is None else Closed(step.close)

    def recover(self) -> None:
        """Make further money follow the device's own logs that peers have returned."""
        own = [log for log in self.node.frontier.logs.values() if log.genesis.certificate == self.certificate]
        self.process.logs.recover(find_recovered(own, self.own_logs))

    def _announce_start(self) -> None:
        complete(announce_opening(self.as_device()))
        complete(enter_bar(self.as_device()))

    def follow_bar(self) -> None:
        complete(enter_bar(self.as_device(), self.checkout.machine.open_intents))

    # -- The rest of `Device` and `LogWriter` ----------------------------------------------------------------------

    def usage(self, lane: Lane) -> Usage:
        return self.node.quotas.usage(self.certificate, lane)

    async def open_lane(self, lane: Lane) -> None:
        self.flush()  # An earlier append may be about to open it.
        if self.head(lane) is None:
            self.process.append_genesis(lane)
            self.flush()

    def head(self, lane: Lane) -> KnownHead | None:
        return self.process.logs.heads.get(lane)

    @property
    def nonces(self) -> LogNonces:
        return self.process.nonces

    def finish(self, lane: Lane) -> None:
        self.process.logs.finish(lane)

    def prepare(self, lane: Lane) -> None:
        """Do nothing: signing a genesis in advance only saves time."""


class BarWithoutClose(Bar):
    """A reader of 0.1b. Its logs state no night, and it signs only an END when it stops."""

    def shown_night(self) -> int | None:
        return None

    def close_night(self) -> Closed | None:
        return None

    def open_night(self) -> Closed | None:
        return None

    def recover(self) -> None:
        pass

    def follow(self) -> Closed | None:
        return None

    def _announce_start(self) -> None:
        self.process.nonces = LogNonces(self.process.logs)  # Forget the night.
        super()._announce_start()


class BarWithoutNumbers(BarWithoutClose):
    """A reader of 0.2a. It infers nights, and also signs a CLOSE when it stops."""

    _archives_seen: int

    def stop(self) -> None:
        self._close(is_final=False)

    def close_night(self) -> Closed | None:
        part = self._current_part()
        if part is None or part.close is None or part.has_later_sales:
            self._close(is_final=part is None or part.close is None)
        return Closed(None)

    def follow(self) -> Closed | None:
        if self._archives_seen == (archives := len(self.views.closes.night_ends())):
            return None
        self._archives_seen = archives
        parts = (night.part_of(self.certificate.serial) for night in inferred_nights(self.views) if night.is_ended)
        if all(part is None or part.close or part.write_off for part in parts):
            return None
        self._close(is_final=True)
        return Closed(None)

    def _announce_start(self) -> None:
        self._archives_seen = 0
        super()._announce_start()

    def _current_part(self) -> DeviceNight | None:
        """Return its part of the first night that any device may still be selling in."""
        views = self.views
        given_up = {*views.trust.revocations.serials(), *(entry.body.serial for entry in views.closes.write_offs())}
        active = {device.serial for device in views.devices.all()} - given_up
        nights = inferred_nights(views, active)
        running = (
            night
            for night in nights
            if not night.is_ended and any(not part.close and part.device.serial in active for part in night.devices)
        )
        return next(running, nights[-1]).part_of(self.certificate.serial)

    def _close(self, *, is_final: bool) -> None:
        view, serial, current = self.views.closes, self.certificate.serial, self.head(Lane.MONEY)
        others = (one.serial for one in self.views.devices.all() if one.serial != serial and view.closes(one.serial))
        seen = b"".join(serial_suffix(one) + log[:PREFIX_BYTES] for one in others for log in view.money_logs(one)[-1:])
        money_logs = view.money_logs(serial)
        heads = [head for head in (*self.process.logs.earlier, current) if head and head.log_id in money_logs]
        self.publish(Kind.CLOSE, CloseBody(is_final, tuple(heads), current is not None, seen).encode())
        self.publish(Kind.END, *(body.encode() for body in end_bodies(current, ())))
        self.finish(Lane.MONEY)


RELEASES: Final[dict[str, type[Bar]]] = {"current": Bar, "0.2a": BarWithoutNumbers, "0.1b": BarWithoutClose}
