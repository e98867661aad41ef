"""The generated festival's clock, and the single point through which all its entries are signed."""

from collections import Counter
from collections.abc import Callable
from random import Random

from mesh.bench.authors import Author, Commit, Draft, OpenLog
from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import ACKNOWLEDGEMENT_KINDS


class Journal:
    """Signs drafts at the current time, counts the entries, and passes each commit to `on_commit`."""

    def __init__(self, rng: Random, on_commit: Callable[[Author, OpenLog, Commit], None]) -> None:
        self.rng = rng
        self.time_ms = 0
        self.entries: Counter[Kind] = Counter()
        self.entry_bytes: Counter[Kind] = Counter()
        self.on_commit = on_commit

    def commit(self, author: Author, lane: Lane, *drafts: Draft) -> OpenLog:
        """Append the drafts to the author's log in `lane`, which is opened if necessary, and return that log."""
        is_acknowledgement = bool(drafts) and drafts[0][0] in ACKNOWLEDGEMENT_KINDS
        if (lane, is_acknowledgement) not in author.logs:
            drafts = (author.open_log(lane, self.rng, for_acknowledgements=is_acknowledgement), *drafts)
        log = author.logs[lane, is_acknowledgement]
        commit = author.sign(log, drafts, self.time_ms)
        for (kind, _), entry in zip(drafts, commit.entries, strict=True):
            self.entries[kind] += 1
            self.entry_bytes[kind] += len(entry)
        self.on_commit(author, log, commit)
        return log
