"""Track how many of each register's sales the fiscal API has accepted, from FISCAL_MARK entries.

* The newest acknowledgement wins, ordered by receipt number, then turn, then bytes, so progress never goes backwards.
* An acknowledgement is valid if it verifies against the venue's root and its signer is not revoked, whichever log
  carried it. An invalid one never displaces a valid one.
* Verification is lazy, so that taps and start-up do not wait for a whole night's signatures. When a register's backlog
  exceeds its limit, the newest acknowledgement is verified and the older ones are discarded.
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
    """The newest fiscal acknowledgement of each register. `is_revoked` checks a signer's serial at query time."""

    def __init__(self, root: VenueRoot, is_revoked: Callable[[int], bool] = lambda serial: False) -> None:
        self._root, self._is_revoked = root, is_revoked
        self._unverified: dict[int, dict[bytes, set[_Precedence]]] = {}
        """The backlog, by register and claimed certificate."""
        self._verified: dict[int, dict[bytes, VerifiedMark]] = {}
        """The newest, by register and certificate."""

    def fold(self, body: bytes) -> None:
        """Add an entry body. An invalid one is ignored."""
        try:
            ack, certificate = decode_mark(body)
        except PeerError:
            return
        known = self._verified.get(ack.register, {}).get(certificate)
        if known is not None and _precedence(known) >= (ack.place, body):
            return
        pending = self._unverified.setdefault(ack.register, {})
        pending.setdefault(certificate, set()).add((ack.place, body))
        if sum(map(len, pending.values())) > FISCAL_CLAIMS_MAX:
            self._verify(ack.register)

    def newest(self, register: int) -> FiscalMark | None:
        """Return the newest valid acknowledgement for the register with this serial number, or None."""
        self._verify(register)
        trusted = [ack for ack in self._verified.get(register, {}).values() if not self._is_revoked(ack.signer.serial)]
        return max(trusted, key=_precedence).mark if trusted else None

    def registers(self) -> frozenset[int]:
        """Return the serial numbers of the registers that any acknowledgement names, verified or not."""
        return frozenset(self._unverified.keys() | self._verified.keys())

    def _verify(self, register: int) -> None:
        for certificate, pending in self._unverified.pop(register, {}).items():
            for _, body in sorted(pending, reverse=True):
                try:
                    verified = verify_mark(body, self._root)
                except PeerError:
                    continue
                self._verified.setdefault(register, {})[certificate] = verified
                break


def _precedence(verified: VerifiedMark) -> _Precedence:
    return verified.mark.place, verified.data
