"""Ledger epochs, their successions, and the acknowledgements signed in them."""

from mesh.core.kinds import Role
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.formats.acknowledgement_batch import (
    AcknowledgedHead,
    AcknowledgementBatch,
    sign_acknowledgement_batch,
)
from mesh.payments.formats.succession import sign_succession
from tests.support.factory import Venue

VENUE = Venue()
SERVICES = [VENUE.device(name, Role.SETTLEMENT) for name in ("first", "second")]
GATEWAY = VENUE.device("gateway", Role.GATEWAY)
OWN, OTHER = b"o" * 16, b"x" * 16


def epoch(number):
    return number.to_bytes(16)


def receipt(signer, number, log_id, seq):
    fields = (log_id, seq, bytes(32), seq + 1, 0, seq + 1, 0, (), epoch(number), signer.certificate.der)
    return sign_acknowledgement(signer.sign, Acknowledgement(*fields))


def batch(signer, number, seqs):
    heads = tuple(AcknowledgedHead(log_id, seq, 0) for log_id, seq in sorted(seqs.items()))
    return sign_acknowledgement_batch(signer.sign, AcknowledgementBatch(heads, epoch(number), signer.certificate.der))


def succession(signer, number, superseded):
    return sign_succession(signer.sign, epoch(number), [epoch(one) for one in superseded], signer.certificate.der)
