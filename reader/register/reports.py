"""A register's X (interim) and Z (end-of-day) reports, on screen and on paper.

Printing a report writes nothing to the log. A day is closed before its Z report is queued, so no printer fault can
delay or undo the close.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from mesh.errors import LocalError
from mesh.messages import _, message_of, sentences
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import format_local_time
from mesh.payments.running.device import Device
from mesh.payments.views.lists.staff import cashier_names
from mesh.payments.views.register.day import BusinessDay
from mesh.payments.views.register.z_report import ReportHeading, z_report_fields, z_report_lines
from mesh.values import replace
from reader.display.panel_parts import Light, Panel
from reader.messages import type_or_touch
from reader.register.drawer import Drawer, RegisterError
from reader.register.escpos import encode_report
from reader.register.own_sales import read_carried_totals
from reader.register.print_queue import PrintQueue, ReportJob
from reader.register.receipt import Translate
from reader.register.receipt_issuer import letterhead
from reader.register.reply import SHEET_S, RegisterReply, notice_reply
from reader.register.report_paper import report_paper_rows

_INCOMPLETE: Final = _("Some records are missing: totals may be too low.")


class RegisterReports:
    def __init__(
        self, device: Device, drawer: Drawer, currency: Callable[[], Currency], print_queue: PrintQueue | None
    ) -> None:
        self._device, self._drawer, self._currency = device, drawer, currency
        self._print_queue = print_queue
        self.translate: Translate = str

    async def show_open_day(self) -> RegisterReply:
        return self._sheet_reply(await self._drawer.day(), await self._heading())

    async def close_day(self, counted_minor: int | None, cashier: int, screen: str) -> RegisterReply:
        """Close the day, show its Z report, and print it if there is a printer."""
        heading = await self._heading()  # First, so that no error can follow the close.
        day = await self._drawer.close(counted_minor, cashier)
        reply = self._sheet_reply(day, heading)
        if self._print_queue is None:
            return reply
        # A printer that is off fails before a screen has shown the reply, so the failure repeats the sheet.
        job = self._job(day, heading, screen, reply.panel.sheet)
        try:
            self._print_queue.print(job)
        except LocalError as error:
            failure = job.describe_failure(message_of(error))
            return replace(reply, text=f"{reply.text}\n{failure.text}", panel=failure.panel)
        return reply

    async def print_open_day(self, screen: str) -> RegisterReply:
        return await self._print_on_request(self._require_printer(), await self._drawer.day(), screen)

    async def print_closed_day(self, z: int | None, screen: str) -> RegisterReply:
        """Print Z report number `z`, or the latest for None."""
        queue, day = self._require_printer(), await self._drawer.closed_day(z)
        if day is None and z is None:
            raise RegisterError(_("there is no Z report yet: count the drawer first. Nothing was printed"))
        if day is None:
            raise RegisterError(_("this register has no Z report {number}. Nothing was printed").format(number=z))
        return await self._print_on_request(queue, day, screen)

    def _require_printer(self) -> PrintQueue:
        if self._print_queue is None:
            raise RegisterError(_("no printer is set up here: 'report' and 'tapmesh report' show reports on screen"))
        return self._print_queue

    async def _print_on_request(self, queue: PrintQueue, day: BusinessDay, screen: str) -> RegisterReply:
        queue.print(self._job(day, await self._heading(), screen))
        text = _("{report} is being printed.").format(report=_name(day))
        return notice_reply("printing_report", _title(day), text, z=day.z if day.is_closed else None)

    def _job(self, day: BusinessDay, heading: ReportHeading, screen: str, sheet: str = "") -> ReportJob:
        rows = report_paper_rows(
            day,
            heading,
            self._currency(),
            self.translate,
            letterhead=letterhead(self._device, self.translate, day.places),
            printed_ms=self._device.surroundings.unix_ms(),
        )
        return ReportJob(encode_report(rows), screen, partial(_failure_reply, day, sheet))

    async def _heading(self) -> ReportHeading:
        carried, register = await read_carried_totals(self._device), self._device.certificate
        names = cashier_names(self._device.views.staff.known())
        return ReportHeading(
            register.name, format_local_time, lambda number: names.get(number, ""), register.receipt_id, carried
        )

    def _sheet_reply(self, day: BusinessDay, heading: ReportHeading) -> RegisterReply:
        text, translated = (
            "\n".join(z_report_lines(day, heading, self._currency(), translate)) for translate in (str, self.translate)
        )
        if is_incomplete := self._device.history.is_incomplete:
            text, translated = f"{text}\n\n{_INCOMPLETE}", f"{translated}\n\n{self.translate(_INCOMPLETE)}"
        offers = () if self._print_queue is None else (_print_offer(day),)
        panel = Panel(Light.PLAIN, _title(day), offers=offers, sheet=translated)
        warning = {"history_incomplete": True} if is_incomplete else {}
        return RegisterReply("report", text, panel, SHEET_S, {**z_report_fields(day, heading), **warning})


def _failure_reply(day: BusinessDay, sheet: str, problem: str) -> RegisterReply:
    label, command = offer = _print_offer(day)
    text = sentences(
        problem,
        _("The day is closed.") if day.is_closed else "",
        _("{report} did not print: {choose} to try again.").format(
            report=_name(day), choose=type_or_touch(f"type {command!r}", label)
        ),
    )
    panel = Panel(Light.AMBER, _("NOT PRINTED"), staff=text, offers=(offer,), sheet=sheet)
    return RegisterReply("refused", f"AMBER  {text}", panel, SHEET_S, {"reason": text})


def _title(day: BusinessDay) -> str:
    return f"Z {day.z}" if day.is_closed else _("X REPORT")


def _name(day: BusinessDay) -> str:
    return _("Z report {number}").format(number=day.z) if day.is_closed else _("The X report")


def _print_offer(day: BusinessDay) -> tuple[str, str]:
    return _("Print"), f"print z {day.z}" if day.is_closed else "print report"
