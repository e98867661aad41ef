"""The body of a KEPT_TOP_UP entry."""

import pytest

from mesh.core.codec import encode
from mesh.core.kinds import Operation
from mesh.errors import PeerError
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.kept_top_up import KeptTopUp, decode_kept_top_up
from mesh.payments.entries.payment_methods import PaymentMethod

TAP = [b"t" * 16, 1, 2002, b"c" * 8]


def test_further_fields_are_ignored():
    kept = KeptTopUp(UnfinishedTap(b"t" * 16, Operation.TOP_UP, 2002, b"c" * 8), PaymentMethod.CASH, -2, 7)
    assert kept.encode() == encode([TAP, 2, -2, 7])
    assert decode_kept_top_up(encode([TAP, 2, -2, 7, "later", [1]])) == kept


@pytest.mark.parametrize(
    "fields",
    [
        pytest.param([TAP, 2, 0], id="no cashier"),
        pytest.param([TAP, 5, 0, 0], id="ticket"),
        pytest.param([TAP, True, 0, 0], id="boolean method"),
        pytest.param([[b"t" * 16, 4, 2002, b"c" * 8], 2, 0, 0], id="refund"),
        pytest.param([[b"t" * 16, 0, 0, b"c" * 8], 2, 0, 0], id="no amount"),
        pytest.param([TAP[:3], 2, 0, 0], id="no wristband"),
    ],
)
def test_malformed_body_is_refused(fields):
    with pytest.raises(PeerError):
        decode_kept_top_up(encode(fields))
