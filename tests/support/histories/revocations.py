"""Hypothesis strategies for revocations."""

from dataclasses import dataclass
from typing import Final

from hypothesis import strategies as st

from mesh.core.entry import Position
from mesh.core.kinds import Role
from mesh.core.revocation import sign_revocation
from tests.support.factory import EnrolledDevice
from tests.support.histories.wristbands import DEVICES, VENUE, Evening

CONTROL: Final = VENUE.device("office", Role.MANAGER)


@dataclass(frozen=True)
class Revocation:
    device: EnrolledDevice
    number: int
    cut: dict[bytes, tuple[int, bytes]]
    body: bytes


@st.composite
def revocations(draw: st.DrawFn, evening: Evening) -> list[Revocation]:
    """Generate revocations whose cutoffs rise, fall, conflict, lie on a fork or name no existing entry."""
    statements: list[Revocation] = []
    for device in draw(st.lists(st.sampled_from(DEVICES), max_size=3)):
        cut: dict[bytes, tuple[int, bytes]] = {}
        for log in [log for log in evening.logs if log.device is device]:
            match draw(st.sampled_from("all all some some none odd".split())):
                case "all":
                    cut[log.log_id] = (log.head_seq, log.head_id)
                case "some":
                    seq = draw(st.integers(0, log.head_seq))
                    cut[log.log_id] = (seq, log.ids[seq])
                case "odd":
                    cut[log.log_id] = (draw(st.integers(0, 3)), draw(st.sampled_from((log.head_id, bytes(32)))))
                case _:
                    pass
        statements.append(statement(device, draw(st.integers(1, 3)), cut))
    return statements


def statement(device: EnrolledDevice, number: int, cut: dict[bytes, tuple[int, bytes]]) -> Revocation:
    positions = {log_id: Position(*place) for log_id, place in cut.items()}
    serial = device.certificate.serial
    return Revocation(
        device, number, cut, sign_revocation(VENUE._key.sign, serial=serial, number=number, cut=positions)
    )
