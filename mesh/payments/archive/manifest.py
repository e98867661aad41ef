"""``manifest.json``: the facts that a verifier cannot take from the archived entries."""

import json
import re
from dataclasses import dataclass
from typing import Any, Final

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES
from mesh.limits import ENTRY_SEQ_MAX, TIME_MS_MAX, VENUE_NAME_CHARS_MAX
from mesh.payments.archive.container import BadArchive
from mesh.payments.formats.currency import CURRENCY_EXPONENT_MAX, Currency
from mesh.payments.formats.format_history import FIRST_VERSION, ArchiveFormat
from mesh.payments.formats.offline_limits import BOUNDS, ConfiguredLimits
from mesh.payments.views.config.bars import decode_bars
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.night.presence import LiveStatus

_RELEASED_FLAGS: Final = ("numbered_nights", "all_gaps", "late_top_ups", "kept_top_ups")
"""Versions 2 to 5 each added one of these keys. Releases up to 0.6 write and read them in place of `version`."""
_OPTIONAL_NUMBERS: Final = (
    "giveaway_limit_minor",
    "deposit_limit_minor",
    "extra_returns_minor",
    "unchecked_return_nights",
)
_HEX: Final = re.compile("(?:[0-9a-f]{2})+")
_SERIAL: Final = re.compile(r"[0-9]{1,50}")


@dataclass(frozen=True, slots=True)
class WithheldEntry:
    """The place in its log of an entry that contains a secret."""

    log_id: bytes
    seq: int
    id: bytes
    prev: bytes
    time_ms: int


@dataclass(frozen=True, slots=True)
class LinkedPeer:
    serial: str
    lag_entries: int


@dataclass(frozen=True, slots=True)
class Manifest:
    night: int
    unix_ms: int
    """When the archive was written, by its signer's clock."""
    config: VenueConfig
    """Only the settings that affect the report are encoded; never the keys."""
    withheld: tuple[WithheldEntry, ...]
    peers: tuple[LinkedPeer, ...] | None
    """The signer's links at that time; None if its program was not running."""
    format: ArchiveFormat

    def live_status(self, signer: DeviceCertificate) -> LiveStatus | None:
        """Return as much of the signer's status document as the report needs."""
        if self.peers is None:
            return None
        peers = [
            {"serial": one.serial, "zone": None, "they_lack": {"entries": one.lag_entries}, "we_lack": {"entries": 0}}
            for one in self.peers
        ]
        return {"serial": str(signer.serial), "zone": None, "peers": peers}


def linked_peers(live: LiveStatus | None) -> tuple[LinkedPeer, ...] | None:
    if live is None:
        return None
    return tuple(
        LinkedPeer(peer["serial"], peer["they_lack"]["entries"] + peer["we_lack"]["entries"]) for peer in live["peers"]
    )


def encode_manifest(manifest: Manifest, root: VenueRoot) -> bytes:
    config = manifest.config
    document = {
        "version": manifest.format.version,
        "night": manifest.night,
        **dict.fromkeys(_RELEASED_FLAGS, True),
        "unix_ms": manifest.unix_ms,
        "root": root.der,
        "settings": {
            "name": config.name,
            "currency": config.currency.code,
            "exponent": config.currency.exponent,
            "zones": config.zones,
            "courier_zones": dict(config.courier_zones),
            "rules": config.rules,
            "per_tap_cap_minor": config.per_tap_cap_minor,
            **{key: number for key in _OPTIONAL_NUMBERS if (number := getattr(config, key)) is not None},
            "bars": [value for _, value in config.bars.encode()],
            "limits": {key: limit for key in BOUNDS if (limit := getattr(config.stated, key)) is not None},
        },
        "peers": None if manifest.peers is None else [_encode_peer(peer) for peer in manifest.peers],
        "withheld": [
            {"log_id": entry.log_id, "seq": entry.seq, "id": entry.id, "prev": entry.prev, "time_ms": entry.time_ms}
            for entry in manifest.withheld
        ],
    }
    return json.dumps(document, indent=1, default=bytes.hex).encode() + b"\n"


