"""The files that a bank executes: ISO 20022 `pain.001.001.09` for SEPA, and CSV for other transfers.

Both depend only on their arguments. A release records their hash, so any change to the output prevents released runs
from being exported again.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime
from typing import Final

from mesh.office.payouts.payee import Payee
from mesh.office.payouts.payer import Payer
from mesh.office.payouts.sepa_text import to_sepa_text
from mesh.payments.formats.csv_export import NameCell, encode_csv
from mesh.payments.formats.currency import Currency
from mesh.payments.views.register.sales import format_plain_amount

SEPA_CURRENCY: Final = "EUR"
CSV_COLUMNS: Final = ("payment_id", "name", "account", "bic", "country", "address", "amount", "currency", "reference")
_NAMESPACE: Final = "urn:iso:std:iso:20022:tech:xsd:pain.001.001.09"
_NAME_CHARS_MAX: Final = 70
REFERENCE_CHARS_MAX: Final = 140


@dataclass(frozen=True, slots=True)
class Transfer:
    payment_id: bytes
    payee: Payee
    amount_minor: int
    reference: str
    """The text on the guest's bank statement."""


def encode_pain001(
    message_id: str, created_ms: int, execution_date: date, payer: Payer, transfers: Sequence[Transfer]
) -> bytes:
    """Return a SEPA credit transfer initiation with one batch of at least one transfer, in euros."""
    lines = _pain001_lines(message_id, created_ms, execution_date, payer, transfers)
    return "".join(f"{line}\n" for line in lines).encode("ascii")


def _pain001_lines(
    message_id: str, created_ms: int, execution_date: date, payer: Payer, transfers: Sequence[Transfer]
) -> Iterator[str]:
    """No character of the SEPA set needs escaping in XML."""
    created = datetime.fromtimestamp(created_ms // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    total = _euros(sum(transfer.amount_minor for transfer in transfers))
    totals = f"<NbOfTxs>{len(transfers)}</NbOfTxs><CtrlSum>{total}</CtrlSum>"
    name = f"<Nm>{to_sepa_text(payer.name, _NAME_CHARS_MAX)}</Nm>"
    bank = f"<BICFI>{payer.bic}</BICFI>" if payer.bic else "<Othr><Id>NOTPROVIDED</Id></Othr>"
    identity = f"<Id><OrgId><Othr><Id>{payer.id}</Id></Othr></OrgId></Id>" if payer.id else ""
    initiator = f"<InitgPty>{name}{identity}</InitgPty>"
    address = _postal_address(payer) if payer.needs_address(transfer.payee for transfer in transfers) else ""
    yield '<?xml version="1.0" encoding="UTF-8"?>'
    yield f'<Document xmlns="{_NAMESPACE}">'
    yield "<CstmrCdtTrfInitn>"
    yield f"<GrpHdr><MsgId>{message_id}</MsgId><CreDtTm>{created}</CreDtTm>{totals}{initiator}</GrpHdr>"
    yield "<PmtInf>"
    yield f"<PmtInfId>{message_id}</PmtInfId><PmtMtd>TRF</PmtMtd><BtchBookg>true</BtchBookg>{totals}"
    yield "<PmtTpInf><SvcLvl><Cd>SEPA</Cd></SvcLvl></PmtTpInf>"
    yield f"<ReqdExctnDt><Dt>{execution_date.isoformat()}</Dt></ReqdExctnDt>"
    yield f"<Dbtr>{name}{address}</Dbtr><DbtrAcct><Id><IBAN>{payer.iban}</IBAN></Id></DbtrAcct>"
    yield f"<DbtrAgt><FinInstnId>{bank}</FinInstnId></DbtrAgt><ChrgBr>SLEV</ChrgBr>"
    for transfer in transfers:
        bic = transfer.payee.bic if payer.needs_address([transfer.payee]) else ""  # Only then may a bank ask for it.
        agent = bic and f"<CdtrAgt><FinInstnId><BICFI>{bic}</BICFI></FinInstnId></CdtrAgt>"
        yield (
            f"<CdtTrfTxInf><PmtId><EndToEndId>{transfer.payment_id.hex()}</EndToEndId></PmtId>"
            f'<Amt><InstdAmt Ccy="{SEPA_CURRENCY}">{_euros(transfer.amount_minor)}</InstdAmt></Amt>{agent}'
            f"<Cdtr><Nm>{to_sepa_text(transfer.payee.name, _NAME_CHARS_MAX)}</Nm></Cdtr>"
            f"<CdtrAcct><Id><IBAN>{transfer.payee.account}</IBAN></Id></CdtrAcct>"
            f"<RmtInf><Ustrd>{to_sepa_text(transfer.reference, REFERENCE_CHARS_MAX)}</Ustrd></RmtInf></CdtTrfTxInf>"
        )
    yield "</PmtInf>"
    yield "</CstmrCdtTrfInitn>"
    yield "</Document>"


def _postal_address(payer: Payer) -> str:
    tags = ("StrtNm", "BldgNb", "PstCd", "TwnNm", "Ctry")
    parts = zip(tags, (payer.street, payer.building, payer.postcode, payer.town, payer.country), strict=True)
    elements = "".join(f"<{tag}>{text}</{tag}>" for tag, text in parts if text)
    return elements and f"<PstlAdr>{elements}</PstlAdr>"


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
            format_plain_amount(transfer.amount_minor, currency),
            currency.code,
            NameCell(transfer.reference),
        )
        for transfer in transfers
    )
    return encode_csv([CSV_COLUMNS, *rows], decimal_comma=decimal_comma)
