"""What the settlement service answered about wristbands that reached a limit, as far as it is known here.

* An answer counts only once it was verified from the venue's root alone, whoever's log carried it, and for as long as
  the device that signed it is not revoked.
* It is about one record of one card. Of several about the same record the one counts whose ledger held more entries,
  and of equals the more cautious one.
* Questions are the service's business: a reader that needs an answer asks, whoever else may have asked before.
"""

from __future__ import annotations

from mesh.core.certificate import VenueRoot
from mesh.core.online_check import CheckResponse, VerifiedCheckResponse, verify_check_response
from mesh.errors import PeerError
from mesh.views.membership.trust import TrustView


class OnlineChecksView:
    """Folds bodies of CHECK_ANSWER entries, in any order, any number of times."""

    def __init__(self, root: VenueRoot, trust: TrustView) -> None:
        self._root = root
        self._trust = trust
        self._answers: dict[tuple[bytes, bytes], tuple[VerifiedCheckResponse, ...]] = {}
        """By card and record: the newest of each signer."""

    def fold(self, body: bytes) -> None:
        """Take in an answer; one that does not hold allows nothing and forbids nothing."""
        try:
            verified = verify_check_response(body, self._root)
        except PeerError:
            return
        subject = verified.answer.card, verified.answer.record_hash
        known = {one.signer.serial: one for one in self._answers.get(subject, ())}
        serial = verified.signer.serial
        known[serial] = max(known.get(serial, verified), verified, key=_precedence)
        self._answers[subject] = tuple(known.values())

    def answer(self, card: bytes, record_hash: bytes) -> CheckResponse | None:
        """What the service says about this record; `None` where it has not answered, or by a revoked device only."""
        answers = self._answers.get((card, record_hash), ())
        trusted = [one for one in answers if one.signer.serial not in self._trust.revocations]
        return max(trusted, key=_precedence).answer if trusted else None

    @property
    def count(self) -> int:
        """About how many records there are answers; it grows whenever the service is heard of again."""
        return len(self._answers)

    def holds(self, data: bytes) -> bool:
        """Whether this very answer, or a later one of its signer, is here already; for whoever publishes them."""
        verified = verify_check_response(data, self._root)
        answers = self._answers.get((verified.answer.card, verified.answer.record_hash), ())
        return any(
            one.signer.serial == verified.signer.serial and _precedence(one) >= _precedence(verified) for one in answers
        )


def _precedence(verified: VerifiedCheckResponse) -> tuple[int, int, int, bytes]:
    answer = verified.answer
    return answer.entries, int(answer.verdict), -answer.allowed_minor, verified.data
