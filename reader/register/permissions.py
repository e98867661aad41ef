"""Who may do what at a register with a staff list.

:meth:`Permissions.admit` checks every command against `COMMANDS` before it is parsed. One that gives value away is
then checked by :meth:`Permissions.authorise`, against :data:`mesh.payments.views.giveaways.rules.RULES`.

A supervisor answers a refusal with `approve PIN`, which repeats the command, or with `approve PIN COMMAND`.
Only a console may send the latter without a refusal before it.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple

from mesh.limits import SCREENS_REMEMBERED_MAX
from mesh.messages import Message, _, join, message_of, with_console_text
from mesh.payments.device.closing import reader_night
from mesh.payments.entries.giveaway import Amounts, Giveaway, GiveawayReason
from mesh.payments.entries.staff import NO_CASHIER
from mesh.payments.running.device import Device
from mesh.payments.views.deposit_returns import excess_by_bar
from mesh.payments.views.giveaways.rules import RULES, Limit, exceeded_limits
from reader.messages import SIGN_IN
from reader.payments.table import HANDLERS_BY_COMMAND
from reader.register.cashiers import Cashiers
from reader.register.drawer import RegisterError
from reader.register.state import CONSOLE
from reader.secret_input import MISPLACED_SECRET


class Need(Enum):
    NOTHING = auto()
    NO_OTHER_CASHIER = auto()
    """A cashier, unless nobody at the register is signed in, as after the end of a shift."""
    CASHIER = auto()


class Permission(NamedTuple):
    need: Need
    released_need: Need = Need.NOTHING
    """Applies instead to typed commands, until the staff list has the column `supervisor`."""
    refusal: Message = _("nobody is signed in here: {sign_in} and enter your PIN, then try again. Nothing was changed")
    is_order: bool = False
    """True if the command takes the place of an unpaid order."""


_OPEN: Final = Permission(Need.NOTHING)
_CASHIER: Final = Permission(Need.CASHIER)
_SIGNED: Final = Permission(Need.CASHIER, Need.NO_OTHER_CASHIER)
_ORDER: Final = Permission(Need.CASHIER, is_order=True)
_SIGNED_ORDER: Final = Permission(Need.CASHIER, Need.NO_OTHER_CASHIER, is_order=True)
_SALE: Final = Permission(
    Need.CASHIER,
    Need.CASHIER,
    _("nobody is signed in here: {sign_in} and enter your PIN, then enter the order again"),
    is_order=True,
)

COMMANDS: Final[Mapping[str, Permission]] = {
    **dict.fromkeys(("sign", "signin", "signout", "report"), _OPEN),
    **dict.fromkeys(("print report", "print x", "print xreport", "print z", "print zreport"), _OPEN),
    "close": Permission(Need.NO_OTHER_CASHIER, Need.NO_OTHER_CASHIER),
    # A top-up's receipt has the guest's access code, and the clock decides prices.
    **dict.fromkeys(("receipt", "code", "access code", "clock"), _CASHIER),
    **dict.fromkeys((*HANDLERS_BY_COMMAND, "part", "cancel", "abandon"), _CASHIER),
    **dict.fromkeys(("served", "kept", "charged", "not"), _CASHIER),
    **dict.fromkeys(("open", "float", "put in", "take out", "count", "print"), _SIGNED),
    **dict.fromkeys(("topup", "top up", "ticket", "issue", "payout", "pay out"), _SIGNED_ORDER),
    **dict.fromkeys(("refund", "back", "void", "cancel last", "correct topup", "correct top"), _SIGNED_ORDER),
    **dict.fromkeys(("reissue", "correct"), _ORDER),
    **dict.fromkeys(("sale", "order", "same"), _SALE),
}
"""By the first one or two words of a command. Any other input, such as a scanned voucher, needs a cashier."""
_APPROVE: Final = re.compile(r"approve(?: (?P<pin>\S+)(?: (?P<line>.+))?)?")
_LATE_APPROVAL: Final = re.compile(r"\Wapprove\W*\d{4,8}\b")
_HOW: Final = with_console_text(
    _("a supervisor must enter their PIN"), "a supervisor must type 'approve' and their PIN"
)
_PIN: Final = re.compile(r"\d{4,8}")


def find_permission(line: str) -> Permission | None:
    words = re.findall(r"[a-z]+|\d+", line)
    return COMMANDS.get(" ".join(words[:2])) or COMMANDS.get("".join(words[:1]))


def is_order(line: str) -> bool:
    """Return True if a normalised line enters an order, with or without an approval."""
    permission = find_permission(re.sub(r"^approve[^a-z]*", "", line))
    return permission is not None and permission.is_order


class PinNeeded(RegisterError):
    """A command was refused for want of a PIN. A page asks for it under `title`, and sends it after `verb`."""

    def __init__(self, message: str, verb: str, title: str = "") -> None:
        super().__init__(message)
        self.verb, self.title = verb, title


def _ask_supervisor(message: str, action: str) -> PinNeeded:
    return PinNeeded(message, "approve", _("Supervisor's PIN: {action}").format(action=action))


@dataclass(slots=True)
class _Request:
    """A screen's latest command."""

    line: str
    cashier: int
    supervisor: int = NO_CASHIER
    shown: Amounts | None = None
    """The amounts for which a supervisor was asked. An approval covers no others."""
    subject: bytes = b""
    """Identifies the sale or top-up that the command meant."""
    is_waiting: bool = False
    action: str = ""
    """What a supervisor was asked to approve, if `shown` does not say it all."""
    covers_shift: bool = False
    """True if its approval extends to the cashier's further deposit returns."""


