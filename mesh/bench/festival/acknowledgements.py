"""The settlement service and gateway of a generated festival, reduced to their acknowledgements."""

from gateway.forwarding.attestation_schedule import AttestationSchedule
from gateway.forwarding.batch_schedule import BatchSchedule
from mesh.bench.authors import Author, OpenLog
from mesh.bench.festival.journal import Journal
from mesh.core.kinds import Kind, Lane
from mesh.limits import ACK_BATCH_INTERVAL_S
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.formats.acknowledgement_batch import (
    AcknowledgedHead,
    AcknowledgementBatch,
    sign_acknowledgement_batch,
)
from mesh.shell.identity.signers import LogSigner


class Acknowledger:
    """Acknowledges every money log that grew. The gateway's own schedules decide what to publish, and when."""

    def __init__(self, journal: Journal, gateway: Author, service: Author, epoch: bytes) -> None:
        self._journal, self._epoch = journal, epoch
        self._gateway, self._service_certificate = gateway, service.certificate.der
        self._signer = LogSigner(service.key)
        self._schedule = BatchSchedule()
        self._attested_seqs: dict[bytes, int] = {}
        self._attestations = AttestationSchedule[OpenLog](lambda log_id: self._attested_seqs.get(log_id, -1))
        self.logs: dict[bytes, OpenLog] = {}

    def on_appended(self, log: OpenLog) -> None:
        if log.lane is Lane.MONEY:
            self.logs[log.log_id] = log
            self._schedule.add(log.log_id, self._journal.time_ms / 1000)
            self._attestations.add(log.log_id, log.seq, log, self._journal.time_ms / 1000)

    def run_round(self) -> None:
        now_s = self._journal.time_ms / 1000
        if due := self._schedule.due(now_s):
            for log_ids in due:
                self._journal.commit(self._gateway, Lane.CONTROL, (Kind.ACK_BATCH, self._sign_batch(log_ids)))
            self._schedule.published(len(due), now_s)
            if (log := self._attestations.pop_due(now_s)) is not None:
                self._attested_seqs[log.log_id] = log.seq
                self._journal.commit(self._gateway, Lane.CONTROL, (Kind.RECEIPT, self._sign_attestation(log)))

    def drain(self) -> None:
        """Advance the clock until everything is published."""
        self._journal.time_ms += round(1000 * ACK_BATCH_INTERVAL_S) + 1
        self.run_round()

    def _sign_attestation(self, log: OpenLog) -> bytes:
        ack = Acknowledgement(
            log_id=log.log_id,
            head_seq=log.seq,
            head_id=log.tip_id,
            count=log.seq + 1,
            sum_minor=log.sales_minor,
            verified_up_to=log.seq + 1,
            set_aside_count=0,
            set_aside=(),
            store_epoch=self._epoch,
            certificate=self._service_certificate,
        )
        return sign_acknowledgement(self._signer.sign, ack)

    def _sign_batch(self, log_ids: list[bytes]) -> bytes:
        logs = (self.logs[log_id] for log_id in log_ids)
        heads = tuple(AcknowledgedHead(log.log_id, log.seq, log.sales_minor) for log in logs)
        batch = AcknowledgementBatch(heads, self._epoch, self._service_certificate)
        return sign_acknowledgement_batch(self._signer.sign, batch)
