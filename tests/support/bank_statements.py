"""Bank statements in ISO 20022's camt formats.

`python -m tests.support.bank_statements DIRECTORY` validates a sample of each format against the published schemas,
given a directory with files such as `camt.053.001.08.xsd`.
"""

import io
import sys
import zipfile
from dataclasses import dataclass
from pathlib import Path

from tests.support.guest_page import IBAN

FORMATS = ("052.02", "052.06", "052.08", "053.02", "053.04", "053.08", "054.02", "054.04", "054.08")
_TAGS = {"052": ("AcctRpt", "Rpt"), "053": ("Stmt", "Stmt"), "054": ("DbtCdtNtfctn", "Ntfctn")}
_CREATED = "<CreDtTm>2031-08-01T20:00:00</CreDtTm>"


@dataclass
class Detail:
    payment: str
    amount: str | None
    reason: str = ""
    direction: str = ""
    """Version 2 has no direction in the details."""

    def xml(self, version, entry):
        amount = self.amount and f'<Amt Ccy="{entry.currency}">{self.amount}</Amt>'
        if version == "02":
            amount = amount and f"<AmtDtls><TxAmt>{amount}</TxAmt></AmtDtls>"
        elif amount:
            amount += f"<CdtDbtInd>{self.direction or entry.direction}</CdtDbtInd>"
        reason = self.reason and f"<RtrInf><Rsn><Cd>{self.reason}</Cd></Rsn></RtrInf>"
        return f"<TxDtls><Refs><EndToEndId>{self.payment}</EndToEndId></Refs>{amount or ''}{reason}</TxDtls>"


@dataclass
class Entry:
    amount: str
    details: list[Detail]
    direction: str = "CRDT"
    status: str = "BOOK"
    currency: str = "EUR"
    is_reversal: bool = False
    batch_size: int = 0
    run: str = ""

    def xml(self, version):
        status = f"<Cd>{self.status}</Cd>" if version == "08" else self.status
        run = self.run and f"<PmtInfId>{self.run}</PmtInfId>"
        batch = f"<Btch>{run}<NbOfTxs>{self.batch_size}</NbOfTxs></Btch>" if self.batch_size else ""
        return (
            f'<Ntry><Amt Ccy="{self.currency}">{self.amount}</Amt><CdtDbtInd>{self.direction}</CdtDbtInd>'
            f"{'<RvslInd>true</RvslInd>' * self.is_reversal}<Sts>{status}</Sts>"
            "<BookgDt><Dt>2031-08-01</Dt></BookgDt><BkTxCd/>"
            f"<NtryDtls>{batch}{''.join(detail.xml(version, self) for detail in self.details)}</NtryDtls></Ntry>\n"
        )


def single(payment, amount, reason="", **options):
    return Entry(amount, [Detail(payment, amount, reason)], **options)


def statement(*entries, camt="053.08"):
    message, version = camt.split(".")
    outer, inner = _TAGS[message]
    balance = (
        '<Bal><Tp><CdOrPrtry><Cd>CLBD</Cd></CdOrPrtry></Tp><Amt Ccy="EUR">900.00</Amt><CdtDbtInd>CRDT</CdtDbtInd>'
        "<Dt><Dt>2031-08-01</Dt></Dt></Bal>"
    )
    return (
        '<?xml version="1.0" encoding="UTF-8"?>\n'
        f'<Document xmlns="urn:iso:std:iso:20022:tech:xsd:camt.{message}.001.{version}"><BkToCstmr{outer}>'
        f"<GrpHdr><MsgId>1</MsgId>{_CREATED}</GrpHdr><{inner}><Id>1</Id>{_CREATED}"
        f"<Acct><Id><IBAN>{IBAN}</IBAN></Id></Acct>{balance * (message != '054')}\n"
        f"{''.join(entry.xml(version) for entry in entries)}</{inner}></BkToCstmr{outer}></Document>\n"
    ).encode()


def whole_statement(camt):
    """Return a statement with every kind of entry. The payment ids are 32 times one letter or digit."""
    a, b, c, d, e, f, g = (char * 32 for char in "abcdef1")
    return statement(
        Entry("30.00", [Detail(a, "10.00"), Detail(e, "20.00")], "DBIT", batch_size=2),
        single(a.upper(), "10.00", "AC04", is_reversal=True),
        Entry("5.00", [Detail(b, "2.00", "AC01"), Detail(c, "3", "XY99")], batch_size=2),
        Entry("17.00", [Detail(d, "20.00", "MS03")]),
        single(e, "20.00", "AC04", status="PDNG"),
        single(e, "3.00", "AC04", direction="DBIT"),
        Entry("9.00", [Detail(f, "4.00")], batch_size=2),
        single(g, "7.00", currency="CHF"),
        single(g, "7.00", currency="CHF", direction="DBIT", is_reversal=True),
        Entry("350.00", [], batch_size=40),
        camt=camt,
    )


def zipped(files, compression=zipfile.ZIP_DEFLATED):
    with zipfile.ZipFile(packed := io.BytesIO(), "w", compression) as archive:
        for name, data in files.items():
            archive.writestr(name, data)
    return packed.getvalue()


if __name__ == "__main__":
    import xmlschema

    for name in FORMATS:
        schema = xmlschema.XMLSchema(Path(sys.argv[1], f"camt.{name.replace('.', '.001.')}.xsd"))
        schema.validate(whole_statement(name).decode())
        print(f"camt.{name} is valid")  # noqa: T201
