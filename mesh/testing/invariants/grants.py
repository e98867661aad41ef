"""The grants-current invariant: the ledger allows no amount on a record that a bar with its logs would decline."""

from collections import Counter

from gateway.settlement.sqlite_store import SqliteLedger
from mesh.limits import CHECKS_PER_DEVICE_MAX
from mesh.payments.entries.wristband_record import is_parent
from mesh.payments.formats.approval import Approval
from mesh.testing.venue_sim.merged_logs import MergedLogs, split_chain
from mesh.testing.venue_sim.standings_oracle import is_declined
from mesh.testing.venue_sim.world import World


class GrantsProbe:
    """Checks each grant after the upload that led to it. Later taps may outdate its record, and it stays."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._checked: set[Approval] = set()
        self._ledger: SqliteLedger | None = None
        self._logs = MergedLogs(world.authority.root)
        self._folded: Counter[bytes] = Counter()
        world.settlement.on_uploaded = self._on_uploaded

    def _on_uploaded(self, ledger: SqliteLedger) -> None:
        for check in ledger.answered(0, CHECKS_PER_DEVICE_MAX).questions:
            grant = check.granted
            if grant is not None and check.allowed_minor and not grant.is_reissue and grant not in self._checked:
                self._checked.add(grant)
                self._check(grant, ledger)

    def _check(self, grant: Approval, ledger: SqliteLedger) -> None:
        self._follow(ledger)
        self._world.fired["grant"] += 1
        chips = self._world.standings_oracle.records_of(grant.card)
        read = tuple(tap.consumed for tap in self._logs.cards.account(grant.card).counted)
        for chip in (chip for chip in chips if chip.digest.startswith(grant.record)):
            # The chips' real ancestry needs no rule of the product, and so also exposes one that bars share.
            children = (other for other in chips if other.record and is_parent(other.record.parent, chip.digest))
            was_followed = any(record.digest.startswith(read) for record in (chip, *children))
            if was_followed or is_declined(chip.standing_in(self._logs.cards)):
                self._world.truth.outdated_grants.append(f"the ledger approved {chip}, which its own logs outdate")

    def _follow(self, ledger: SqliteLedger) -> None:
        """Give the bar exactly what the ledger has, which is less after a restore."""
        if ledger is not self._ledger:
            self._ledger, self._logs, self._folded = ledger, MergedLogs(self._world.authority.root), Counter()
        for chain in ledger.chains():
            for batch in split_chain(chain.log_id, chain.entries[self._folded[chain.log_id] :]):
                self._logs.add(batch, is_signed=True)
            self._folded[chain.log_id] = len(chain.entries)
