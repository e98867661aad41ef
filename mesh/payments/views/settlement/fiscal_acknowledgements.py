"""Track how many of each register's sales the fiscal API has accepted, from FISCAL_MARK entries.

* The newest acknowledgement wins, ordered by receipt number, then turn, then bytes, so progress never goes backwards.
* An acknowledgement is valid if it verifies against the venue's root and its signer is not revoked, whichever log
  carried it. An invalid one never displaces a valid one.
* Verification is lazy, so that taps and start-up do not wait for a whole night's signatures. When a register's backlog
  exceeds its limit, the newest acknowledgement is verified and the older ones are discarded.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress

from msgspec import Struct, field

from mesh.core.certificate import VenueRoot
from mesh.core.tables import Tables
from mesh.errors import PeerError
from mesh.limits import FISCAL_CLAIMS_MAX
from mesh.payments.formats.fiscal_mark import FiscalMark, VerifiedMark, decode_mark, verify_mark

type _Precedence = tuple[tuple[int, int], bytes]


class _Register(Struct):
    unverified: dict[bytes, set[_Precedence]] = field(default_factory=dict)
    """The backlog, by claimed certificate."""
    verified: dict[bytes, VerifiedMark] = field(default_factory=dict)
    """The newest, by certificate."""

    def add(self, ack: FiscalMark, certificate: bytes, body: bytes) -> None:
        known = self.verified.get(certificate)
        if known is None or _precedence(known) < (ack.place, body):
            self.unverified.setdefault(certificate, set()).add((ack.place, body))

    def verify(self, root: VenueRoot) -> None:
        for certificate, pending in self.unverified.items():
            for _, body in sorted(pending, reverse=True):
                with suppress(PeerError):
                    self.verified[certificate] = verify_mark(body, root)
                    break
        self.unverified = {}

    def bodies(self) -> list[bytes]:
        pending = [body for claims in self.unverified.values() for _, body in sorted(claims)]
        return pending + [ack.data for ack in self.verified.values()]

    @classmethod
    def restore(cls, bodies: Iterable[bytes]) -> _Register:
        register = cls()
        for body in bodies:
            register.add(*decode_mark(body), body)
        return register


class FiscalAcknowledgementsView:
    """The newest fiscal acknowledgement of each register. `is_revoked` checks a signer's serial at query time."""

    def __init__(
        self, root: VenueRoot, is_revoked: Callable[[int], bool] = lambda serial: False, tables: Tables | None = None
    ) -> None:
        self._root, self._is_revoked = root, is_revoked
        self._registers = (tables or Tables()).open(
            "fiscal acknowledgements", decode=_Register.restore, encode=_Register.bodies, cached=True
        )

    def fold(self, body: bytes) -> None:
        """Add an entry body. An invalid one is ignored."""
        try:
            ack, certificate = decode_mark(body)
        except PeerError:
            return
        register = self._registers.edit(b"%d" % ack.register, _Register)
        register.add(ack, certificate, body)
        if sum(map(len, register.unverified.values())) > FISCAL_CLAIMS_MAX:
            register.verify(self._root)

    def newest(self, register: int) -> FiscalMark | None:
        """Return the newest valid acknowledgement for the register with this serial number, or None."""
        key = b"%d" % register
        known = self._registers.get(key) or _Register()
        if known.unverified:
            known = self._registers.edit(key, _Register)
            known.verify(self._root)
        trusted = [ack for ack in known.verified.values() if not self._is_revoked(ack.signer.serial)]
        return max(trusted, key=_precedence).mark if trusted else None

    def registers(self) -> frozenset[int]:
        """Return the serial numbers of the registers that any acknowledgement names, verified or not."""
        return frozenset(int(key) for key, known in self._registers.items() if known.unverified or known.verified)


def _precedence(verified: VerifiedMark) -> _Precedence:
    return verified.mark.place, verified.data
