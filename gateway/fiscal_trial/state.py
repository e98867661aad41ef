"""Immutable state of the mock fiscal API: accounts, tokens, resources and one record chain per system."""

from base64 import urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from hashlib import sha256, sha384
from typing import Any, Final

from gateway.fiscal_trial.settings import TrialSettings
from gateway.fiscal_trial.wire import TrialResponse, canonical_json
from mesh.values import replace

DAY: Final = timedelta(hours=24)
"""Lifetime of tokens and idempotency keys, and maximum length of an outage."""


@dataclass(frozen=True, slots=True)
class TrialAccount:
    """The owner of an API key. `unit` is empty for the GROUP, which provisions units and cannot submit records."""

    subject: str
    organization: str
    secret: str
    unit: str = ""


@dataclass(frozen=True, slots=True)
class TrialToken:
    """An issued bearer token."""

    account: TrialAccount
    expires_at: datetime


@dataclass(frozen=True, slots=True)
class TrialResource:
    """An organization, subject, taxpayer, location or system, with the fields that the client sent."""

    id: str
    collection: str
    unit: str
    state: str
    mode: str
    """Empty for organizations and subjects."""
    fields: Mapping[str, Any]
    metadata: Mapping[str, str]
    created_at: datetime
    updated_at: datetime


@dataclass(frozen=True, slots=True)
class TrialRecord:
    """A signed record. `replay` is the id of the REPLAY intention that wrapped it, if any."""

    id: str
    system: str
    content: Mapping[str, Any]
    metadata: Mapping[str, str]
    signed_at: datetime
    previous_id: str
    signature: str
    number: int
    """1-based position in the chain."""
    closes: str = ""
    """Id of the intention that this transaction closes."""
    used_in: str = ""
    """Id of the record that closed this intention or cancelled this receipt."""
    refers_to: str = ""
    """Id of the record that this one copies, corrects or cancels."""
    replay: str = ""
    rejection: str = ""
    """The reason, if the record is REJECTED."""

    @property
    def operation(self) -> str:
        """The operation type, such as TRANSACTION, EVENT or RECEIPT."""
        return str(self.content["operation"]["type"])

    @property
    def type(self) -> str:
        """The type as responses state it, such as TRANSACTION::RECEIPT."""
        return f"{self.content['type']}::{self.operation}"

    @property
    def state(self) -> str:
        """An intention to transact remains ACCEPTED until its transaction arrives."""
        if self.rejection:
            return "REJECTED"
        return "ACCEPTED" if self.type == "INTENTION::TRANSACTION" and not self.used_in else "COMPLETED"

    @property
    def receipt(self) -> Mapping[str, Any]:
        """The document of a RECEIPT or CORRECTION. Other records have an empty one."""
        operation: Mapping[str, Any] = self.content["operation"]
        return operation if self.operation == "RECEIPT" else dict(operation.get("data", {}))


@dataclass(frozen=True, slots=True)
class OutageReplay:
    """Progress of a replay. `anchor` is the id of the online record that it starts from."""

    anchor: str
    seed: str
    """The seed expected in the next record."""
    ids: tuple[str, ...] = ()
    """Ids of the replayed records, by offset."""
    remaining: int = 0
    recorded_at: datetime | None = None
    online_since: int = 0
    """Number of online records since the last replayed one."""


@dataclass(frozen=True, slots=True)
class RecordChain:
    """The records of one system in order of arrival, including REJECTED ones and the server's own closings."""

    records: Mapping[str, TrialRecord] = field(default_factory=dict)
    last: str = ""
    online: tuple[str, ...] = ()
    """The last two records made online, oldest first."""
    outage: OutageReplay | None = None


@dataclass(frozen=True, slots=True)
class CachedResponse:
    """The response cached under an idempotency key, with a hash of its request."""

    request: bytes
    response: TrialResponse
    at: datetime


@dataclass(frozen=True, slots=True)
class RecordRefusal:
    """An injected fault: refuse every record whose body, as canonical JSON, contains `text`."""

    text: str
    as_rejected: bool = False
    """True to store the record as REJECTED and respond with 200, false to respond with 400."""


@dataclass(frozen=True, slots=True)
class TrialState:
    """The complete server state. `nonce` makes ids and secrets differ between servers."""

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
    """Issue times within the last minute, for rate limiting."""
    refusals: tuple[RecordRefusal, ...] = ()

    def with_chain(self, system: str, chain: RecordChain) -> TrialState:
        return replace(self, chains={**self.chains, system: chain})


@dataclass(frozen=True, slots=True)
class ValidatedCall:
    """A request that passed validation, authentication and the idempotency check."""

    now: datetime
    key: str
    id: str
    account: TrialAccount
    headers: Mapping[str, str]
    content: Mapping[str, Any]
    """The body's `content`, or the query of a GET."""
    metadata: Mapping[str, str]


def secret_bytes(state: TrialState, call: ValidatedCall, purpose: str, size: int = 32) -> bytes:
    """Derive unguessable bytes from the server's nonce and the call, without needing a counter or an rng."""
    derived, block = b"", 0
    while len(derived) < size:
        derived += sha256(f"{purpose} {block} {call.now.isoformat()} {call.key} ".encode() + state.nonce).digest()
        block += 1
    return derived[:size]


def new_id(state: TrialState, call: ValidatedCall, purpose: str, version: int = 7) -> str:
    """Return a UUID of version 7 (a timestamp, then random bits) or 4 (only random bits)."""
    bits = int.from_bytes(secret_bytes(state, call, purpose, 16))
    prefix = int(call.now.timestamp() * 1000) & (1 << 48) - 1 if version == 7 else bits >> 80
    number = prefix << 80 | version << 76 | (bits >> 64 & 0xFFF) << 64 | 2 << 62 | bits & (1 << 62) - 1
    digits = f"{number:032x}"
    return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]))


def sign(previous_signature: str, id_: str, content: Mapping[str, Any], signed_at: datetime) -> str:
    """Return a mock signature: SHA-384 of the record and the previous signature, in URL-safe base64."""
    signed = canonical_json(
        {"before": previous_signature, "content": content, "id": id_, "signed_at": signed_at.isoformat()}
    )
    return urlsafe_b64encode(sha384(signed).digest()).decode("ascii")
