"""The view of all published staff lists (:mod:`mesh.payments.entries.staff`)."""

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress

from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.payments.entries.staff import StaffList, decode_supervisors
from mesh.payments.views.lists.published import PublishedView
from mesh.replication.trust import TrustView
from mesh.values import replace


class StaffView(PublishedView[StaffList]):
    def __init__(self, decode: Callable[[bytes], StaffList], trust: TrustView) -> None:
        super().__init__(decode, trust)
        self._supervisors: dict[tuple[bytes, int, bytes], frozenset[int]] = {}
        """By the log id, seq and digest of the STAFF entry that they belong to."""

    def fold_supervisors(self, log_id: bytes, seq: int, roles: Collection[Role], body: bytes) -> None:
        """Add a SUPERVISORS entry. It is ignored if it is malformed or not from a manager."""
        if Role.MANAGER in roles:
            with suppress(PeerError):
                digest, numbers = decode_supervisors(body)
                key = log_id, seq + 1, digest
                self._supervisors[key] = numbers.union(self._supervisors.get(key, ()))

    def rivals(self) -> list[StaffList]:
        return list(map(self._with_supervisors, super().rivals()))

    def requires_sign_in(self) -> bool:
        """An empty list switches PINs off again."""
        staff = self.current()
        return staff is not None and bool(staff.cashiers)

    def _with_supervisors(self, staff: StaffList) -> StaffList:
        """If two managers published the same list concurrently, the supervisors of both count."""
        trusted = (entry for entry in self._records[staff.digest][1] if not self._trust.is_cut_off(*entry))
        keys = {(log_id, seq, staff.digest) for log_id, seq, _ in trusted} & self._supervisors.keys()
        numbers = frozenset(number for key in keys for number in self._supervisors[key])
        return replace(staff, supervisors=numbers) if keys else staff


def cashier_names(lists: Iterable[StaffList]) -> dict[int, str]:
    """Return the newest name of every current and former cashier by number. `lists` is :meth:`StaffView.known`."""
    return {cashier.number: cashier.name for staff in reversed(list(lists)) for cashier in staff.cashiers}


def cashier_label(names: Mapping[int, str], number: int) -> str:
    """Return a cashier's name, or else the number: an archive has no staff list. Empty if nobody had signed in."""
    return names.get(number) or (f"Cashier {number}" if number else "")
