"""Reconstruction of submission state from the records that the fiscal API has stored.

Each request carries in its metadata what the chain needs to continue. A takeover, a reset and a request with an unknown
outcome all rely on these functions, so that none of them declares a sale twice.
"""

from collections.abc import Mapping, Sequence

from gateway.fiscal.chain import step
from gateway.fiscal.formats import document_number
from gateway.fiscal.lookup import History, RemoteRecord
from gateway.fiscal.outbox import ProcessedSale
from gateway.fiscal.phases import Buffer, Live, New, RecordAccepted, Replaying
from gateway.fiscal.protocol import RecordRequest
from gateway.fiscal.records import Declared, RecordStep
from gateway.fiscal.sales_source import LedgerSale
from gateway.fiscal.state import Chain, InFlightRequest, Rejection, SendMode
from mesh.errors import LocalError
from mesh.payments.entries.sale import SaleBody
from mesh.values import replace


class LedgerIncomplete(LocalError):
    """The API has sales that the local ledger lacks. They would be declared again when they arrive."""


def restore_chain(system: str, history: History, config: Declared) -> Chain:
    """Return the state of the agent that had sent the system's records."""
    chain = Chain(system)
    for record in history.records:
        if record.system != system or record.source is None:
            continue
        phase = chain.phase if record.remaining else New()
        if isinstance(phase, Live):
            phase = Replaying(Buffer(phase.last, phase.last.signature))
        mode = SendMode.REPLAYED if record.remaining else SendMode.ONLINE
        request = RecordRequest({"X-Replay-Remaining": record.remaining}, b"")
        sending = InFlightRequest(request, mode, record.source, record.at_ms, record.at_ms, record.hash)
        rejection = Rejection(record.source, record.rejection) if record.rejection else chain.rejection
        chain = replace(chain, phase=phase, sending=sending, length=record.position - 1, rejection=rejection)
        chain = step(chain, RecordAccepted(record.record_id, record.signature), config)
    return chain


def find_processed(
    pending: Sequence[LedgerSale],
    sent: Mapping[bytes, ProcessedSale],
    chain: Chain,
    history: History,
    register: str,
    now_ms: int,
) -> list[ProcessedSale]:
    """Return the `pending` sales that must not be sent, given the restored `chain`, or raise `LedgerIncomplete`."""
    by_key = {key: sale for sale in pending for key in sale_keys(sale, register)}
    _require_known([record for record in history.records if record.key and record.key not in by_key], sent, register)
    processed = {
        sale.body.nonce: sale.processed(chain.system, "", now_ms) for sale in _left_by_resets(pending, history)
    }
    for record in history.records:
        if (sale := by_key.get(record.key)) is None:
            continue
        if record.completes_sale:
            record_id = "" if record.rejection else record.record_id
            processed[sale.body.nonce] = sale.processed(record.system, record_id, now_ms, record.rejection)
        elif record.system == chain.system and record.source == chain.in_progress:
            processed.pop(sale.body.nonce, None)  # A rejected sale whose resubmission has begun.
    return [processed[sale.body.nonce] for sale in pending if sale.body.nonce in processed]


def find_resubmitted(sent: Mapping[bytes, ProcessedSale], history: History) -> list[ProcessedSale]:
    """Return the sales that `sent` lists as rejected, but that another agent has declared since."""
    return [
        replace(sale, system=record.system, record=record.record_id, rejection="")
        for record in history.records
        if record.completes_sale and not record.rejection and (sale := sent.get(record.nonce)) and sale.rejection
    ]


def sale_keys(sale: LedgerSale, register: str) -> set[str]:
    """Return each value of `RemoteRecord.key` that identifies `sale`."""
    keys = {sale.body.nonce.hex(), f"{sale.entry.log_id.hex()}/{sale.entry.seq}"}
    if isinstance(sale.body, SaleBody):
        keys.add(document_number(register, sale.entry.log_id, sale.body.number))
    return keys


def _left_by_resets(pending: Sequence[LedgerSale], history: History) -> list[LedgerSale]:
    """Return the sales up to each reset. A new system's first event names the last sale that the reset left."""
    receipts = {ack.register: ack.receipt for ack in history.acknowledgements}
    starts = {
        (record.source.log_id, record.source.seq)
        for record in history.records
        if record.position == 1 and record.source is not None and record.source.step is RecordStep.EVENT
    }
    ends = {sale.serial: index for index, sale in enumerate(pending) if (sale.entry.log_id, sale.entry.seq) in starts}
    return [
        sale
        for index, sale in enumerate(pending)
        if index <= ends.get(sale.serial, -1)
        or (isinstance(sale.body, SaleBody) and sale.body.number <= receipts.get(sale.serial, 0))
    ]


def _require_known(records: Sequence[RemoteRecord], sent: Mapping[bytes, ProcessedSale], register: str) -> None:
    unknown = [record for record in records if record.nonce not in sent]
    if unknown:
        known = {key for sale in sent.values() for key in (sale.record, f"{sale.log_id.hex()}/{sale.seq}")}
        if any(known.isdisjoint({record.key, record.record_id}) for record in unknown):
            raise LedgerIncomplete(
                f"the fiscal API has sales of {register} that are missing from this ledger. Let a gateway forward "
                "everything first, or some would be sent twice. If a log is lost permanently, 'tapmesh fiscal reset' "
                "stops waiting for it. Nothing was sent"
            )
