"""Record a manager's decisions about wristbands in the office's log."""

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.office.manager import append_entries, open_manager
from mesh.office.state import OfficeState
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.rules import RULES_ACCOUNTS
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.running.device import Device
from mesh.payments.service.cases import open_cases
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.night.releases import find_outdated, find_releases
from mesh.payments.views.night.undelivered import is_in_service
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.answers import AnswerDraft, draft_answer
from mesh.payments.views.wristbands.cases import BranchTap, CaseSource, DoubleSpendCase, select_wristband
from mesh.payments.views.wristbands.charges import ChargeDraft, draft_charge, follow_decision
from mesh.payments.views.wristbands.missing_top_ups import count_posted, draft_top_up_credit
from mesh.payments.views.wristbands.other_hands import list_taps, select_dispute
from mesh.payments.views.wristbands.preview import preview_balance
from mesh.payments.views.wristbands.questions import questions_of
from mesh.payments.views.wristbands.reimbursements import preview_decision
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import assess_replaced, held_back_minor, with_successors
from mesh.payments.views.wristbands.resolution import (
    CannotResolve,
    DecisionDraft,
    draft_decision,
    require_decision_rules,
)
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, find_device, open_authority
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class RecordedDecision:
    before: DoubleSpendCase
    draft: DecisionDraft
    currency: Currency
    outdated_devices: tuple[str, ...]
    """The names of the devices that will ignore the decision until they are updated."""
    disputed: tuple[BranchTap, ...]
    """The posted taps that were not the guest's."""
    balances: tuple[int, int]
    """The wristband's balance before and after."""
    charge: ChargeDraft | None = None
    """The transfers between the wristband and its replacements that follow from the decision."""
    guest_balances: Mapping[bytes, tuple[int, int]] = field(default_factory=dict)
    """The balances of the wristband and its replacements, before and after."""

    @property
    def after(self) -> DoubleSpendCase:
        """The case with the decision, but without its transfers."""
        return replace(self.before, account=self.draft.account)


@dataclass(frozen=True, slots=True)
class RecordedAnswer:
    card: bytes
    draft: AnswerDraft
    decision: RecordedDecision | None
    held_back_minor: int
    """What still waits for an answer about an earlier wristband."""
    currency: Currency


@dataclass(frozen=True, slots=True)
class RecordedTopUpCredit:
    card: bytes
    till: str
    is_new: bool
    posted: int
    """The number of top-ups of this till and amount that have a valid entry."""
    account: WristbandAccount
    """The wristband's account with the credit."""
    balance_minor: int
    currency: Currency
    outdated_devices: tuple[str, ...]


async def record_decision(
    venue: Path,
    name: str,
    action: CaseAction,
    keep: str | None,
    first: str | None = None,
    last: str | None = None,
    review: Callable[[RecordedDecision], None] = lambda planned: None,
) -> RecordedDecision:
    """Sign a decision, unless it is already in effect. :func:`select_dispute` describes the arguments.

    Raises `LocalError` if the case is unknown or the decision is refused.
    """
    async with _open_deciding_manager(venue) as (device, config):
        with open_cases(venue / MANAGER_DIRECTORY) as source:
            selection = select_dispute(source, name, keep, first, last)
            draft = draft_decision(source, selection.case, action, selection.kept, config, selection.disputed)
            charge = follow_decision(source, selection.case, draft, config)
            planned = _plan_decision(source, device, config, selection.case, draft, charge)
        review(planned)
        await _sign(device, draft, charge)
        return planned


async def record_answer(
    venue: Path, name: str, choice: str, review: Callable[[RecordedAnswer], None]
) -> RecordedAnswer:
    """Sign one of the options of the `Question` with the id `name`. Raises `LocalError` if that is refused."""
    async with _open_deciding_manager(venue) as (device, config):
        with open_cases(venue / MANAGER_DIRECTORY) as source:
            card = select_wristband(source, name)
            question = next((question for question in questions_of(source, card) if question.id == name), None)
            if question is None:
                raise CannotResolve("this case has changed. Open it again")
            answer = draft_answer(source, question, choice, config)
            decision = None
            if answer.decision is not None and question.case is not None:
                charge = answer.charge if answer.charge and answer.charge.adjustments else None
                decision = _plan_decision(source, device, config, question.case, answer.decision, charge)
            held_minor = held_back_minor(source.wristband_source().cards, card)
        planned = RecordedAnswer(card, answer, decision, held_minor, config.currency)
        review(planned)
        await _sign(device, answer.decision, answer.charge)
        return planned


def _plan_decision(
    source: CaseSource,
    manager: Device,
    config: VenueConfig,
    case: DoubleSpendCase,
    draft: DecisionDraft,
    charge: ChargeDraft | None,
) -> RecordedDecision:
    card = case.card
    wristbands = source.wristband_source()
    if charge is not None:
        draft = replace(draft, is_new=True)
        balances = charge.balances
    else:
        replaced = assess_replaced(wristbands.cards, card, draft.account)
        successors = with_successors(wristbands.cards, replaced.kept, card) if replaced else ()
        balances = {owned: preview_balance(wristbands, owned, {card: draft.account}) for owned in (card, *successors)}
    taps = () if draft.decision.action is CaseAction.WRITE_OFF else list_taps(source, card)
    posted = (tap for tap in taps if tap.transaction.is_posted)
    disputed = tuple(tap for tap in posted if tap.transaction.written in draft.decision.disputed)
    outdated = _outdated_devices(manager)
    return RecordedDecision(case, draft, config.currency, outdated, disputed, balances[card], charge, balances)


