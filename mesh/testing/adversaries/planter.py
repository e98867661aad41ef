"""The long logs of a swindler (`planted_logs`), with invalid signatures below valid ones.

They are long enough for the ledger to attest them and for phones to cut them into chunks. Honest devices must agree on
the trusted part of each, and never skip an invalid signature.
"""

from collections.abc import Callable, Collection, Sequence
from itertools import batched
from typing import Final

from gateway.forwarding.attestation_schedule import ENTRIES_MIN
from mesh.core.chain import NONCE_BYTES, encode_genesis
from mesh.core.entry import LOG_ID_BYTES, SIGNATURE_BYTES, Position, entry_id
from mesh.core.kinds import Kind, Lane
from mesh.testing.adversaries.base import AdversaryProcess

LOG_ENTRIES: Final = ENTRIES_MIN + 16
PUSH_ENTRIES: Final = 68
"""No invalid signature is planted where such a push ends, because its receiver would refuse it."""
CHUNK_ENDS: Final = (7, 31, 127, 255)
"""Seqs at which a phone's chunks end."""
RIVAL_DELAY_S: Final = (0.0, 15.0)

type Draft = tuple[Kind, bytes]


class Planter:
    """Writes logs for `author`. `make_tap` returns a sale of a record that others also spend."""

    def __init__(
        self, author: AdversaryProcess, make_filler: Callable[[], Draft], make_tap: Callable[[], Draft]
    ) -> None:
        self._author, self._rng = author, author.attack_rng
        self._make_filler, self._make_tap = make_filler, make_tap
        self._plots = (self._valid_log, self._bad_chunk_ends, self._bad_double_spend, self._bad_fork)

    def plant(self, number: int) -> None:
        """Write one log. Consecutive numbers try each kind in turn."""
        self._plots[number % len(self._plots)]()

    def _valid_log(self) -> None:
        self._push(self._extend(self._genesis()), self._author.live_links())

    def _bad_chunk_ends(self) -> None:
        """Spoil the entries at which some chunks end, and all of the chunk that precedes the first."""
        ends = sorted(self._rng.sample(CHUNK_ENDS, self._rng.randint(1, len(CHUNK_ENDS))))
        bad_seqs = {*ends, *range(max(1, ends[0] - 7), ends[0])}
        self._push(self._extend(self._genesis(), bad_seqs), self._author.live_links())

    def _bad_double_spend(self) -> None:
        seq = self._random_seq()
        self._push(self._extend(self._genesis(), {seq}, tap_seq=seq), self._author.live_links())

    def _bad_fork(self) -> None:
        """Fork where only one branch has a valid signature. The ledger may attest that one before it sees the other."""
        valid, seq = self._extend(self._genesis()), self._random_seq()
        branches = [valid, self._extend(valid[:seq], {seq}, tap_seq=seq)]
        self._rng.shuffle(branches)
        self._push(branches[0], self._author.live_links()[::2])

        def push_rival() -> None:
            if self._author.alive:
                self._push(branches[1], self._author.live_links()[::-2])

        self._author.world.clock.after(self._rng.uniform(*RIVAL_DELAY_S), push_rival)

    def _random_seq(self) -> int:
        return self._rng.choice([seq for seq in range(1, LOG_ENTRIES) if (seq + 1) % PUSH_ENTRIES])

    def _genesis(self) -> list[bytes]:
        body = encode_genesis(self._author.certificate.der, self._rng.randbytes(NONCE_BYTES), Lane.MONEY, [])
        return self._author.sign_chain(None, b"", [(Kind.GENESIS, body)])

    def _extend(self, start: Sequence[bytes], bad_seqs: Collection[int] = (), tap_seq: int = -1) -> list[bytes]:
        """Return a chain of `LOG_ENTRIES` that begins with `start`."""
        entries, log_id = list(start), entry_id(start[0])[:LOG_ID_BYTES]
        for seq in range(len(start), LOG_ENTRIES):
            draft = self._make_tap() if seq == tap_seq else self._make_filler()
            (entry,) = self._author.sign_chain(Position(seq - 1, entry_id(entries[-1])), log_id, [draft])
            if seq in bad_seqs:
                entry = entry[:-SIGNATURE_BYTES] + self._rng.randbytes(SIGNATURE_BYTES)
            entries.append(entry)
        return entries

    def _push(self, entries: Sequence[bytes], links: Sequence[int]) -> None:
        log_id = entry_id(entries[0])[:LOG_ID_BYTES]
        for link in links:
            for part in batched(entries, PUSH_ENTRIES):
                self._author.push(link, log_id, list(part))
