"""The definition of an entry kind: its lane, the roles that may write it, and how its body is decoded and displayed.

:data:`.entries.table.DEFINITIONS` lists all definitions for the ledger, `log show` and `log verify`. An invalid
entry is still stored and replicated, but has no effect.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import Genesis, KnownHead
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import PeerError

type DisplayValue = str | int | bool | None | Sequence[DisplayValue] | Mapping[str, DisplayValue]
"""A JSON-compatible value. Bytes are shown in hexadecimal, and keys end in their unit, as in `time_ms`.

Serial numbers are strings, because many JSON parsers would round an integer of that size.
"""

MANAGERS: Final = frozenset({Role.MANAGER})
TILLS: Final = frozenset({Role.TILL})


class InvalidEntry(PeerError):
    """An entry violates a rule of its kind.

    The ledger stores the message as a quarantine reason, which audits compare. Error messages must therefore not change
    in this module, or for ABORT, BORNE, CATALOGUE, CHECK_REQUEST, FORK_PROOF, REVOCATION, SALE, STOCK and VENUE_CHANGE.
    """


class WithRoot[Body](Struct, frozen=True):
    """A decoder that also verifies the signatures in a body, and so needs the venue's root certificate."""

    verify: Callable[[bytes, VenueRoot], Body]


class EntryDefinition[Body](Struct, frozen=True):
    kind: Kind
    lane: Lane | None
    """The lane (priority class) in which the kind is valid; None for any."""
    decode: Callable[[bytes], Body] | WithRoot[Body]
    show: Callable[[Body], dict[str, DisplayValue]]
    """Its keys and their order are the released JSON of `log show`."""
    writers: frozenset[Role] = frozenset(Role)
    """The certificate in the log's genesis must have at least one of these roles."""
    validate: Callable[[bytes, DeviceCertificate], str | None] = lambda body, author: None
    """Applies further rules to a decodable body, and returns an error message or None."""

    def lane_error(self, lane: Lane) -> str | None:
        """Return an error message if this kind is not valid in `lane`."""
        if self.lane in {None, lane}:
            return None
        return f"a {self.kind.name} in the {lane.name.lower()} lane counts for nothing"

    def read(self, body: bytes, root: VenueRoot) -> Body:
        """Decode a body and verify any signatures in it, or raise `PeerError`."""
        return self.decode.verify(body, root) if isinstance(self.decode, WithRoot) else self.decode(body)

    def read_valid(self, body: bytes, genesis: Genesis, root: VenueRoot) -> Body:
        """Return the decoded body of an entry in this log, or raise :class:`InvalidEntry`. Trust is not checked."""
        if (problem := self.lane_error(genesis.lane)) is not None:
            raise InvalidEntry(problem)
        if not self.writers & genesis.certificate.roles:
            names = " or ".join(sorted(role.value for role in self.writers))
            raise InvalidEntry(f"a {self.kind.name} counts only from a device enrolled as {names}, and this one is not")
        try:
            decoded = self.read(body, root)
        except PeerError as error:
            raise InvalidEntry(f"its body is no {self.kind.name}: {error}") from error
        if (problem := self.validate(body, genesis.certificate)) is not None:
            raise InvalidEntry(problem)
        return decoded


def show_device(certificate: DeviceCertificate) -> dict[str, DisplayValue]:
    return {
        "device": certificate.name,
        "roles": sorted(role.value for role in certificate.roles),
        "serial": str(certificate.serial),
        "fingerprint": certificate.fingerprint,
    }


def show_head(head: KnownHead) -> dict[str, DisplayValue]:
    return {"log": head.log_id.hex(), "seq": head.seq, "id": head.id.hex()}
