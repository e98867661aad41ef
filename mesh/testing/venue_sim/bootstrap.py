"""The bootstrap bundle that devices receive at enrolment: venue configuration, certificates and first bundle key."""

from collections.abc import Sequence
from itertools import batched

from mesh.core.bundle_key import KeyName, encode_sealed_keys, key_id, may_hold_bundle_key, seal_for
from mesh.core.chain import NONCE_BYTES, EntryBatch, encode_genesis, validate_batch
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, entry_id, sign_entry
from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import LogFlag, flagged_nonce
from mesh.device.writing import write_batches
from mesh.limits import BATCH_ENTRIES_MAX, BUNDLE_BOXES_PER_ENTRY_MAX
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.config.automerge_document import ConfigEdit, ConfigFields, make_change, make_initial_change
from mesh.testing.scenario import Scenario
from mesh.testing.venue_sim.cash_drawer import COIN_MINOR
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.wristband import CARD_ID_KEY
from mesh.testing.virtual.authority import EnrolledDevice, derive_seed
from mesh.testing.virtual.clock import START_UNIX_MS


class BootstrapLog:
    """The office's control log as it stands before the venue opens."""

    def __init__(
        self,
        office: EnrolledDevice,
        scenario: Scenario,
        devices: Sequence[EnrolledDevice],
        settlement: EnrolledDevice,
        *,
        rules: int,
    ) -> None:
        self._office = office
        self.entries: list[bytes] = []
        nonce = flagged_nonce(
            LogFlag.READS_ACK_BATCHES, derive_seed(office.certificate.serial, "starter")[:NONCE_BYTES]
        )
        self.log_id = b""
        genesis = self._append(Kind.GENESIS, encode_genesis(office.certificate.der, nonce, Lane.CONTROL, ()))
        self.log_id = entry_id(genesis)[:LOG_ID_BYTES]
        config = make_venue_config(office, scenario, rules=rules)
        initial_change = make_initial_change(self.log_id, config)
        self._append(Kind.VENUE_CHANGE, initial_change)
        if intervals := tuple((zone.name, zone.courier_minutes) for zone in scenario.zones if zone.courier_minutes):
            edit = ConfigEdit(courier_zones=intervals)
            self._append(Kind.VENUE_CHANGE, make_change([initial_change], self.log_id, edit))
        for device in (*devices, settlement):
            self._append(Kind.DEVICE, device.certificate.der)
        if scenario.phones.count or scenario.actions:
            self._append_bundle_key((*devices, settlement))
        self.batches: list[EntryBatch] = [
            validate_batch(self.log_id, part) for part in batched(self.entries, BATCH_ENTRIES_MAX)
        ]

    def _append_bundle_key(self, devices: Sequence[EnrolledDevice]) -> None:
        key = derive_seed(self._office.venue.name, "bundle key")
        holders = [device.certificate for device in devices if may_hold_bundle_key(device.certificate.roles)]
        boxes = [(holder.serial, seal_for(key, holder.link_key, derive_seed(key, holder.serial))) for holder in holders]
        for part in batched(boxes, BUNDLE_BOXES_PER_ENTRY_MAX):
            self._append(Kind.BUNDLE_KEY, encode_sealed_keys(KeyName(1, key_id(key)), dict(part)))

    def _append(self, kind: Kind, body: bytes) -> bytes:
        entry = sign_entry(
            self._office.sign_raw,
            log_id=self.log_id,
            seq=len(self.entries),
            prev=entry_id(self.entries[-1]) if self.entries else NO_PREV,
            time_ms=START_UNIX_MS,
            kind=int(kind),
            body=body,
        )
        self.entries.append(entry)
        return entry

    def install_on(self, device: SimDevice) -> None:
        """Write the log to own.db if the device is the office, otherwise to replica.db."""
        is_office = device.enrolled is self._office
        store = device.storage.own if is_office else device.storage.replica
        store.transact(lambda store: write_batches(store, self.batches))
        if not is_office:
            device.storage.bootstrap = store.copy()


def make_venue_config(office: EnrolledDevice, scenario: Scenario, *, rules: int) -> ConfigFields:
    return ConfigFields(
        name=scenario.name[:64],
        currency="EUR",
        exponent=2,
        zones=tuple(sorted(zone.name for zone in scenario.zones)),
        per_tap_cap_minor=scenario.limits.per_tap_cap_cents,
        event=office.venue.root.venue_id[:4],
        card_id_key=CARD_ID_KEY,
        cash_rounding_minor=COIN_MINOR,
        rules=rules,
        limits=ConfiguredLimits(
            offline_ceiling_minor=scenario.limits.offline_ceiling_cents,
            offline_taps_max=scenario.limits.offline_taps,
            velocity_taps_max=scenario.limits.velocity_taps,
        ),
    )