def decode_manifest(document: dict[str, Any]) -> Manifest:
    """Validate the parsed JSON, or raise :class:`BadArchive` or `NewerFormat`. Unknown keys are ignored."""
    archive_format = _decode_format(document)  # First, because a newer version may lay out the rest differently.
    withheld = (
        WithheldEntry(
            log_id=_hex(one, "log_id", LOG_ID_BYTES),
            seq=_number(one, "seq", 1, ENTRY_SEQ_MAX),
            id=_hex(one, "id", ID_BYTES),
            prev=_hex(one, "prev", ID_BYTES),
            time_ms=_number(one, "time_ms"),
        )
        for one in _field(document, "withheld", list)
    )
    config = _decode_settings(_field(document, "settings", dict))
    peers = None if document.get("peers") is None else tuple(map(_decode_peer, _field(document, "peers", list)))
    night, unix_ms = _number(document, "night", 1), _number(document, "unix_ms")
    return Manifest(night, unix_ms, config, tuple(withheld), peers, archive_format)


def _decode_format(document: dict[str, Any]) -> ArchiveFormat:
    if "version" in document:
        return ArchiveFormat.read(_number(document, "version", FIRST_VERSION), "this archive")
    return ArchiveFormat(FIRST_VERSION + sum(document.get(key) is True for key in _RELEASED_FLAGS))


def _encode_peer(peer: LinkedPeer) -> dict[str, object]:
    return {"serial": peer.serial, "lag_entries": peer.lag_entries}


def _decode_peer(peer: object) -> LinkedPeer:
    serial = _field(peer, "serial", str)
    if not _SERIAL.fullmatch(serial):
        raise _invalid("serial")
    return LinkedPeer(serial=serial, lag_entries=_number(peer, "lag_entries"))


def _decode_settings(settings: dict[str, Any]) -> VenueConfig:
    limits = _field(settings, "limits", dict)
    stated = {key: _number(limits, key) for key in BOUNDS if key in limits}
    couriers = _field(settings, "courier_zones", dict) if "courier_zones" in settings else {}
    numbers: dict[str, Any] = {key: _number(settings, key) for key in _OPTIONAL_NUMBERS if key in settings}
    bars = _field(settings, "bars", list) if "bars" in settings else []
    if not all(isinstance(one, str) and _HEX.fullmatch(one) for one in bars):
        raise _invalid("bars")
    return VenueConfig(
        name=_name(settings.get("name"), "name"),
        currency=Currency(
            _name(settings.get("currency"), "currency"), _number(settings, "exponent", 0, CURRENCY_EXPONENT_MAX)
        ),
        zones=tuple(_name(zone, "zones") for zone in _field(settings, "zones", list)),
        per_tap_cap_minor=_number(settings, "per_tap_cap_minor"),
        event=b"",
        card_id_key=b"",
        digest=b"",
        stated=ConfiguredLimits(**stated),
        rules=_number(settings, "rules"),
        courier_zones=tuple((_name(zone, "courier_zones"), _number(couriers, zone, 1)) for zone in couriers),
        bars=decode_bars(map(bytes.fromhex, bars)),
        **numbers,
    )


def _field[Value](document: object, key: str, kind: type[Value]) -> Value:
    value = document.get(key) if isinstance(document, dict) else None
    if not isinstance(value, kind):
        raise _invalid(key)
    return value


def _number(document: object, key: str, minimum: int = 0, maximum: int = TIME_MS_MAX) -> int:
    value = _field(document, key, int)
    if not minimum <= value <= maximum:
        raise _invalid(key)
    return value


def _hex(document: object, key: str, size_bytes: int) -> bytes:
    text = _field(document, key, str)
    if len(text) != 2 * size_bytes or text.strip("0123456789abcdef"):
        raise _invalid(key)
    return bytes.fromhex(text)


def _name(value: object, key: str) -> str:
    if not isinstance(value, str) or len(value) > VENUE_NAME_CHARS_MAX or not value.isprintable():
        raise _invalid(key)
    return value


def _invalid(key: str) -> BadArchive:
    return BadArchive(f"its manifest has no valid {key!r}")
