"""What readers said last before they stopped: where their money ends, and taps whose end nobody saw. Pure.

::

    END body   = [money, [*unfinished]]
    money      = [log_id(16), seq, id(32)] or null
    unfinished = [tap_id(16), operation, amount_minor, card(8)]

An unfinished tap may have taken its amount off the wristband, or not: that shows when the wristband is held to the
same reader again. Until then nobody knows whose money it is, so it is listed, and debits nobody: a guest who
was served and never comes back is the venue's loss. A reader that has started again speaks for itself.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Genesis, KnownHead, parse_known_head
from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import SELLING, Operation
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, UNFINISHED_PER_END_MAX
from mesh.views.card_record import CARD_BYTES
from mesh.views.tap_entry import TAP_ID_BYTES


class BadEnd(PeerError):
    """The body of an END entry does not have its shape; the entry counts for nothing."""


@dataclass(frozen=True, slots=True)
class Unfinished:
    """A tap whose wristband never came back."""

    tap_id: bytes
    operation: Operation
    amount_minor: int
    card: bytes


@dataclass(frozen=True, slots=True)
class EndBody:
    """The last word of one process start. What has no room in one entry is in another one of the same log."""

    money: KnownHead | None
    """Where the start's money log ends; `None` where nothing was sold."""
    unfinished: tuple[Unfinished, ...]

    def encode(self) -> bytes:
        money = None if self.money is None else self.money.as_value()
        taps: list[Value] = [[tap.tap_id, int(tap.operation), tap.amount_minor, tap.card] for tap in self.unfinished]
        return encode([money, taps])


def end_bodies(money: KnownHead | None, unfinished: Sequence[Unfinished]) -> list[EndBody]:
    """As many bodies as it takes; one at least."""
    starts = range(0, max(1, len(unfinished)), UNFINISHED_PER_END_MAX)
    return [EndBody(money, tuple(unfinished[at : at + UNFINISHED_PER_END_MAX])) for at in starts]


def decode_end(body: bytes) -> EndBody:
    """Parse an END body strictly, or raise :class:`BadEnd` or what reads its parts (all `PeerError`)."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [money, list(taps)] if len(taps) <= UNFINISHED_PER_END_MAX:
            return EndBody(None if money is None else parse_known_head(money), tuple(map(_unfinished, taps)))
        case _:
            raise BadEnd(f"an end's body is [money, taps], with {UNFINISHED_PER_END_MAX} taps at most")


def _unfinished(value: Value) -> Unfinished:
    match value:
        case [bytes(tap_id), int(operation), int(amount), bytes(card)] if (
            len(tap_id) == TAP_ID_BYTES
            and len(card) == CARD_BYTES
            and type(operation) is type(amount) is int  # a truth value would pass for one
            and 0 <= operation <= max(Operation)
            and 0 <= amount <= AMOUNT_MINOR_MAX
        ):
            return Unfinished(tap_id, Operation(operation), amount, card)
        case _:
            raise BadEnd("an unfinished tap is [tap_id(16), operation, amount, card(8)]")


@dataclass(frozen=True, slots=True)
class Ended:
    """A reader that stopped in good order and has not started since."""

    device: DeviceCertificate
    money: KnownHead | None
    unfinished: tuple[Unfinished, ...]


class EndsView:
    """Folds the genesis of every log, and END entries, in any order and any number of times."""

    def __init__(self) -> None:
        self._starts: dict[int, dict[bytes, Genesis]] = {}
        """By serial: what each genesis says was there before it."""
        self._ends: dict[bytes, dict[int, tuple[bytes, DeviceCertificate, EndBody]]] = {}
        """By log and seq."""

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        """A selling device opened a log."""
        if genesis.certificate.roles & SELLING:
            self._starts.setdefault(genesis.certificate.serial, {})[log_id] = genesis

    def fold(self, log_id: bytes, seq: int, identifier: bytes, author: DeviceCertificate, body: bytes) -> None:
        """Take in one END entry of a control log; one that breaks its rules counts for nothing."""
        if not author.roles & SELLING:
            return
        try:
            end = decode_end(body)
        except PeerError:
            return
        # Where a log forked it has two entries at one seq, and neither counts: which one is kept does not matter.
        self._ends.setdefault(log_id, {})[seq] = identifier, author, end

    def ended(self, counts: Callable[[bytes, int, bytes], bool]) -> list[Ended]:
        """Each reader that has stopped, by name; `counts` is asked with log, seq and id."""
        found, named = [], self._named_heads()
        for log_id, by_seq in self._ends.items():
            said = [by_seq[seq] for seq in sorted(by_seq) if counts(log_id, seq, by_seq[seq][0])]
            if said and named.get((said[0][1].serial, log_id), -1) < max(by_seq):
                unfinished = tuple(tap for _, _, end in said for tap in end.unfinished)
                found.append(Ended(said[-1][1], said[-1][2].money, unfinished))
        return sorted(found, key=lambda one: (one.device.name, one.device.serial))

    def _named_heads(self) -> dict[tuple[int, bytes], int]:
        """By serial and log with an END: the highest seq that a genesis of that device names."""
        named: dict[tuple[int, bytes], int] = {}
        for serial, geneses in self._starts.items():
            for head in (head for genesis in geneses.values() for head in genesis.known_heads):
                if head.log_id in self._ends:
                    named[serial, head.log_id] = max(head.seq, named.get((serial, head.log_id), 0))
        return named
