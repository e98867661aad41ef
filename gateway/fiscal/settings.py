"""What the fiscal API's public documents leave open, and what a venue may choose. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields, replace
from enum import Enum

from gateway.fiscal.canonical import Base64Alphabet
from gateway.fiscal.replay_hash import HashVariant
from mesh.errors import LocalError


class ReplayRecord(Enum):
    """How a replayed transaction names its intention, besides by its index."""

    ANCHOR = "anchor"
    """By the last record that was made online."""
    RESOLVED = "resolved"
    """By the id that the server gave the replayed intention."""


class ResolvedId(Enum):
    """Where the answer to a replayed record has the id by which others name it."""

    ID = "id"
    RECORD = "record"
    REPLAYED_BY = "replayed_by"


class WristbandPayment(Enum):
    """What kind of payment a wristband is."""

    OTHER = "other"
    PREPAID = "prepaid"
    VOUCHER = "voucher"


class TopUpRecord(Enum):
    """What is sent when money is put on a wristband: no VAT is due before it is spent."""

    NONE = "none"
    RECEIPT = "receipt"
    """Not built: records come from SALE entries alone."""


class SystemOf(Enum):
    """Who shares a system of the API, which has one chain."""

    REGISTER = "register"
    BAR = "bar"
    """Not built."""


class BadFiscalSetting(LocalError):
    """There is no such setting, or it cannot have this value; nothing was changed."""


@dataclass(frozen=True, slots=True)
class Settings:
    """All of them, each with what is most likely right."""

    replay_hash: HashVariant = HashVariant.WHOLE_CONTENT
    replay_base64: Base64Alphabet = Base64Alphabet.STANDARD
    replay_record: ReplayRecord = ReplayRecord.ANCHOR
    resolved_id: ResolvedId = ResolvedId.ID
    late_after_s: int = 60
    """A sale that is older when its turn comes is replayed, although the API answers."""
    wristband_payment: WristbandPayment = WristbandPayment.OTHER
    topup_record: TopUpRecord = TopUpRecord.NONE
    system_of: SystemOf = SystemOf.REGISTER
    exemption: str = ""
    """Code of what has no VAT, as cup deposits; empty: the first of the system's `vat_exemptions`."""
    event_begins: str = "SYSTEM_START"
    """Code of the EVENT that gives a new system its first signature."""
    event_ends: str = "OFFLINE_MODE_END"
    """Code of the EVENT that ends an outage."""

    def with_value(self, name: str, value: str) -> Settings:
        """The same with one setting changed, or :class:`BadFiscalSetting`."""
        known = {field.name: getattr(self, field.name) for field in fields(self)}
        if name not in known:
            raise BadFiscalSetting(f"there is no setting {name!r}: there are {', '.join(known)}")
        kind = type(known[name])
        try:
            changed = replace(self, **{name: kind(value)})
        except ValueError:
            choices = ", ".join(one.value for one in kind) if issubclass(kind, Enum) else "whole numbers"
            raise BadFiscalSetting(f"{name} cannot be {value!r}: there are {choices}") from None
        if changed.topup_record is not TopUpRecord.NONE or changed.system_of is not SystemOf.REGISTER:
            raise BadFiscalSetting(f"{name}={value} is not built")
        return changed

    def as_strings(self) -> dict[str, str]:
        """By name; :func:`read_settings` reads them."""
        return {name: str(one.value if isinstance(one, Enum) else one) for name, one in asdict(self).items()}


def read_settings(texts: Mapping[str, object]) -> Settings:
    """Those that are not named are as usual. What a setting is not known for here, is left out."""
    settings = Settings()
    for name in settings.as_strings().keys() & texts.keys():
        settings = settings.with_value(name, str(texts[name]))
    return settings
