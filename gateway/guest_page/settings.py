"""The page's settings file, which the office writes. None of its keys can sign, write wristbands or open claims."""

import base64
import hashlib
import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from mesh.core.certificate import VenueRoot, parse_venue_root
from mesh.errors import LocalError, PeerError
from mesh.office.payouts.guest_page import claim_key, load_access_key, office_token
from mesh.office.state import OfficeState
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.system.files import read_secret_lines

SETTINGS_VERSION: Final = 1
_KEY_BYTES: Final = 32


@dataclass(frozen=True, slots=True)
class Organiser:
    """What the page says about the event, besides the venue configuration. Empty values are left out."""

    contact: str = ""
    """How guests reach the organiser, such as an email address."""
    legal_url: str = ""
    """The organiser's privacy and legal notice."""
    time_zone: str = ""
    """An IANA name; empty for the server's time zone."""

    def __post_init__(self) -> None:
        if self.legal_url and not (self.legal_url.startswith("https://") and urlsplit(self.legal_url).netloc):
            raise LocalError("the address of the privacy notice must begin with https://")
        try:
            self.zone()
        except (ZoneInfoNotFoundError, ValueError, OSError) as error:
            raise LocalError(f"unknown time zone {self.time_zone!r}: use a name like Europe/Berlin") from error

    def zone(self) -> ZoneInfo | None:
        return ZoneInfo(self.time_zone) if self.time_zone else None


@dataclass(frozen=True, slots=True)
class PageSettings:
    root: VenueRoot
    access_key: bytes = field(repr=False)
    claim_public_key: bytes
    office_token_hash: bytes
    organiser: Organiser = field(default_factory=Organiser)

    def encode(self) -> bytes:
        fields = {
            "version": SETTINGS_VERSION,
            "contact": self.organiser.contact,
            "legal_url": self.organiser.legal_url,
            "time_zone": self.organiser.time_zone,
            "access_key": self.access_key.hex(),
            "claim_public_key": self.claim_public_key.hex(),
            "office_token_sha256": self.office_token_hash.hex(),
            "root_certificate": base64.b64encode(self.root.der).decode(),
        }
        return json.dumps(fields, indent=2, ensure_ascii=False).encode() + b"\n"


def make_settings(office: OfficeState, organiser: Organiser) -> PageSettings:
    """Derive the page's keys at the office, or raise `LocalError` if the event has no access codes."""
    authority, config = open_authority(office.venue / AUTHORITY_DIRECTORY), office.config
    access_key = load_access_key(office.venue, office.views, config)
    token_hash = hashlib.sha256(office_token(authority).encode()).digest()
    public_key = claim_key(authority).public_key
    return PageSettings(authority.root, access_key, public_key, token_hash, organiser)


def read_page_settings(path: Path) -> PageSettings:
    """Read the file, or raise `LocalError`. No error quotes its contents."""
    text = "".join(read_secret_lines(path, meaning="the guest page's settings"))
    try:
        fields = json.loads(text)
        keys = [bytes.fromhex(fields[name]) for name in ("access_key", "claim_public_key", "office_token_sha256")]
        if fields["version"] == SETTINGS_VERSION and all(len(key) == _KEY_BYTES for key in keys):
            organiser = Organiser(
                contact=str(fields.get("contact", "")),
                legal_url=str(fields.get("legal_url", "")),
                time_zone=str(fields.get("time_zone", "")),
            )
            root = parse_venue_root(base64.b64decode(fields["root_certificate"]))
            return PageSettings(root, keys[0], keys[1], keys[2], organiser)
    except ValueError, KeyError, TypeError, RecursionError, PeerError:
        pass
    raise LocalError(
        f"{path} is not a settings file for this version of the guest page. Create one at the office with "
        "'tapmesh guest-page settings'"
    )
