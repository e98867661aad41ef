"""What programs say about their upstreams: an event for programs, and a line for people."""

from __future__ import annotations

from typing import Final

from gateway.backends import worker
from gateway.forwarding import sender
from gateway.forwarding.manager import UpstreamNotice
from gateway.upstreams.addresses import AnyAddress
from mesh.shell.service.program import Program
from mesh.shell.system.output import Json

_PROBLEM_EVENTS: Final = frozenset({"refused", "unreachable", "warning"})


class UpstreamReporter:
    """Says it for one program."""

    def __init__(self, program: Program, upstreams: int, *, is_aside: bool = False) -> None:
        """`is_aside`: staff at a bar read along, and are told of trouble only."""
        self._program = program
        self._names_each = upstreams > 1
        self._is_aside = is_aside

    def report(self, address: AnyAddress, notice: UpstreamNotice) -> None:
        """Every event names the upstream; a line for people does where there are several."""
        match notice:
            case sender.Forwarded(sent, stored, remaining):
                text = f"forwarded {sent} entries, {stored} of them new upstream; {remaining} to go"
                self._emit(address, "forwarded", text, sent=sent, stored=stored, remaining=remaining)
            case sender.LogRefused(log_id, reason):
                text = f"the service refuses log {log_id.hex()}: {reason}. The other logs go on; this one is kept here"
                self._emit(address, "refused", text, log=log_id.hex(), reason=reason)
            case sender.ServiceUnreachable(text):
                self._emit(address, "unreachable", text, text=text)
            case sender.ServiceConnected(epoch):
                self._emit(address, "reached", "the settlement service answers", epoch=epoch.hex())
            case sender.ResendFinished(resent, changed):
                self._emit(address, "resent", f"resent {resent}, changed {changed}", resent=resent, changed=changed)
            case sender.CheckResponsesPublished(answers):
                self._emit(address, "checks", f"brought {answers} answers for readers' checks", answers=answers)
            case sender.FiscalAcksPublished(marks):
                text = f"brought {marks} marks of the fiscal API for registers"
                self._emit(address, "fiscal_marks", text, marks=marks)
            case sender.AcknowledgementsPublished(receipts):
                self._emit(address, "receipts", f"published {receipts} receipts", receipts=receipts)
            case _:
                self._report_backend(address, notice)

    def _report_backend(self, address: AnyAddress, notice: worker.BackendNotice) -> None:
        match notice:
            case worker.BackendUnavailable(text):
                self._emit(address, "unreachable", text, text=text)
            case worker.BackendRecovered():
                self._emit(address, "recovered", "the backend responds again")
            case worker.BackendRolledBack(remaining):
                text = f"the database may have lost taps that it acknowledged; resending, {remaining} to go"
                self._emit(address, "rolled_back", text, remaining=remaining)
            case worker.BackendWarning(text):
                self._emit(address, "warning", f"WARNING: {text}", text=text)
            case worker.TapsDelivered(taps, remaining):
                self._emit(address, "told", f"told {taps} taps; {remaining} to go", taps=taps, remaining=remaining)
            case worker.TapRefused(event, reason):
                text = f"{reason}. Tap {event.tap} is retried while the others go on: 'tapmesh gateway dead-letters'"
                self._emit(address, "refused", text, log=event.log, tap=event.tap, reason=reason)

    def _emit(self, address: AnyAddress, event: str, text: str, /, **fields: Json) -> None:
        name = str(address)
        line = f"{name}: {text}" if self._names_each and name not in text else text
        is_hidden = self._is_aside and event not in _PROBLEM_EVENTS
        self._program.emit(event, None if is_hidden else line, upstream=name, **fields)
