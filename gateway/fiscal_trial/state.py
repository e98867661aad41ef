"""What the server holds: accounts, tokens, resources, and a book of records for each system; all immutable."""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from hashlib import sha256, sha384
from typing import Any, Final

from gateway.fiscal_trial.canonical import canonical_json
from gateway.fiscal_trial.settings import TrialSettings
from gateway.fiscal_trial.wire import TrialResponse

DAY: Final = timedelta(hours=24)
"""A token's life, an idempotency key's, and the longest outage."""


@dataclass(frozen=True, slots=True)
class TrialAccount:
    """An API key. `unit` is empty for the key of the GROUP, which sets units up and sells nothing."""

    subject: str
    organization: str
    secret: str
    unit: str = ""


@dataclass(frozen=True, slots=True)
class TrialToken:
    """What a bearer may do, and until when."""

    account: TrialAccount
    expires_at: datetime


@dataclass(frozen=True, slots=True)
class TrialResource:
    """An organization, subject, taxpayer, location or system, with what was sent for it."""

    id: str
    collection: str
    unit: str
    state: str
    fields: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class TrialRecord:
    """One link of a system's chain. `replay` is the id of the REPLAY intention that brought it, if one did."""

    id: str
    content: Mapping[str, Any]
    metadata: Mapping[str, str]
    signed_at: datetime
    previous_id: str
    """Id of the record before it in the chain."""
    signature: str
    number: int
    """Its place in the chain, from 1."""
    closes: str = ""
    """Of a transaction: its intention."""
    used_in: str = ""
    """Of an intention or a receipt: the record that closed it or took it back."""
    replay: str = ""

    @property
    def operation(self) -> str:
        """For example TRANSACTION, EVENT, RECEIPT."""
        return str(self.content["operation"]["type"])


@dataclass(frozen=True, slots=True)
class OutageReplay:
    """The replay of one outage, so far."""

    anchor: str
    seed: str
    """What the next record must have as its seed."""
    ids: tuple[str, ...] = ()
    """What the replayed records became, by their places in the outage."""
    remaining: int = 0
    recorded_at: datetime | None = None
    online_since: int = 0
    """Records made online after the last replayed one."""


@dataclass(frozen=True, slots=True)
class RecordChain:
    """The records of one system, in the order of their chain."""

    records: Mapping[str, TrialRecord] = field(default_factory=dict)
    last: str = ""
    online: tuple[str, ...] = ()
    """The last two records made online, oldest first."""
    outage: OutageReplay | None = None


@dataclass(frozen=True, slots=True)
class CachedResponse:
    """The answer under an idempotency key, and a hash of the request that it belongs to."""

    request: bytes
    response: TrialResponse
    at: datetime


@dataclass(frozen=True, slots=True)
class TrialState:
    """Everything. `nonce` makes the ids and secrets of two servers differ."""

    nonce: bytes
    settings: TrialSettings = field(default_factory=TrialSettings)
    accounts: Mapping[str, TrialAccount] = field(default_factory=dict)
    """By API key."""
    tokens: Mapping[str, TrialToken] = field(default_factory=dict)
    """By bearer."""
    resources: Mapping[str, TrialResource] = field(default_factory=dict)
    chains: Mapping[str, RecordChain] = field(default_factory=dict)
    """By system."""
    responses: Mapping[str, CachedResponse] = field(default_factory=dict)
    """By idempotency key."""
    tokens_issued: tuple[datetime, ...] = ()
    """Within the last minute."""


@dataclass(frozen=True, slots=True)
class ValidatedCall:
    """A request whose form, token and idempotency key are in order."""

    now: datetime
    key: str
    id: str
    account: TrialAccount
    headers: Mapping[str, str]
    content: Mapping[str, Any]
    metadata: Mapping[str, str]


def secret_bytes(state: TrialState, call: ValidatedCall, purpose: str, size: int = 32) -> bytes:
    """Bytes that nobody can guess. One call makes the same ones again, so nothing has to be counted."""
    made, block = b"", 0
    while len(made) < size:
        made += sha256(f"{purpose} {block} {call.now.isoformat()} {call.key} ".encode() + state.nonce).digest()
        block += 1
    return made[:size]


def new_id(state: TrialState, call: ValidatedCall, purpose: str) -> str:
    """A UUID of version 7, as the real server makes them: milliseconds first, then chance."""
    milliseconds = int(call.now.timestamp() * 1000) & (1 << 48) - 1
    chance = int.from_bytes(secret_bytes(state, call, purpose, 10))
    number = milliseconds << 80 | 7 << 76 | (chance >> 64 & 0xFFF) << 64 | 2 << 62 | chance & (1 << 62) - 1
    digits = f"{number:032x}"
    return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]))


def sign(before: str, id_: str, content: Mapping[str, Any], signed_at: datetime) -> str:
    """64 characters of URL-safe base64 over the record and the signature before it."""
    signed = canonical_json(
        {"before": before, "content": content, "id": id_, "signed_at": format_response_time(signed_at)}
    )
    return urlsafe_b64encode(sha384(signed).digest()).decode("ascii")


def format_response_time(moment: datetime) -> str:
    """A time as the API writes it, unlike those it takes: with Z and nanoseconds."""
    return f"{moment.astimezone(UTC).replace(tzinfo=None).isoformat(timespec='microseconds')}000Z"
