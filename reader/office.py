"""The office's work with an NFC reader: personalise wristbands in bulk, and reset them after the event."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from mesh.office.chip_keys import office_keys
from mesh.office.key_rollout import KeysRefused
from mesh.office.state import NoDocument
from mesh.office.wristband_reset import ResetPolicy
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.chip_keys import ChipKeys
from mesh.payments.formats.wristband_id import card_id
from mesh.payments.service.night import open_holdings
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.system.clock import unix_ms
from reader.card import BlankWristband, ValidWristband, read_card
from reader.chips.ntag21x import Ntag21xChip
from reader.chips.profile import Antenna, ChipLost, ChipProfile, ChipRefused
from reader.chips.refusals import RefusalCounter
from reader.tap.venue_views import venue_terms
from reader.wristbands.provisioning import personalise_wristband, read_wristband, refuse_foreign_keys, reset_wristband


class Verdict(StrEnum):
    DONE = "done"
    UNCHANGED = "unchanged"
    REFUSED = "refused"
    INTERRUPTED = "interrupted"


@dataclass(frozen=True, slots=True)
class Outcome:
    verdict: Verdict
    text: str


type Job = Callable[[ChipProfile], Outcome]


class WristbandDesk:
    """An event's keys, and a snapshot of the office's logs. Other office commands can run meanwhile."""

    def __init__(self, holdings: Holdings, config: VenueConfig, keys: ChipKeys) -> None:
        self._holdings, self._keys = holdings, keys
        self._terms = venue_terms(config, None, keys)

    def personalising(self) -> Job:
        """Return the job that personalises a wristband, or raise `KeysRefused` while devices may lack the keys."""
        if not self._keys.keys_new_wristbands:
            raise KeysRefused("keyed wristbands are off, so none was changed. First run 'tapmesh venue keys on'")
        return self._personalise

    def resetting(self) -> Job:
        policy = ResetPolicy(self._holdings, self._terms.currency, unix_ms())
        return lambda chip: self._reset(chip, policy)

    def _personalise(self, chip: ChipProfile) -> Outcome:
        if personalise_wristband(chip, self._keys):
            return Outcome(Verdict.DONE, "Personalised.")
        return Outcome(Verdict.UNCHANGED, "Already keyed.")

    def _reset(self, chip: ChipProfile, policy: ResetPolicy) -> Outcome:
        if isinstance(chip, Ntag21xChip):
            return Outcome(Verdict.REFUSED, "Refused: only NTAG 424 DNA wristbands can be reset.")
        refuse_foreign_keys(chip, self._keys)
        identity, slots = read_wristband(chip, self._terms)
        card = card_id(self._terms.card_id_key, identity.uid, identity.serial)
        match read_card(slots, self._holdings.views.devices.sealing_keys, None):
            case BlankWristband():
                obstacle = policy.obstacle(card, None)
            case ValidWristband(record=record):
                obstacle = policy.obstacle(card, record_hash(record.encode()))
            case _:
                obstacle = "it is from another event, or its data is damaged"
        if obstacle is not None:
            return Outcome(Verdict.REFUSED, f"Refused {wristband_number(card)}: {obstacle}.")
        if reset_wristband(chip, self._keys):
            return Outcome(Verdict.DONE, "Reset.")
        return Outcome(Verdict.UNCHANGED, "Already in its factory state.")


@contextmanager
def open_desk(venue: Path) -> Iterator[WristbandDesk]:
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    with open_holdings(venue / MANAGER_DIRECTORY) as holdings:
        if (config := holdings.views.venue.document()) is None:
            raise NoDocument(f"{venue} has no readable venue configuration: {holdings.views.venue.problem()}")
        yield WristbandDesk(holdings, config, office_keys(authority, config))


def process_wristbands(antenna: Antenna, job: Job) -> Iterator[Outcome]:
    """Run the job on each wristband that is presented, without end.

    A wristband is skipped until another has been presented, unless its job was interrupted. One at the edge of the
    field is thus not counted twice, and a wrong key is not tried again and again.
    """
    finished, interrupted = None, None
    refusals = RefusalCounter()
    while True:
        if (found := antenna.poll()) is None or found.uid == finished:
            continue
        try:
            outcome = job(antenna.activate(found))
        except ChipRefused as error:
            if not refusals.confirm(found.uid, error):
                continue
            outcome = Outcome(Verdict.REFUSED, f"Refused: {error}.")
        except ChipLost:
            if found.uid != interrupted:
                yield Outcome(Verdict.INTERRUPTED, "Not finished. Present the same wristband again.")
            interrupted = found.uid
            continue
        finished, interrupted = found.uid, None
        refusals.clear()
        yield outcome