class Permissions:
    def __init__(self, device: Device, cashiers: Cashiers) -> None:
        self._device, self._cashiers = device, cashiers
        self._requests: dict[str, _Request] = {}
        self.unfinished: Callable[[], Iterable[Giveaway]] = tuple
        """Returns the giveaways that the checkout has begun. They count, because a torn tap may have been written."""

    @property
    def has_supervisors(self) -> bool:
        staff = self._device.views.staff.current()
        return staff is not None and bool(staff.supervisors)

    async def admit(self, line: str, screen: str) -> str:
        """Return the command that a normalised line asks for, or raise `RegisterError` if it is not permitted."""
        request, previous = _Request(line, self._cashiers.at(screen)), self._requests.get(screen)
        waiting = previous if previous and previous.is_waiting and previous.cashier == request.cashier else None
        if approval := _APPROVE.fullmatch(f"approve {line}" if waiting and _PIN.fullmatch(line) else line):
            self._require(_CASHIER, screen)
            request.line = approval["line"] or (waiting.line if waiting else "")
            if waiting and waiting.line == request.line:
                request.shown, request.subject = waiting.shown, waiting.subject
            elif not request.line or screen != CONSOLE:  # A page's prompt may have outlasted its request.
                raise RegisterError(_("nothing is waiting for approval. Nothing was changed"))
            try:
                request.supervisor = await self._cashiers.find_supervisor(screen, approval["pin"] or "")
            except RegisterError as error:
                action = (waiting and waiting.action) or self._describe(request.shown or {})
                raise _ask_supervisor(message_of(error), action) from None
        others = [item for item in self._requests.items() if item[0] != screen]
        self._requests = dict([*others, (screen, request)][-SCREENS_REMEMBERED_MAX:])
        self._require(find_permission(request.line) or _CASHIER, screen)
        if self.has_supervisors and _LATE_APPROVAL.search(request.line):  # An error or a note would repeat the PIN.
            raise RegisterError(MISPLACED_SECRET)
        return request.line

    def _require(self, permission: Permission, screen: str) -> None:
        need = permission.released_need if self._cashiers.has_released_rules(screen) else permission.need
        needs_cashier = need is Need.CASHIER or (need is Need.NO_OTHER_CASHIER and self._cashiers.signed_in)
        if needs_cashier and self._cashiers.needs_sign_in(screen):
            raise PinNeeded(permission.refusal.format(sign_in=SIGN_IN), "sign in")

    def may_pair_tablets(self, screen: str) -> bool:
        """A tablet sees guests' access codes, so pairing needs a supervisor, or a cashier where there are none."""
        if self.has_supervisors:
            return self._cashiers.is_supervisor_at(screen)
        return not self._cashiers.needs_sign_in(screen)

    def require_same_subject(self, screen: str, subject: bytes) -> None:
        """Refuse an approval if "the last sale" or "the last top-up" is another one by the time that it is given."""
        request = self._requests[screen]
        if request.shown is not None and request.subject != subject:
            raise RegisterError(_("that is no longer the last transaction: check the receipts. Nothing was changed"))
        request.subject = subject

    def authorise(self, screen: str, amounts: Amounts, replaces: bytes = b"") -> Giveaway:
        """Return the record of what the screen's admitted command gives away, or raise :class:`PinNeeded`.

        `replaces` is the reference of an unfinished giveaway that ends if this one begins.
        """
        cashier = self._cashiers.at(screen)
        if not (amounts and self.has_supervisors):
            return Giveaway(amounts, cashier)
        self._require(_CASHIER, screen)  # The shift may have ended meanwhile.
        request = self._requests[screen]
        exceeded = self._exceeded_limits(cashier, amounts, replaces)
        shift_supervisor = self._cashiers.returns_supervisor(cashier)
        request.covers_shift = Limit.DEPOSITS in exceeded and not shift_supervisor
        if request.supervisor and request.shown in (None, amounts):
            return Giveaway(amounts, cashier, request.supervisor)
        if not exceeded:
            return Giveaway(amounts, cashier)
        if exceeded == {Limit.DEPOSITS} and shift_supervisor:
            is_only_return = len(amounts) == 1  # The supervisor has not seen a discount in the same order.
            return Giveaway(amounts, cashier, shift_supervisor if is_only_return else NO_CASHIER)
        if self._cashiers.is_supervisor_at(screen):
            return Giveaway(amounts, cashier, cashier)
        request.shown, request.is_waiting = amounts, True
        request.action = self._describe(amounts)
        if request.covers_shift:
            request.action = _("{action}, and this shift's further returns").format(action=request.action)
        text = _("{action} is above your limit for tonight: {how}. Nothing was changed")
        raise _ask_supervisor(text.format(action=self._describe(amounts), how=_HOW), request.action)

    def save_shift_approval(self, screen: str) -> None:
        """Call this once :meth:`authorise` has accepted an order, so that a return desk needs only one approval."""
        request = self._requests[screen]
        if request.covers_shift and request.supervisor:
            self._cashiers.approve_returns(request.cashier, request.supervisor)

    def require_supervisor(self, screen: str, action: str) -> int:
        """Return the supervisor behind the screen's command, if the venue has any, or raise :class:`PinNeeded`."""
        if not self.has_supervisors:
            return NO_CASHIER
        if self._cashiers.is_supervisor_at(screen):
            return self._cashiers.at(screen)
        if supervisor := self._requests[screen].supervisor:
            return supervisor
        self._requests[screen].action, self._requests[screen].is_waiting = action, True
        raise _ask_supervisor(_("{action}: {how}. Nothing was changed").format(action=action, how=_HOW), action)

    def _exceeded_limits(self, cashier: int, amounts: Amounts, replaces: bytes) -> set[Limit]:
        views, config = self._device.views, self._device.venue.document()
        with views.changing:
            tonight = views.giveaways.of_cashier(cashier, reader_night(views, self._device.certificate).number)
            begun = {one.reference: one for one in self.unfinished() if one.cashier == cashier}
            excess_minor = excess_by_bar(views)[self._device.bar or self._device.certificate.name]
        recorded = {giveaway.reference for giveaway in tonight}
        pending = [begun[reference] for reference in begun.keys() - recorded - {replaces}]
        excess_minor += sum(giveaway.amounts.get(GiveawayReason.DEPOSIT_RETURN, 0) for giveaway in pending)
        return set(Limit if config is None else exceeded_limits(amounts, tonight + pending, excess_minor, config))

    def _describe(self, amounts: Amounts) -> str:
        config = self._device.venue.document()
        money = str if config is None else config.currency.format
        limited = ((RULES[reason].label, money(minor)) for reason, minor in amounts.items() if RULES[reason].limit)
        return join(", ", [join(" ", words) for words in limited])
