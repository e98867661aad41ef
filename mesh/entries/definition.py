"""What entries of one kind mean: where they count, who may write them, how a body is read and shown. Pure.

Each kind has a module beside this one, and :data:`mesh.entries.table.DEFINITIONS` has them all. Views, ledger, `log
show`
and `log verify` ask that table. An entry that breaks a rule is kept and replicated all the same; it counts for nothing,
and the reason can be shown.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Generic, TypeAlias, TypeVar

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import Genesis, KnownHead
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import PeerError

DIGEST_BYTES = 32
REPLACED_LISTS_MAX = 64


DisplayValue: TypeAlias = "str | int | bool | None | Sequence[DisplayValue] | Mapping[str, DisplayValue]"
"""Keys whose values have a unit name it last. Bytes are hexadecimal."""
Body = TypeVar("Body")


class InvalidEntry(PeerError):
    """An entry breaks a rule of its kind; the message says which."""


@dataclass(frozen=True, slots=True)
class EntryDefinition(Generic[Body]):
    """One kind."""

    kind: Kind
    lane: Lane | None
    """The lane in which it counts; None: any."""
    read: Callable[[bytes, VenueRoot], Body]
    """The body, with all that it claims to prove; raises a `PeerError` where it does not hold."""
    show: Callable[[Body], dict[str, DisplayValue]]
    writers: frozenset[Role] = frozenset(Role)
    """Roles that may write it, one of them is enough. They are those of the log's genesis, for the log's life."""
    validate: Callable[[bytes, DeviceCertificate], str | None] = lambda body, author: None
    """What else is wrong with a body that can be read."""

    def lane_error(self, lane: Lane) -> str | None:
        """Why it counts for nothing in a log of this lane; None where it is in its place."""
        if self.lane in {None, lane}:
            return None
        return f"a {self.kind.name} in the {lane.name.lower()} lane counts for nothing"

    def read_valid(self, body: bytes, genesis: Genesis, root: VenueRoot) -> Body:
        """The body of an entry in this log, or :class:`InvalidEntry`; its place in the chain is not looked at."""
        if (wrong := self.lane_error(genesis.lane)) is not None:
            raise InvalidEntry(wrong)
        if not self.writers & genesis.certificate.roles:
            names = " or ".join(sorted(role.value for role in self.writers))
            raise InvalidEntry(f"a {self.kind.name} counts only from a device enrolled as {names}, and this one is not")
        try:
            found = self.read(body, root)
        except PeerError as error:
            raise InvalidEntry(f"its body is no {self.kind.name}: {error}") from error
        if (wrong := self.validate(body, genesis.certificate)) is not None:
            raise InvalidEntry(wrong)
        return found


def show_head(head: KnownHead) -> dict[str, DisplayValue]:
    """A place in a log."""
    return {"log": head.log_id.hex(), "seq": head.seq, "id": head.id.hex()}


def show_device(certificate: DeviceCertificate) -> dict[str, DisplayValue]:
    """A device, as its certificate has it."""
    return {
        "device": certificate.name,
        "roles": sorted(role.value for role in certificate.roles),
        "serial": str(certificate.serial),
        "fingerprint": certificate.fingerprint,
    }
