"""The terms of the night report that commands also use without loading that report."""

from enum import StrEnum


class DeviceState(StrEnum):
    CLOSED = "closed"
    ACTIVE = "active"
    SILENT = "silent"
    NOT_OPENED = "not_opened"
    """It closed the previous night, is not running, and has recorded nothing since, as far as is known."""
    RETIRED = "retired"
    WRITTEN_OFF = "written_off"
    REVOKED = "revoked"
    UNKNOWN = "unknown"
    """It is at another site, whose entries the observer's metered site does not download."""


class ScopeKind(StrEnum):
    """What a report's sales and top-ups cover."""

    EVENT = "event"
    NIGHT = "night"
    CORRECTIONS = "corrections"