async def record_charge(
    venue: Path, name: str, amount: str | None, review: Callable[[ChargeDraft], None] = lambda planned: None
) -> ChargeDraft:
    """Charge a replaced wristband's overdraft to its replacement: the suggested amount, unless another is given."""
    async with _open_deciding_manager(venue) as (device, config):
        amount_minor = None if amount is None else parse_typed_amount(config.currency, amount)
        with open_cases(venue / MANAGER_DIRECTORY) as source:
            charge = draft_charge(source, select_wristband(source, name), config, amount_minor)
        review(charge)
        await _sign(device, None, charge)
        return charge


async def _sign(device: Device, draft: DecisionDraft | None, charge: ChargeDraft | None) -> None:
    await append_entries(device, case_entries(draft, charge, current_night(find_nights(device.views)).number))


def case_entries(draft: DecisionDraft | None, charge: ChargeDraft | None, night: int) -> list[tuple[Kind, bytes]]:
    """Return the entries of a decision and its charge, which must be committed together."""
    decisions = [(draft.decision.kind, draft.decision.encode())] if draft is not None and draft.is_new else []
    adjustments = () if charge is None else charge.adjustments
    return decisions + [(Kind.MANAGER_ADJUSTMENT, replace(body, night=night).encode()) for body in adjustments]


async def record_top_up_credit(venue: Path, number: str, amount: str, till: str, count: int) -> RecordedTopUpCredit:
    """Sign that `count` top-ups of this amount at a till are missing, unless that is already in effect.

    Raises `LocalError` if the wristband or the till is unknown, or the credit is refused.
    """
    async with _open_deciding_manager(venue) as (device, config):
        require_decision_rules(config, RULES_ACCOUNTS)
        certificate = _find_former_till(venue, device.views, till)
        amount_minor = parse_typed_amount(config.currency, amount)
        if not 0 < amount_minor * max(1, count) <= AMOUNT_MINOR_MAX or amount_minor > config.caps.top_up_minor:
            cap = config.currency.format(config.caps.top_up_minor)
            raise CannotResolve(f"a top-up must be above 0 and at most {cap}. For several equal top-ups, use --count")
        with open_cases(venue / MANAGER_DIRECTORY) as source:
            card = select_wristband(source, number)
            account = source.account(card)
            credit = draft_top_up_credit(card, account, key_id(certificate.log_key), amount_minor, count)
            after = account if credit is None else preview_decision(account, credit, config.rules)
            _, balance_minor = preview_balance(source.wristband_source(), card, {card: after})
        posted = count_posted(account, key_id(certificate.log_key), amount_minor)
        if credit is not None:
            if after.balance_minor < min(0, account.balance_minor) and outgoing_reissues(account):
                raise CannotResolve(
                    "the earlier credit was larger, and the guest has already moved it to a new wristband"
                )
            await device.append(Lane.CONTROL, Kind.TOP_UP_CREDIT, credit.encode())
        outdated = _outdated_devices(device)
        return RecordedTopUpCredit(
            card, certificate.name, credit is not None, posted, after, balance_minor, config.currency, outdated
        )


@asynccontextmanager
async def _open_deciding_manager(venue: Path) -> AsyncIterator[tuple[Device, VenueConfig]]:
    async with open_manager(venue) as device:
        config = OfficeState.of(venue, device).config
        require_decision_rules(config)
        if device.certificate.serial in device.trust.revocations:
            raise CannotResolve(f"{device.certificate.name} is revoked, so its decision would have no effect")
        yield device, config


def _find_former_till(venue: Path, views: DeviceViews, name: str) -> DeviceCertificate:
    """Find a retired or revoked till. One in service could sign a further top-up, which would end the credit."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    in_service = {one.log_key for one in authority.active_devices() if one.serial not in views.trust.revocations}
    tills = [device for device in find_device(authority, name) if Role.TILL in device.roles]
    former = list({till.log_key: till for till in tills if till.log_key not in in_service}.values())
    if not tills:
        raise CannotResolve(f"no till is named {name!r}. 'tapmesh venue show' lists the devices")
    if not former:
        raise CannotResolve(
            f"{tills[0].name} is still in service, so the top-up may still sync. If its data is lost, first retire it "
            "with 'tapmesh venue retire', or revoke it if it was stolen. If the top-up was interrupted, close the "
            "night at that till, and follow the night report"
        )
    if len(former) > 1:
        fingerprints = ", ".join(till.fingerprint for till in former)
        raise CannotResolve(f"several former tills are named {name!r}. Give one of their fingerprints: {fingerprints}")
    return former[0]


def _outdated_devices(manager: Device) -> tuple[str, ...]:
    views = manager.views
    in_service = (device for device in views.devices.all() if is_in_service(views, device))
    return tuple(device.name for device in find_outdated(find_releases(views, manager.certificate), in_service))
