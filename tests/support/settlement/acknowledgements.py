"""Builds the ledger's acknowledgement of a log."""

from mesh.payments.formats import acknowledgement


def receipt_about(log, device):
    return acknowledgement.Acknowledgement(
        log_id=log.log_id,
        head_seq=log.head_seq,
        head_id=log.head_id,
        count=log.head_seq + 1,
        sum_minor=650,
        verified_up_to=log.head_seq + 1,
        set_aside_count=1,
        set_aside=(log.head_id,),
        store_epoch=bytes(range(16)),
        certificate=device.certificate.der,
    )
