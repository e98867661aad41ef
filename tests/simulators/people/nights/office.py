"""The manager's commands about nights, through the production code of each."""

from collections.abc import Sequence

from mesh.core.kinds import Kind
from mesh.errors import LocalError
from mesh.office.cutoff.history import read_history
from mesh.office.cutoff.plan import CutoffPreset, plan_cutoff
from mesh.office.sign_off import end_event, sign_off
from mesh.payments.device.closing import archive_drafts
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.sign_off import draft_sign_off, sign_off_entries
from tests.simulators.people.nights.observers import Observer
from tests.simulators.people.nights.site import Reader, Site, holder
from tests.simulators.people.nights.truth import Archive, Close, WriteOff
from tests.simulators.people.station import complete


class Office:
    """Each command signs with what the office stores. Call :meth:`sync` before and after it, as the real ones do."""

    def __init__(self, site: Site) -> None:
        self._site, self._diary, self._station, self._story = site, site.diary, site.office, site.story

    def sync(self) -> None:
        self._site.meet(self._station, self._site.gateway)

    def write_off(self, readers: Sequence[Reader], night: int | None) -> None:
        """Without a night, the devices are written off for good."""
        sign_off_type = SignOffType.LOST if night is None else SignOffType.WRITTEN_OFF
        for reader in readers:
            if self._sign_off("write-off", reader, sign_off_type, night):
                act = self._diary.act(self._site.last_record)
                reader.life.write_offs.append(WriteOff(act, night or self._diary.reachable_night, night is None))

    def close_for(self, readers: Sequence[Reader], night: int) -> None:
        for reader in readers:
            if self._sign_off("close-for", reader, SignOffType.CLOSED, night):
                reader.life.closes.append(self._close(reader, night))

    def _sign_off(self, command: str, reader: Reader, sign_off_type: SignOffType, night: int | None) -> bool:
        """Return True if the command has signed anything."""
        told = f"night {command} '{reader.name}'" + f" --night {night}" * (night is not None)
        try:
            (result,) = complete(sign_off(self._station.as_device(), [reader.bar.certificate], sign_off_type, night))
        except LocalError as error:
            self._story.append(f"Office refuses {told}: {error}")
            return False
        self._story.append(f"Office runs {told}" + ", which signs nothing" * (not result.is_new))
        return result.is_new

    def _close(self, reader: Reader, night: int | None) -> Close:
        """The manager vouches for the stored sales up to that night. An earlier release's may be of the next one."""
        stored = [sale for sale in reader.life.sales if holder(self._station)(sale.act.record)]
        sales = frozenset(sale for sale in stored if night is None or (sale.night and sale.night <= night))
        return Close(self._diary.act(self._site.last_record), night, sales, by_manager=True)

    def retire(self, reader: Reader) -> None:
        self._story.append(f"Office runs venue retire '{reader.name}'")
        for kind, body in sign_off_entries(
            draft_sign_off(self._station.views, reader.bar.certificate, SignOffType.RETIRED)
        ):
            self._station.publish(kind, body)

    def revoke(self, reader: Reader) -> None:
        """Revoke a device with the cutoff `held`."""
        if reader.life.revocation is None:
            enrolled = reader.bar.enrolled
            history = complete(read_history(self._station, enrolled.certificate.serial))
            cutoff = plan_cutoff(history, CutoffPreset.HELD).cutoff
            self._story.append(f"Office runs venue revoke '{reader.name}'")
            self._station.publish(Kind.REVOCATION, enrolled.venue.revoke(enrolled, cutoff))
            reader.life.revocation = self._close(reader, None)

    def end_event(self, night: int | None) -> None:
        try:
            end = complete(end_event(self._station.as_device(), night))
        except LocalError as error:
            self._story.append(f"Office refuses night end-event: {error}")
            return
        if end.is_new and end.last_night is not None:
            self._story.append(f"Office runs night end-event --night {end.last_night}")
            self._diary.event_ends.append((self._diary.act(self._site.last_record), end.last_night))

    def archive(self, *, allows_incomplete: bool) -> None:
        """Run `night close` at the gateway."""
        site, gateway = self._site, self._site.gateway
        night = next((night for night in find_nights(gateway.views) if not night.is_ended), None)
        if night is not None and (Observer(site, gateway).report(night.number).is_complete or allows_incomplete):
            self._story.append(f"Gateway archives night {night.number}")
            gateway.append_all(archive_drafts(night.end_body()))
            known = frozenset(life for life in self._diary.lives if holder(gateway)(life.enrolment))
            self._diary.archives.append(Archive(self._diary.act(site.last_record), night.number, known))
            site.sync()
