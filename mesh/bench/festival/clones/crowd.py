"""The rest of the festival: generated registers that sell to random guests, and reach the ledger directly."""

from collections import defaultdict
from copy import deepcopy
from itertools import count
from random import Random
from typing import Final, NamedTuple

import trio

from gateway.settlement_api import BatchStatus, OfferedBatch
from gateway.upstreams.settlement import SettlementClient
from mesh.bench.authors import Author, Commit, OpenLog
from mesh.bench.festival.heartbeats import Heartbeats
from mesh.bench.festival.journal import Journal
from mesh.bench.festival.programs import InvalidMeasurement
from mesh.bench.festival.trading import Trading, Wristband
from mesh.bench.festival.venue import Venue
from mesh.core.chain import encode_batch
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.rules import RULES_LATEST, encode_rules
from mesh.shell.system.clock import unix_ms

_UPLOAD_INTERVAL_S: Final = 1.0


class Signed(NamedTuple):
    author: Author
    log: OpenLog
    commit: Commit


class Sale(NamedTuple):
    """`copy` was taken just before the sale. `settled_s` is the start of its upload, on trio's clock."""

    copy: Wristband
    settled_s: float


class Crowd:
    """Signs entries at the time of `journal`. They wait until :meth:`take_signed`."""

    def __init__(self, venue: Venue, rng: Random, now_ms: int) -> None:
        self._venue, self._rng = venue, rng
        self._signed: list[Signed] = []
        self._guests: list[Wristband] = []
        self.journal = Journal(rng, self._on_commit)
        self.journal.time_ms = now_ms
        self._trading = Trading(venue, self.journal)
        registers = (*venue.bars, *venue.tills)
        for register in registers:
            self.journal.commit(register, Lane.CONTROL, (Kind.RULES, encode_rules(RULES_LATEST)))
            self._trading.drawers.open(register)
        self._heartbeats = Heartbeats(self.journal, registers)

    def fork(self) -> Crowd:
        """Return an independent crowd that continues the same logs, for another copy of the ledger."""
        venue = self._venue
        authors = (*venue.bars, *venue.tills, *venue.devices.values())
        immutable = [venue.root, venue.config, *self._guests]
        immutable += [part for author in authors for part in (author.key, author.certificate)]
        return deepcopy(self, {id(value): value for value in immutable})

    def advance_to(self, time_ms: int) -> None:
        self.journal.time_ms = time_ms
        self._heartbeats.write_due()

    def admit_guest(self) -> None:
        self._guests.append(self._trading.fund(self._trading.blank_wristband()))

    def sell(self) -> Wristband:
        """Sell to a random guest, and return a copy of the wristband that this sale has made outdated."""
        guest = self._rng.randrange(len(self._guests))
        copy = self._trading.fund(self._guests[guest])
        self._guests[guest] = self._trading.sell(self._rng.choice(self._venue.bars), copy)
        return copy

    def take_guest(self, balance_minor_min: int) -> Wristband:
        """Remove a guest who has bought something, so that their wristband stays current."""
        guest = next(one for one in self._guests if one.seq > 1 and one.balance_minor >= balance_minor_min)
        self._guests.remove(guest)
        return guest

    def take_signed(self) -> list[Signed]:
        signed, self._signed = self._signed, []
        return signed

    def _on_commit(self, author: Author, log: OpenLog, commit: Commit) -> None:
        self._signed.append(Signed(author, log, commit))


class LiveSales:
    """Sells in real time at `per_s`, which may change, and uploads as a site's carrier does."""

    def __init__(self, crowd: Crowd, ledger: SettlementClient) -> None:
        self._crowd, self._ledger = crowd, ledger
        self.per_s = 0
        self.settled: list[Sale] = []

    async def run(self) -> None:
        began_s = trio.current_time()
        try:
            for tick in count():
                await trio.sleep_until(began_s + tick * _UPLOAD_INTERVAL_S)
                self._crowd.advance_to(unix_ms())
                copies = [self._crowd.sell() for _ in range(round(self.per_s * _UPLOAD_INTERVAL_S))]
                sent_s = trio.current_time()
                await self._upload()
                self.settled += [Sale(copy, sent_s) for copy in copies]
        finally:
            await self._ledger.close()

    async def _upload(self) -> None:
        logs = defaultdict[bytes, list[bytes]](list)
        for _, _, commit in self._crowd.take_signed():
            logs[commit.log_id] += commit.entries
        if not logs:
            await self._ledger.close()  # The ledger would drop an idle connection, and so fail the next upload.
            return
        batches = [OfferedBatch(log_id, len(entries), encode_batch(entries)) for log_id, entries in logs.items()]
        for result in (await self._ledger.post_runs(batches)).outcomes:
            if result.code is not BatchStatus.ACCEPTED or result.set_aside:
                raise InvalidMeasurement(f"the ledger refused generated sales: {result}")
