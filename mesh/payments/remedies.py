"""Remedies: the actions of the office that a problem, a warning or an error recommends.

A message carries its remedies as values. As a string it names their commands, for terminals, JSON and archives. The
office's pages show its other wording, and a button for each remedy (`gateway.office.buttons`).

>>> from mesh.messages import render
>>> message = advise("If it was stolen, ", Revoke("Till"), ".")
>>> message
"If it was stolen, run 'tapmesh venue revoke Till'."
>>> render(message, {}), remedies_in(message) == [Revoke("Till")]
('If it was stolen, revoke it.', True)

f-strings and `+` lose the remedies, so combine messages with :func:`advise` or the functions of :mod:`mesh.messages`.
"""

import shlex
from dataclasses import dataclass
from typing import ClassVar

from mesh.errors import LocalError
from mesh.messages import join, parts_of, with_console_text


@dataclass(init=False)
class Remedy:
    words: ClassVar[str]
    """The command, after `tapmesh`."""
    action: ClassVar[str]
    """What a page says in place of "run" and the command."""
    subjects: tuple[str, ...]
    """The devices, wristband or payout run, as the command takes them. Without any, the operator chooses."""
    night: int | None

    def __init__(self, *subjects: str, night: int | None = None) -> None:
        self.subjects, self.night = subjects, night

    def command(self, **options: object) -> str:
        """Return the command line, quoted for a shell, with further options such as `venue`."""
        given = {name: str(value) for name, value in {"night": self.night, **options}.items() if value is not None}
        flags = (word for name, value in given.items() for word in (f"--{name}", value))
        return shlex.join(["tapmesh", *self.words.split(), *self.subjects, *flags])

    def phrase(self, terminal: str = "run '{}'", page: str | None = None, **options: object) -> str:
        """Return part of a message. The last `{}` in `terminal` stands for the command; `page` defaults to `action`."""
        wording = _PageWording(self.action if page is None else page)
        wording.remedy = self
        return with_console_text(wording, self.command(**options).join(terminal.rsplit("{}", 1)))

    def offer(self, words: str) -> str:
        """Return part of a message that names no command, and so reads the same everywhere."""
        return self.phrase(words, words)


class _PageWording(str):
    __slots__ = ("remedy",)
    remedy: Remedy


def advise(*parts: str | Remedy) -> str:
    """Concatenate text and remedies into one message."""
    return join("", (part.phrase() if isinstance(part, Remedy) else part for part in parts))


class Refusal(LocalError):
    """An error whose message is combined from text and remedies."""

    def __init__(self, *parts: str | Remedy) -> None:
        super().__init__(advise(*parts))


def option(terminal: str, page: str = "") -> str:
    """Return part of a message that names a command's option on a terminal, and the form's control on a page."""
    return with_console_text(page, terminal)


def replace_at_till(number: str) -> str:
    """Name the till's command on a terminal, and its button on a page."""
    return option(f"'reissue {number}'", "'Replace wristband'")


def remedies_in(message: str) -> list[Remedy]:
    return [part.remedy for part in parts_of(message) if isinstance(part, _PageWording)]


class Caution(str):
    """A line, or part of one, that the office's pages highlight. As with remedies, f-strings and `+` lose it."""

    __slots__ = ()


def is_caution(message: str) -> bool:
    return any(isinstance(part, Caution) for part in parts_of(message))


class Publish(Remedy):
    words, action = "venue publish", "sync with the devices"


class ShowDevices(Remedy):
    words, action = "venue show", "see the list of devices"


class Enrol(Remedy):
    words, action = "venue enrol", "add a device"


class Revoke(Remedy):
    words, action = "venue revoke", "revoke it"


class Retire(Remedy):
    words, action = "venue retire", "retire it"


class ConfirmMove(Remedy):
    words, action = "venue moved", "confirm the move"


class BackUp(Remedy):
    words, action = "venue backup", "back up the event"


class PublishPrices(Remedy):
    words, action = "catalogue publish", "publish a price list"


class PublishStaff(Remedy):
    words, action = "staff publish", "publish a staff list"


class CountStock(Remedy):
    words, action = "stock count", "count the stock"


class ChangeLimits(Remedy):
    words, action = "venue limits", "change the limits"


class AcceptReturns(Remedy):
    words, action = "venue edit --extra-returns", "enter that amount as extra deposit returns"


class ChangePin(Remedy):
    words, action = "venue edit --new-pin", "change the PIN"


class UseNewestRules(Remedy):
    words, action = "venue edit --newest-rules", "switch to the newest accounting rules"


class RotateKey(Remedy):
    words, action = "venue keys rotate", "rotate the key"


class ListCases(Remedy):
    words, action = "cases list", "see the cases"


class ShowCase(Remedy):
    words, action = "cases show", "see the case"


class ShowWristband(Remedy):
    words, action = "cases history", "see the wristband's history"


class ShowNight(Remedy):
    words, action = "night", "see the night's report"


class WriteOff(Remedy):
    words, action = "night write-off", "write it off"


class WriteOffPermanently(Remedy):
    words, action = "night write-off", "write it off permanently"


class SettleDoubts(Remedy):
    words, action = "night finish", "resolve the open items"


class SettleMissingTaps(Remedy):
    words, action = "adjust missing-taps", "post the missing taps"


class EnterTotals(Remedy):
    words, action = "adjust totals", "enter the cash and card totals"


class ListAdjustments(Remedy):
    words, action = "adjust list", "see the adjustments"


class CancelAdjustment(Remedy):
    words, action = "adjust cancel", "cancel it under Adjustments"


class CorrectAmount(Remedy):
    words, action = "adjust correct", "make a correction"


class ReleaseMoney(Remedy):
    words, action = "venue release", "release the money"


class CloseFor(Remedy):
    words, action = "night close-for", "close the night for it"


class EndEvent(Remedy):
    words, action = "night end-event", "end the event"


class SetGuestPage(Remedy):
    words, action = "venue edit --guest-page", "set the guest page's address"


class WriteGuestPageSettings(Remedy):
    words, action = "guest-page settings", "download the guest page's settings"


class FetchClaims(Remedy):
    words, action = "payouts fetch", "fetch the claims"


class ListClaims(Remedy):
    words, action = "payouts claims", "see the claims"


class EraseClaims(Remedy):
    words, action = "payouts erase --all", "erase the claims"


class SetPayer(Remedy):
    words, action = "payouts payer", "enter the account to pay from"


class SignRun(Remedy):
    words, action = "payouts run --sign", "sign a run"


class CancelRun(Remedy):
    words, action = "payouts cancel", "cancel the run"


class RecordTaken(Remedy):
    words, action = "traders taken", "record what the lost till took"


class AssignBars(Remedy):
    words, action = "traders assign", "assign bars"


class RetryBackend(Remedy):
    words, action = "venue retry-backend", "retry"


class RemoveBackend(Remedy):
    words, action = "venue remove-backend", "remove it"
