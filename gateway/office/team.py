"""The browsers that are paired with the office.

A browser that redeems an invitation shows a confirmation code, and has no access until the organiser has typed it.

Each pairing is a file, which backups omit. It is named after its own file identity, which copying does not preserve, so
restoring a copy of the directory cannot bring back a pairing that was removed either.
"""

import json
import secrets
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from gateway.office.roles import ORGANISER, OfficeRole, User
from mesh.core.device_name import plain_name, same_device_name
from mesh.errors import LocalError
from mesh.shell.system.file_identity import identify_file
from mesh.shell.system.files import replace_path, sync_directory, write_new_file
from mesh.values import replace
from mesh.web.access import new_token
from mesh.web.pairing import Invitation, key_digest

TEAM_DIRECTORY: Final = "team"
PAIRED_ROLES: Final = {role.name.lower(): role for role in OfficeRole if role is not OfficeRole.ORGANISER}
NAME_CHARS_MAX: Final = 40


class Team:
    def __init__(self, venue: Path) -> None:
        self._directory, self._lock = venue / TEAM_DIRECTORY, threading.Lock()
        self.invitation: Invitation[User] | None = None
        self.confirmation: Invitation[User] | None = None
        """Of the browser that has redeemed the invitation."""
        self.members: dict[str, User] = {}
        for path in self._directory.glob("*.json"):
            with suppress(OSError, ValueError, KeyError, TypeError):  # A damaged file pairs nobody.
                stored = json.loads(path.read_bytes())
                if path.name == _file_name(stored["id"], path):
                    self.members[stored["id"]] = User(stored["name"], PAIRED_ROLES[stored["role"]], stored["id"])

    def includes(self, user: User) -> bool:
        return user.is_organiser or user.id in self.members

    def invite(self, name: str, role: str) -> None:
        """Begin a pairing, in place of any unfinished one. Raises `LocalError`."""
        name = " ".join(plain_name(name).split())
        if not (0 < len(name) <= NAME_CHARS_MAX and name.isprintable()):
            raise LocalError(f"enter a name of up to {NAME_CHARS_MAX} printable characters")
        if role not in PAIRED_ROLES:
            raise LocalError("choose a role")
        with self._lock:
            if any(same_device_name(name, other.name) for other in (ORGANISER, *self.members.values())):
                raise LocalError(f"the name {name} is in use. Choose another, or remove that pairing first")
            self.invitation = Invitation(new_token(), User(name, PAIRED_ROLES[role]), time.time)
            self.confirmation = None

    def cancel(self) -> None:
        with self._lock:
            self.invitation = self.confirmation = None

    def redeem(self, secret: str) -> str | None:
        """Exchange the invitation's secret for the browser's key."""
        with self._lock:
            if self.invitation is None or not self.invitation.redeem(secret):
                return None
            user = replace(self.invitation.subject, id=key_digest(key := new_token()).hex())
            self.confirmation = Invitation(f"{secrets.randbelow(10**6):06}", user, time.time)
            return key

    def confirm(self, code: str) -> User:
        """Finish the pairing, or raise `LocalError`."""
        with self._lock:
            if self.confirmation is None or not self.confirmation.is_open:
                raise LocalError("no browser is waiting. Scan the QR code first, or start again if it has expired")
            if not self.confirmation.redeem("".join(code.split())):
                raise LocalError("this is not the code of the browser that scanned. If you typed it correctly, cancel")
            user = self.confirmation.subject
            stored = {"id": user.id, "name": user.name, "role": user.role.name.lower()}
            self._directory.mkdir(mode=0o700, exist_ok=True)
            write_new_file(path := self._directory / user.id, json.dumps(stored).encode(), private=True)
            replace_path(path, path.with_name(_file_name(user.id, path)))
            sync_directory(self._directory)
            self.members = self.members | {user.id: user}
            return user

    def confirmation_code(self, user_id: str) -> str:
        """Return the code that a browser has to show, if it is the one that is waiting."""
        with self._lock:
            waiting = self.confirmation
            return waiting.secret if waiting and waiting.is_open and waiting.subject.id == user_id else ""

    def remove(self, user_id: str) -> User:
        with self._lock:
            if (user := self.members.get(user_id)) is None:
                raise LocalError("this pairing has already been removed")
            for path in self._directory.glob(f"{user.id}.*"):
                path.unlink()
            self.members = {key: other for key, other in self.members.items() if other != user}
            sync_directory(self._directory)
            return user


def _file_name(user_id: str, file: Path) -> str:
    return f"{user_id}.{identify_file(file).name}.json"
