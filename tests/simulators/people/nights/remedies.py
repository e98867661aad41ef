"""An operator who completes a night by doing what the gateway's report says, and nothing else.

The operator takes one step and then reads the report again. Nobody can touch a device that is lost.
"""

import re
import shlex
from itertools import count
from typing import Final

from gateway.office.commands.night_sign_off import close_for, write_off
from mesh.payments.views.night.report import NightReport, Severity
from tests.simulators.people.nights.observers import Observer
from tests.simulators.people.nights.office import Office
from tests.simulators.people.nights.site import Reader, Site
from tests.simulators.people.nights.truth import NightAssertion

READINGS_MAX: Final = 12
_OFFICE_COMMAND: Final = re.compile(r"run at the office: (tapmesh .*)$")
_OTHER_NIGHT: Final = re.compile(r"run on Gateway: tapmesh night --night (\d+) --dir /Gateway$")
_VISIT: Final = re.compile(r"\b(power|courier|connect|start|started|synced)\b", re.IGNORECASE)
_CLOSE: Final = re.compile(r"type 'close'|close it|close the night")
_UPLINK: Final = re.compile(r"connection to the settlement service")


class Operator:
    """`unpacks` is False if the operator would rather write off a stopped reader than start it."""

    def __init__(self, site: Site, office: Office, *, unpacks: bool) -> None:
        self._site, self._office, self._unpacks = site, office, unpacks

    def complete(self, night: int | None) -> bool:
        """Follow the remedies of a night, by default the whole event. Return True once it is complete."""
        site = self._site
        for reading in count(1):
            report = Observer(site, site.gateway).report(night)
            if report.is_complete:
                site.story.append(f"The operator reads '{report.verdict}'")
                return True
            if reading == READINGS_MAX:
                site.fail(NightAssertion.REMEDIES_WORK, f"night {report.night} stays at '{report.verdict}'")
            if site.violations or not self._follow(report):
                break
        return False

    def _follow(self, report: NightReport) -> bool:
        site = self._site
        for problem in (one for one in report.problems if one.severity is Severity.BLOCKING):
            if other := _OTHER_NIGHT.search(problem.remedy):
                return self.complete(int(other[1]))
            if _UPLINK.search(problem.remedy):
                self._repair_uplink()
        readers = {str(reader.bar.certificate.serial): reader for reader in site.readers}
        for row in report.devices:
            if not row.is_complete and row.action is not None:
                site.story.append(f"The report of night {report.night} says of {row.name}: {row.action}")
                self._act(readers[row.serial], row.action, report.night)
                if site.violations:
                    return False
        return True

    def _act(self, reader: Reader, action: str, night: int) -> None:
        site = self._site
        command = _OFFICE_COMMAND.search(action)
        advice = action[: command.start()] if command else action
        is_linked = site.is_running(reader) and reader.bar.zone == site.gateway.zone
        is_at_hand = not reader.is_lost and reader.life.revocation is None
        is_at_hand &= self._unpacks or site.is_running(reader) or command is None
        if _UPLINK.search(advice):
            self._repair_uplink()
        elif is_at_hand and not is_linked and (_VISIT.search(advice) or _CLOSE.search(advice)):
            reader.bar.zone = site.gateway.zone
            site.story.append(f"{reader.name} is connected")
            site.start(reader)
            site.sync()
        elif is_at_hand and _CLOSE.search(advice) and (command is None or self._can_close(reader, night)):
            if "type 'open'" in advice and reader.bar.shown_night() == night - 1:
                site.open_night(reader)
            closed = site.close_night(reader)
            if closed is not None and (closed.night or 0) > night:
                site.fail(NightAssertion.REMEDIES_WORK, f"a remedy for night {night} closes night {closed.night}")
        elif command is not None:
            self._run(command[1], night)

    def _can_close(self, reader: Reader, night: int) -> bool:
        """If there is a choice, staff do not repeat a close that has not helped."""
        life = reader.life
        own = [one.act.moment for one in life.closes if not one.by_manager and (one.night or night) >= night]
        return not own or any(sale.act.moment > max(own) for sale in life.sales if sale.night is not None)

    def _repair_uplink(self) -> None:
        self._site.story.append("The uplink is checked")
        self._site.has_uplink = True
        self._site.sync()

    def _run(self, line: str, night: int) -> None:
        """Run a printed command, which must be one that signs for this night and for unambiguous devices."""
        _, group, name, *arguments = shlex.split(line)
        assert group == "night", line
        command = {"write-off": write_off, "close-for": close_for}[name]
        options = command.make_context(name, [*arguments, "--venue", str(self._site.office.identity.directory)]).params
        if (options["night"] or night) != night:
            self._site.fail(NightAssertion.REMEDIES_WORK, f"a remedy for night {night} is '{line}'")
        readers = [self._resolve(one) for one in options["name"]]
        self._office.sync()
        if name == "write-off":
            self._office.write_off(readers, options["night"])
        else:
            self._office.close_for(readers, options["night"])
        self._office.sync()

    def _resolve(self, name: str) -> Reader:
        (reader,) = (one for one in self._site.readers if name in {one.bar.name, one.bar.certificate.fingerprint})
        return reader
