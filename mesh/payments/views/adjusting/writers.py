"""Decide which devices may have made a gap's writes, and whether its records can be believed.

A record names only its own writer, so of a gap's writers only the last is known. Any device whose entries are missing
may have made the earlier writes (spec/adjustments.md, "What the office drafts").
"""

from collections.abc import Collection, Sequence

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Role
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.adjusting.unposted import Doubt
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.membership.returns import may_have_mac_key
from mesh.payments.views.night.division import Night
from mesh.payments.views.settlement.approvals import is_used
from mesh.payments.views.wristbands.gap_search import HistoryGap, is_trusted_but_aborted
from mesh.payments.views.wristbands.witnesses import WriterProof


class GapWriters:
    """Attributes gaps to devices. `lost` has serials. See :class:`.TapSearch` for `given_up` and `bar`."""

    def __init__(
        self,
        views: DeviceViews,
        nights: Sequence[Night],
        lost: set[int],
        given_up: Collection[DeviceCertificate],
        bar: DeviceCertificate | None,
    ) -> None:
        self._views = views
        self._chosen_bar = bar
        devices = {device.serial: device for device in views.devices.all()}

        self._named = {device.serial for device in given_up}
        self._lost = lost = self._named | lost
        sign_offs = (signed.body for signed in views.closes.sign_offs())
        self._given_up = lost | {body.serial for body in sign_offs if body.type is not SignOffType.CLOSED}

        sellers = (device for device in devices.values() if device.roles & SELLING)
        self._lost_keys = {device.log_key for device in sellers if device.serial in lost}
        self._lost_devices = [device for device in devices.values() if device.log_key in self._lost_keys]

        self._unclosed = {part.device.serial for night in nights for part in night.devices if not part.close}
        tills = {device.serial for device in devices.values() if Role.TILL in device.roles}
        self._may_lack_top_ups = not tills.isdisjoint(lost | self._unclosed)

        missing = set(filter(views.returns.is_missing, views.trust.revocations.serials()))
        self._missing_sellers = {device.serial for device in self._lost_devices} & missing
        config = views.venue.document()
        self._missing_with_mac_key = {serial for serial in missing if may_have_mac_key(devices.get(serial), config)}

    def has_lost(self, role: Role) -> bool:
        """Return True if a device with this role is lost."""
        return any(role in device.roles for device in self._lost_devices)

    def lost_devices(self) -> Sequence[DeviceCertificate]:
        return self._lost_devices

    def have_all_closed(self) -> bool:
        return not self._unclosed

    def is_finished(self, serial: int | None) -> bool:
        """Return True if a device is in service and has closed every night, so that none of its entries is missing."""
        return serial is not None and serial not in self._unclosed | self._lost

    def find_doubt(self, gap: HistoryGap) -> Doubt | None:
        """Return the first reason why the records do not prove a gap, if there is one."""
        writers = self._candidates(gap)
        is_given_up = any(writer.serial in self._given_up for writer in writers)
        if gap.witness.writers and not is_given_up:
            return Doubt.IN_SERVICE

        if self._may_have_forged_record(gap) or not gap.is_corroborated:
            return Doubt.STOLEN_KEY

        if gap.is_estimate:
            return Doubt.UNKNOWN_AMOUNT

        keys = {writer.log_key for writer in writers}
        if len(keys) != 1 or gap.witness.proof is WriterProof.NONE:
            return Doubt.UNKNOWN_WRITER
        other_lost_keys = self._lost_keys - keys
        if gap.writes > 1 and other_lost_keys:
            return Doubt.UNKNOWN_WRITER
        return None

    def find_suspects(self, gap: HistoryGap) -> frozenset[int]:
        """Return the serials of the revoked or forked devices with whose keys a thief could have made up a gap."""
        views = self._views
        suspects = self._may_have_forged_record(gap)
        if gap.writes > 1 and (gap.change_minor > 0 or gap.credit_minor):
            suspects |= self._missing_sellers  # An honest device's record does not vouch for the credits before it.
        if not gap.is_corroborated:
            invalid = views.cards.account(gap.card).uncounted
            doubted = (tap for tap in invalid if not is_trusted_but_aborted(views.cards, tap))
            authors = (views.trust.author(views.cards.log_id(tap)) for tap in doubted)
            suspects.update(serial for serial in authors if serial is not None)
        return frozenset(suspects)

    def _may_have_forged_record(self, gap: HistoryGap) -> set[int]:
        serials = {writer.serial for writer in self._candidates(gap) if self._views.returns.is_missing(writer.serial)}
        if gap.witness.proof is not WriterProof.SIGNATURE:
            serials |= self._missing_with_mac_key
        return serials

    def is_payout_likely(self, gap: HistoryGap) -> bool:
        """Return True if the writer has an unused approval. Without one, a payout needs the manager's PIN."""
        views = self._views
        if not rules_of(views.money_rules()).attributes_lost_taps:
            return True
        writers = {key_id(writer.log_key) for writer in self._candidates(gap)}
        taps = [tap for tap, _ in views.cards.taps(gap.card)]
        approvals = views.approvals.known(gap.card)
        return any(approval.device in writers and not is_used(approval, taps) for approval in approvals)

    def choose_device(self, gap: HistoryGap, doubt: Doubt | None) -> DeviceCertificate | None:
        """Return the device whose takings get the gap, or None for the organiser. A proven writer keeps it."""
        if doubt is not None and self._chosen_bar is not None and not self._extra_roles(gap):
            return self._chosen_bar
        return max(
            self._candidates(gap),
            key=lambda writer: (writer.serial in self._named, writer.serial in self._given_up),
            default=None,
        )

    def choose_other_device(self, role: Role) -> DeviceCertificate | None:
        """Like :meth:`choose_device`, for the part of a gap that needs a role which its last writer lacks."""
        if self._chosen_bar is not None:
            return self._chosen_bar
        lost = {device.log_key: device for device in self._lost_devices if role in device.roles}
        if len(lost) == 1:
            return next(iter(lost.values()))
        return None

    def other_roles(self, gap: HistoryGap) -> set[Role]:
        """Return the roles of the devices that may have made a gap's earlier writes."""
        if gap.writes == 1 or self._chosen_bar is not None:
            return self._extra_roles(gap)
        roles = set[Role]()
        if gap.change_minor > 0 or self._may_lack_top_ups:
            roles.add(Role.TILL)
        if self.has_lost(Role.READER) and gap.record.balance > 0:
            roles.add(Role.READER)
        return roles

    def _extra_roles(self, gap: HistoryGap) -> set[Role]:
        """Return the roles that the manager's bar adds to the last writer's. It then gets only their part.

        Naming a till for a reader's gap thus moves the top-ups to that till, and leaves the sales with the reader.
        """
        if self._chosen_bar is None or gap.writes == 1:
            return set()
        if gap.is_aborted or not gap.witness.writers:
            return set()
        writer_roles = {role for writer in gap.witness.writers for role in writer.roles}
        return set(self._chosen_bar.roles & SELLING) - writer_roles

    def _candidates(self, gap: HistoryGap) -> Sequence[DeviceCertificate]:
        if gap.is_aborted:
            # A device that has aborted the last write still has its log, so another one made the earlier writes.
            return self._lost_devices
        return gap.witness.writers
