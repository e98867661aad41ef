"""Fiscal API settings: the venue's choices, and behaviour that the API's documentation leaves unspecified."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum

from gateway.fiscal.formats import Base64Alphabet
from gateway.fiscal.replay_hash import HashVariant
from mesh.errors import LocalError
from mesh.values import replace


class ReplayRecord(Enum):
    """The id that accompanies the index when a replayed transaction references its intention."""

    ANCHOR = "anchor"
    """The id of the last online record."""
    RESOLVED = "resolved"
    """The id that the server assigned to the replayed intention."""


class ResolvedId(Enum):
    """The response field with the id for later references to a replayed record."""

    ID = "id"
    RECORD = "record"
    REPLAYED_BY = "replayed_by"


class WristbandPayment(Enum):
    """The API payment type under which wristband payments are declared."""

    OTHER = "other"
    PREPAID = "prepaid"
    VOUCHER = "voucher"


class BadFiscalSetting(LocalError):
    """A setting's name or value is invalid."""


@dataclass(frozen=True, slots=True)
class Settings:
    """All fiscal settings. The defaults are the most likely interpretation of the documentation."""

    replay_hash: HashVariant = HashVariant.WHOLE_CONTENT
    replay_base64: Base64Alphabet = Base64Alphabet.STANDARD
    replay_record: ReplayRecord = ReplayRecord.ANCHOR
    resolved_id: ResolvedId = ResolvedId.ID
    late_after_s: int = 60
    """Older sales are replayed even if the API was reachable throughout."""
    wristband_payment: WristbandPayment = WristbandPayment.OTHER
    topup_record: str = "none"
    """Fixed: top-ups are not declared, because no VAT is due until the money is spent."""
    system_of: str = "register"
    """Fixed: each register has its own system."""
    exemption: str = ""
    """VAT code of exempt items such as cup deposits. If empty, the most general one that the system lists."""
    event_begins: str = "SYSTEM_START"
    """Code of the EVENT that gives a new system its first signature."""
    event_ends: str = "OFFLINE_MODE_END"
    """Code of the EVENT that ends an outage."""
    event_rejected: str = "RECORD_REJECTED"
    """Code of the EVENT that takes the place of a rejected record."""

    def with_value(self, name: str, value: str) -> Settings:
        """Return a copy with one setting changed, or raise :class:`BadFiscalSetting`."""
        known = {key: getattr(self, key) for key in self.as_strings()}
        if name not in known:
            raise BadFiscalSetting(f"unknown setting {name!r}: choose from {', '.join(known)}")
        kind = type(known[name])
        try:
            changed = replace(self, **{name: kind(value)})
        except ValueError:
            choices = ", ".join(member.value for member in kind) if issubclass(kind, Enum) else "whole numbers"
            raise BadFiscalSetting(f"{name} cannot be {value!r}: choose from {choices}") from None
        if name in {"topup_record", "system_of"} and changed != self:
            raise BadFiscalSetting(f"{name}={value} is not supported")
        return changed

    def as_strings(self) -> dict[str, str]:
        """Return the settings in the form that :func:`read_settings` parses."""
        return {
            "replay_hash": self.replay_hash.value,
            "replay_base64": self.replay_base64.value,
            "replay_record": self.replay_record.value,
            "resolved_id": self.resolved_id.value,
            "late_after_s": str(self.late_after_s),
            "wristband_payment": self.wristband_payment.value,
            "topup_record": self.topup_record,
            "system_of": self.system_of,
            "exemption": self.exemption,
            "event_begins": self.event_begins,
            "event_ends": self.event_ends,
            "event_rejected": self.event_rejected,
        }


def read_settings(values: Mapping[str, object]) -> Settings:
    """Parse settings, using defaults for missing names and ignoring unknown ones."""
    settings = Settings()
    for name in settings.as_strings().keys() & values.keys():
        settings = settings.with_value(name, str(values[name]))
    return settings
