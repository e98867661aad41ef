"""Selection of a register's latest fiscal acknowledgement, compared with a brute-force oracle."""

from copy import replace
from typing import Final

from hypothesis import given
from hypothesis import strategies as st

from mesh.core.entry import SIGNATURE_BYTES
from mesh.core.kinds import Role
from mesh.limits import FISCAL_CLAIMS_MAX
from mesh.payments.formats.fiscal_mark import FiscalMark, FiscalState, sign_mark
from mesh.payments.views.settlement.fiscal_acknowledgements import FiscalAcknowledgementsView
from tests.support.factory import Venue
from tests.support.fiscal.acknowledgements import mark_about
from tests.vectors.make import STRANGERS

VENUE: Final = Venue()
BARS: Final = [VENUE.device(name, Role.READER) for name in ("bar A", "bar B")]
SERVICES: Final = [VENUE.device(name, Role.SETTLEMENT) for name in ("books", "new books")]
STRANGER: Final = STRANGERS.device("books", Role.SETTLEMENT)
SIGNERS: Final = (*SERVICES, BARS[0], STRANGER)
"""Two trusted services, a register acknowledging its own sales, and another venue's service."""


@st.composite
def marks(draw: st.DrawFn) -> tuple[FiscalMark, int, bytes]:
    """Generate an acknowledgement with its signer and its possibly corrupted encoding."""
    bar, signer = draw(st.sampled_from(BARS)), draw(st.integers(0, len(SIGNERS) - 1))
    receipt, turn = draw(st.integers(0, 3)), draw(st.integers(0, 1))
    mark = replace(mark_about(bar), receipt=receipt, turn=turn, state=draw(st.sampled_from(FiscalState)))
    data = sign_mark(SIGNERS[signer].sign, mark, SIGNERS[signer].certificate.der)
    if draw(st.integers(0, 4)) == 0:
        return mark, -1, data[:-SIGNATURE_BYTES] + bytes(SIGNATURE_BYTES)
    return mark, signer, data


@given(st.lists(marks(), max_size=12), st.sets(st.integers(0, 1)), st.randoms(use_true_random=False))
def test_newest_valid_acknowledgement_wins_in_any_order(
    found: list[tuple[FiscalMark, int, bytes]], revoked: set[int], chance: object
) -> None:
    assert hasattr(chance, "shuffle")
    serials = {SERVICES[index].certificate.serial for index in revoked}
    holding = [(mark.place, data, mark) for mark, signer, data in found if signer in {0, 1} - revoked]
    for asks_between in (False, True):
        view = FiscalAcknowledgementsView(VENUE.root, serials.__contains__)
        for _, _, data in found:
            view.fold(data)
            if asks_between:
                view.newest(BARS[0].certificate.serial)
        for bar in BARS:
            serial = bar.certificate.serial
            expected = max((one for one in holding if one[2].register == serial), default=None, key=lambda one: one[:2])
            assert view.newest(serial) == (None if expected is None else expected[2])
        chance.shuffle(found)


def test_forged_acknowledgements_cannot_displace_a_genuine_one() -> None:
    mark, der = mark_about(BARS[0]), SERVICES[0].certificate.der
    view = FiscalAcknowledgementsView(VENUE.root)
    view.fold(sign_mark(SERVICES[0].sign, mark, der))
    for receipt in range(3 * FISCAL_CLAIMS_MAX):
        view.fold(sign_mark(BARS[1].sign, replace(mark, receipt=1000 + receipt), der))
    assert view.newest(mark.register) == mark
