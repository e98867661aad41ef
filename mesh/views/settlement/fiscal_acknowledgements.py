"""How far each register's sales have come with the fiscal API, by the marks that travelled back.

* The newest mark about a register holds, in whatever order they come: the one with the highest receipt number, of those
  the one with the highest turn, of those the one with the greatest bytes. So a mark never goes back.
* A mark counts only once it was verified from the venue's root alone, whoever's log carried it, and for as long as the
  device that signed it is not revoked. One that does not hold displaces none that does.
* Marks are kept as they are, and verified when somebody asks: a start or a tap does not wait for those of a whole
  night. Where many have come about one register, the newest of them is verified, and the older ones are forgotten.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

from mesh.core.certificate import VenueRoot
from mesh.core.fiscal_mark import FiscalMark, VerifiedMark, decode_mark, verify_mark
from mesh.errors import PeerError
from mesh.limits import FISCAL_CLAIMS_MAX

_Precedence: TypeAlias = tuple[tuple[int, int], bytes]


class FiscalAcknowledgementsView:
    """Folds bodies of FISCAL_MARK entries, in any order, any number of times."""

    def __init__(self, root: VenueRoot, is_revoked: Callable[[int], bool] = lambda serial: False) -> None:
        """`is_revoked` is asked about the serial number of whoever signed a mark, each time that it is to count."""
        self._root, self._is_revoked = root, is_revoked
        self._claims: dict[int, dict[bytes, set[_Precedence]]] = {}
        """By register and the certificate that a mark shows: what is still to be verified."""
        self._verified: dict[int, dict[bytes, VerifiedMark]] = {}
        """The newest, by register and certificate."""

    def fold(self, body: bytes) -> None:
        """Take in a mark; one that does not hold says nothing."""
        try:
            mark, certificate = decode_mark(body)
        except PeerError:
            return
        known = self._verified.get(mark.register, {}).get(certificate)
        if known is not None and _precedence(known) >= (mark.place, body):
            return
        claims = self._claims.setdefault(mark.register, {})
        claims.setdefault(certificate, set()).add((mark.place, body))
        if sum(map(len, claims.values())) > FISCAL_CLAIMS_MAX:
            self._verify(mark.register)

    def newest(self, register: int) -> FiscalMark | None:
        """What is known of the register with this serial number; None where nothing is."""
        self._verify(register)
        found = [one for one in self._verified.get(register, {}).values() if not self._is_revoked(one.signer.serial)]
        return max(found, key=_precedence).mark if found else None

    def registers(self) -> frozenset[int]:
        """Serial numbers that marks are about; :meth:`newest` says whether one of them holds."""
        return frozenset(self._claims.keys() | self._verified.keys())

    def _verify(self, register: int) -> None:
        for certificate, claims in self._claims.pop(register, {}).items():
            for _, body in sorted(claims, reverse=True):
                try:
                    verified = verify_mark(body, self._root)
                except PeerError:
                    continue
                self._verified.setdefault(register, {})[certificate] = verified
                break


def _precedence(verified: VerifiedMark) -> _Precedence:
    return verified.mark.place, verified.data
