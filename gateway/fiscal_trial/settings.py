"""Settings of the mock fiscal API, one per undocumented behaviour, to test clients against each interpretation."""

from dataclasses import dataclass, fields
from enum import StrEnum

from mesh.values import replace


class ReplayHash(StrEnum):
    """The input, and for HMAC the construction, of the SHA-256 digest in `X-Replay-Hash`."""

    WHOLE_CONTENT = "whole_content"
    OPERATION = "operation"
    SEED_THEN_RECORD = "seed_then_record"
    RECORD_THEN_SEED = "record_then_seed"
    RECORD_ALONE = "record_alone"
    BODY_WITHOUT_METADATA = "body_without_metadata"
    DECODED_SEED_THEN_RECORD = "decoded_seed_then_record"
    HMAC = "hmac"
    RECORD_AND_SEED = "record_and_seed"


class ReplayBase64(StrEnum):
    """The hash's base64 alphabet: `+/` or `-_`, padded in both cases."""

    STANDARD = "standard"
    URL = "url"


class ReplayRecordRule(StrEnum):
    """The `record.id` that accompanies an offset: that of the last online record, or of the replayed record."""

    ANCHOR = "anchor"
    RESOLVED = "resolved"


class ResolvedIdRule(StrEnum):
    """The response field with the id for later references to a replayed record."""

    ID = "id"
    RECORD = "record"
    REPLAYED_BY = "replayed_by"


class RemainingRule(StrEnum):
    """Controls whether new sales may extend a running replay by raising `X-Replay-Remaining`."""

    MAY_RISE = "may_rise"
    EXACT = "exact"


class FirstAnchor(StrEnum):
    """Valid anchors of a new replay: the last online record, or also its predecessor in case a response was lost."""

    LAST = "last"
    OR_BEFORE = "or_before"


class OldAnchor(StrEnum):
    """Controls whether a completed replay may resume, provided that at most one online record followed it."""

    GOES_ON = "goes_on"
    REFUSED = "refused"


class CompletionRule(StrEnum):
    """Controls whether a new record is final at once, or PROCESSING until it is read, as the live API may report."""

    AT_ONCE = "at_once"
    WHEN_READ = "when_read"


class SumsRule(StrEnum):
    """Controls whether a receipt's amounts must add up."""

    UNCHECKED = "unchecked"
    CHECKED = "checked"


class ReplayAge(StrEnum):
    """Controls whether a record older than 24 hours can be replayed."""

    LIMITED = "limited"
    UNLIMITED = "unlimited"


class ListOrder(StrEnum):
    """The order of every list."""

    NEWEST_FIRST = "newest_first"
    OLDEST_FIRST = "oldest_first"


class RejectedRecords(StrEnum):
    """Controls whether the next record's `journal.record` links to a REJECTED record or to its predecessor."""

    CHAINED = "chained"
    SKIPPED = "skipped"


class TimeFormat(StrEnum):
    """Times in responses: 25 characters as documented, or with nanoseconds and `Z` as the service has sent them."""

    SECONDS = "seconds"
    NANOSECONDS = "nanoseconds"


@dataclass(frozen=True, slots=True)
class TrialSettings:
    """The interpretation of the documentation that the mock enforces."""

    replay_hash: ReplayHash = ReplayHash.WHOLE_CONTENT
    replay_base64: ReplayBase64 = ReplayBase64.STANDARD
    replay_record: ReplayRecordRule = ReplayRecordRule.ANCHOR
    resolved_id: ResolvedIdRule = ResolvedIdRule.ID
    remaining: RemainingRule = RemainingRule.MAY_RISE
    first_anchor: FirstAnchor = FirstAnchor.LAST
    old_anchor: OldAnchor = OldAnchor.GOES_ON
    finishes: CompletionRule = CompletionRule.AT_ONCE
    sums: SumsRule = SumsRule.UNCHECKED
    replay_age: ReplayAge = ReplayAge.LIMITED
    list_order: ListOrder = ListOrder.NEWEST_FIRST
    rejected_records: RejectedRecords = RejectedRecords.CHAINED
    time_format: TimeFormat = TimeFormat.SECONDS
    tokens_per_minute: int = 10

    def with_value(self, name: str, value: str) -> TrialSettings:
        """Return a copy with one setting changed, or raise a `ValueError` that lists the choices."""
        current = {field.name: getattr(self, field.name) for field in fields(self)}
        if name not in current:
            raise ValueError(f"unknown setting {name!r}: choose one of {', '.join(current)}")
        kind = type(current[name])
        try:
            chosen = kind(value)
        except ValueError:
            choices = f"one of {', '.join(kind)}" if issubclass(kind, StrEnum) else "a whole number"
            raise ValueError(f"{name} cannot be {value!r}: it must be {choices}") from None
        return replace(self, **{name: chosen})
