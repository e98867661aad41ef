"""The checks of a run's claims, as text and JSON. They show the last digits of an account, and no name."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from mesh.core.text import format_count, format_list
from mesh.office.payouts.claim_checks import MANY_CLAIMS, ClaimChecks, SharedAccount, Transfer, sum_transfers
from mesh.office.payouts.payee import mask_account
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.formatting.table import format_table
from mesh.payments.remedies import Caution, ListClaims, advise, option
from mesh.payments.views.wristbands.number import wristband_number

TITLE: Final = "Check before you sign"
_ACCOUNTS_SHOWN_MAX: Final = 10
_NAMES_SHOWN_MAX: Final = 5
_ADVICE: Final = advise(
    "These claims are not held back, and families do share accounts. If you doubt one, ",
    option("use 'tapmesh payouts reject'", "reject it"),
    " before you sign, and ask the guest for proof. You can choose it again later.",
    ListClaims().phrase(" '{}' lists them.", ""),
)


class CheckText(NamedTuple):
    warnings: list[str]
    """Empty if the checks found nothing."""
    accounts: list[Sequence[str]]
    """A heading and rows, or nothing."""
    advice: str


def describe_checks(checks: ClaimChecks, currency: Currency) -> CheckText:
    warnings: list[str] = []
    rows: list[Sequence[str]] = []
    if checks.after_loss:
        warnings.append(_loss_warning(checks, currency))
    if accounts := checks.shared_accounts:
        warnings.append(_accounts_warning(accounts, currency))
        rows.append(("Account", "Claims", "In this run", "Amount"))
        for account in accounts[:_ACCOUNTS_SHOWN_MAX]:
            amount = currency.format(sum_transfers(account.transfers))
            rows.append((_masked(account), f"{account.claimed:,}", f"{len(account.transfers):,}", amount))
    return CheckText(warnings, rows, _ADVICE if warnings else "")


def check_lines(checks: ClaimChecks, currency: Currency) -> list[str]:
    warnings, accounts, advice = describe_checks(checks, currency)
    if not warnings:
        return []
    table = [f"  {row}" for row in format_table(accounts, "<>>>")] if accounts else []
    return [TITLE, *(advise("  ", line) for line in (*warnings, *table, advice))]


def _loss_warning(checks: ClaimChecks, currency: Currency) -> str:
    first, *others = checks.missing
    if first.since_ms is None:
        cause, arrived = f"{first.name} is missing, and it is unknown since when.", "may have arrived after that"
    else:
        cause, arrived = f"{first.name} may be missing since {format_local_minute(first.since_ms)}.", "arrived since"
    if others:
        cause += f" Also missing: {format_list([device.name for device in others], _NAMES_SHOWN_MAX)}."
    amounts = [
        f"{wristband_number(claim.wristband)} ({currency.format(amount_minor)})"
        for claim, amount_minor in checks.after_loss[:_NAMES_SHOWN_MAX]
    ]
    return Caution(
        f"{cause} A thief could use it to claim any balance. Claims in this run that {arrived}: "
        f"{_count_and_sum(checks.after_loss, currency)}. Largest: {', '.join(amounts)}. If you wait before you sign, "
        "more owners will claim, and each stops a thief's claim."
    )


def _accounts_warning(accounts: Sequence[SharedAccount], currency: Currency) -> str:
    transfers = [transfer for account in accounts for transfer in account.transfers]
    text = (
        f"{format_count(len(accounts), 'bank account')} {'have' if accounts[1:] else 'has'} claims for {MANY_CLAIMS} "
        f"or more wristbands. Of those, in this run: {_count_and_sum(transfers, currency)}."
    )
    if len(accounts) > _ACCOUNTS_SHOWN_MAX:
        text += f" The {_ACCOUNTS_SHOWN_MAX} accounts with the largest amounts are listed."
    return Caution(text)


def _count_and_sum(transfers: Sequence[Transfer], currency: Currency) -> str:
    return f"{len(transfers):,}, for {currency.format(sum_transfers(transfers))}"


def _masked(account: SharedAccount) -> str:
    payee = account.transfers[0].claim.payee
    assert payee is not None, "donations are not checked"
    return mask_account(payee.account)


def check_fields(checks: ClaimChecks) -> dict[str, Any]:
    accounts = [
        {
            "account": _masked(account),
            "claims": account.claimed,
            **_total_fields(account.transfers),
        }
        for account in checks.shared_accounts
    ]
    return {
        "shared_accounts": accounts,
        "missing_devices": [{"name": device.name, "since_ms": device.since_ms} for device in checks.missing],
        "claims_after_loss": _total_fields(checks.after_loss),
    }


def _total_fields(transfers: Sequence[Transfer]) -> dict[str, Any]:
    wristbands = [wristband_number(transfer.claim.wristband) for transfer in transfers]
    return {"count": len(transfers), "amount_minor": sum_transfers(transfers), "wristbands": wristbands}
