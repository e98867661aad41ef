"""The files that a bank executes: ISO 20022 `pain.001.001.09` for SEPA, and CSV for other transfers.

Both depend only on their arguments. A release records their hash, so any change to the output prevents released runs
from being exported again.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from typing import Final

from stdnum import bic as stdnum_bic

from mesh.core.csv_export import NameCell, NumberCell, encode_csv
from mesh.core.currency import Currency
from mesh.office.payouts.payee import SEPA_COUNTRIES, BadPayee, Payee, parse_iban
from mesh.office.payouts.sepa_text import has_sepa_spelling, to_sepa_text
from mesh.remedies import Refusal, option

SEPA_CURRENCY: Final = "EUR"
CSV_COLUMNS: Final = ("payment_id", "name", "account", "bic", "country", "address", "amount", "currency", "reference")
_NAMESPACE: Final = "urn:iso:std:iso:20022:tech:xsd:pain.001.001.09"
_NAME_CHARS_MAX: Final = 70
_REFERENCE_CHARS_MAX: Final = 140


@dataclass(frozen=True, slots=True)
class Debtor:
    """The organiser's account. Only some banks require the BIC."""

    name: str
    iban: str = field(repr=False)
    bic: str = ""


def make_debtor(name: str, iban: str, bic: str = "") -> Debtor:
    """Normalise and check the account to pay from, or raise `LocalError`."""
    if not any(map(str.isalpha, name)) or not has_sepa_spelling(name):
        raise Refusal(option("--name must give", "enter"), " the holder of the account to pay from, in Latin letters")
    try:
        iban = parse_iban(iban)
    except BadPayee as error:
        raise Refusal(option("--iban", "the IBAN"), f" must give the account to pay from, but {error}") from error
    if iban[:2] not in SEPA_COUNTRIES:
        raise Refusal(option("--iban must be", "pay from"), " an account in a SEPA country")
    if bic and not (bic.isascii() and stdnum_bic.is_valid(bic)):
        raise Refusal(option("--bic", "this"), " is not a valid BIC, which has 8 or 11 letters and digits")
    return Debtor(to_sepa_text(name, _NAME_CHARS_MAX), iban, stdnum_bic.compact(bic))


@dataclass(frozen=True, slots=True)
class Transfer:
    payment_id: bytes
    payee: Payee
    amount_minor: int
    reference: str
    """The text on the guest's bank statement."""


def encode_pain001(
    message_id: str, created_ms: int, execution_date: date, debtor: Debtor, transfers: Sequence[Transfer]
) -> bytes:
    """Return a SEPA credit transfer initiation with one batch of at least one transfer, in euros."""
    lines = _pain001_lines(message_id, created_ms, execution_date, debtor, transfers)
    return "".join(f"{line}\n" for line in lines).encode("ascii")


def _pain001_lines(
    message_id: str, created_ms: int, execution_date: date, debtor: Debtor, transfers: Sequence[Transfer]
) -> Iterator[str]:
    """No character of the SEPA set needs escaping in XML."""
    created = datetime.fromtimestamp(created_ms // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    total = _euros(sum(transfer.amount_minor for transfer in transfers))
    totals = f"<NbOfTxs>{len(transfers)}</NbOfTxs><CtrlSum>{total}</CtrlSum>"
    name = f"<Nm>{to_sepa_text(debtor.name, _NAME_CHARS_MAX)}</Nm>"
    bank = f"<BICFI>{debtor.bic}</BICFI>" if debtor.bic else "<Othr><Id>NOTPROVIDED</Id></Othr>"
    yield '<?xml version="1.0" encoding="UTF-8"?>'
    yield f'<Document xmlns="{_NAMESPACE}">'
    yield "<CstmrCdtTrfInitn>"
    yield f"<GrpHdr><MsgId>{message_id}</MsgId><CreDtTm>{created}</CreDtTm>{totals}<InitgPty>{name}</InitgPty></GrpHdr>"
    yield "<PmtInf>"
    yield f"<PmtInfId>{message_id}</PmtInfId><PmtMtd>TRF</PmtMtd><BtchBookg>true</BtchBookg>{totals}"
    yield "<PmtTpInf><SvcLvl><Cd>SEPA</Cd></SvcLvl></PmtTpInf>"
    yield f"<ReqdExctnDt><Dt>{execution_date.isoformat()}</Dt></ReqdExctnDt>"
    yield f"<Dbtr>{name}</Dbtr><DbtrAcct><Id><IBAN>{debtor.iban}</IBAN></Id></DbtrAcct>"
    yield f"<DbtrAgt><FinInstnId>{bank}</FinInstnId></DbtrAgt><ChrgBr>SLEV</ChrgBr>"
    for transfer in transfers:
        yield (
            f"<CdtTrfTxInf><PmtId><EndToEndId>{transfer.payment_id.hex()}</EndToEndId></PmtId>"
            f'<Amt><InstdAmt Ccy="{SEPA_CURRENCY}">{_euros(transfer.amount_minor)}</InstdAmt></Amt>'
            f"<Cdtr><Nm>{to_sepa_text(transfer.payee.name, _NAME_CHARS_MAX)}</Nm></Cdtr>"
            f"<CdtrAcct><Id><IBAN>{transfer.payee.account}</IBAN></Id></CdtrAcct>"
            f"<RmtInf><Ustrd>{to_sepa_text(transfer.reference, _REFERENCE_CHARS_MAX)}</Ustrd></RmtInf></CdtTrfTxInf>"
        )
    yield "</PmtInf>"
    yield "</CstmrCdtTrfInitn>"
    yield "</Document>"


def _euros(cents: int) -> str:
    return f"{cents // 100}.{cents % 100:02}"


def encode_transfers_csv(transfers: Sequence[Transfer], currency: Currency, *, decimal_comma: bool = False) -> bytes:
    """Return a table in which a spreadsheet evaluates nothing, and drops no digit of an account number."""
    rows = (
        (
            NameCell(transfer.payment_id.hex()),
            NameCell(transfer.payee.name),
            NameCell(transfer.payee.account),
            transfer.payee.bic,
            transfer.payee.country,
            NameCell(transfer.payee.address),
            NumberCell(currency.format(transfer.amount_minor).removeprefix(f"{currency.code} ")),
            currency.code,
            NameCell(transfer.reference),
        )
        for transfer in transfers
    )
    return encode_csv([CSV_COLUMNS, *rows], decimal_comma=decimal_comma)
