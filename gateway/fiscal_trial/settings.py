"""What the published rules leave open: one setting for each question, to try a client against each answer."""

from __future__ import annotations

from dataclasses import dataclass, fields, replace
from enum import StrEnum


class ReplayHash(StrEnum):
    """What goes into SHA-256 for `X-Replay-Hash`."""

    WHOLE_CONTENT = "whole_content"
    OPERATION = "operation"
    SEED_THEN_RECORD = "seed_then_record"
    RECORD_THEN_SEED = "record_then_seed"
    RECORD_ALONE = "record_alone"
    BODY_WITHOUT_METADATA = "body_without_metadata"


class ReplayBase64(StrEnum):
    """With `+/` or with `-_`; padded either way."""

    STANDARD = "standard"
    URL = "url"


class ReplayRecordRule(StrEnum):
    """The `record.id` beside an offset: the last record made online, or what the replayed record became."""

    ANCHOR = "anchor"
    RESOLVED = "resolved"


class ResolvedIdRule(StrEnum):
    """Where the answer to a replay has the id by which later calls name the record."""

    ID = "id"
    RECORD = "record"
    REPLAYED_BY = "replayed_by"


class RemainingRule(StrEnum):
    """Whether sales made during the replay may join its end, which makes `X-Replay-Remaining` rise."""

    MAY_RISE = "may_rise"
    EXACT = "exact"


class FirstAnchor(StrEnum):
    """What a new outage may hang on: the last record made online, or also the one before, if that answer was lost."""

    LAST = "last"
    OR_BEFORE = "or_before"


class OldAnchor(StrEnum):
    """Whether an outage may go on after its count reached 0, or after one record online whose answer may be lost."""

    GOES_ON = "goes_on"
    REFUSED = "refused"


class CompletionRule(StrEnum):
    """Whether the answer to a record is final, or says PROCESSING until the record is read again, as live may do."""

    AT_ONCE = "at_once"
    WHEN_READ = "when_read"


class SumsRule(StrEnum):
    """Whether amounts have to add up."""

    UNCHECKED = "unchecked"
    CHECKED = "checked"


@dataclass(frozen=True, slots=True)
class TrialSettings:
    """One answer to each open question."""

    replay_hash: ReplayHash = ReplayHash.WHOLE_CONTENT
    replay_base64: ReplayBase64 = ReplayBase64.STANDARD
    replay_record: ReplayRecordRule = ReplayRecordRule.ANCHOR
    resolved_id: ResolvedIdRule = ResolvedIdRule.ID
    remaining: RemainingRule = RemainingRule.MAY_RISE
    first_anchor: FirstAnchor = FirstAnchor.LAST
    old_anchor: OldAnchor = OldAnchor.GOES_ON
    finishes: CompletionRule = CompletionRule.AT_ONCE
    sums: SumsRule = SumsRule.UNCHECKED
    tokens_per_minute: int = 10

    def with_value(self, name: str, value: str) -> TrialSettings:
        """The same with one setting changed; `ValueError` says what there is."""
        current = {field.name: getattr(self, field.name) for field in fields(self)}
        if name not in current:
            raise ValueError(f"there is no setting {name!r}: choose one of {', '.join(current)}")
        kind = type(current[name])
        try:
            chosen = kind(value)
        except ValueError:
            choices = f"one of {', '.join(kind)}" if issubclass(kind, StrEnum) else "a whole number"
            raise ValueError(f"{name} cannot be {value!r}: it is {choices}") from None
        return replace(self, **{name: chosen})
