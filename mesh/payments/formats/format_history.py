"""The history of night archives and traders' statements: which version introduced each change.

A verifier computes a signed file again from its entries, so it must do so as the file's release did. Each file states
its version. Other modules ask for a change by name, and never compare version numbers::

    if views.archive_format.counts_late_top_ups:
        ...

The highest version in a table is the one that this release writes. CONTRIBUTING.md says how to add a row.

A signer chooses the version. So an earlier one may omit or word something differently, but a row must never be the only
check against a false amount.
"""

from dataclasses import dataclass
from typing import Final, Self

from mesh.errors import LocalError

FIRST_VERSION: Final = 1


class NewerFormat(LocalError):
    """A later release wrote the file. This one cannot tell whether it is valid."""


@dataclass(frozen=True, slots=True)
class _Since:
    """A row of a table. It reads as True in this version and all later ones."""

    version: int

    def __get__(self, instance: _Format, owner: type) -> bool:
        return instance.version >= self.version


@dataclass(frozen=True)
class _Format:
    version: int

    @classmethod
    def latest(cls) -> Self:
        versions = [row.version for row in vars(cls).values() if isinstance(row, _Since)]
        return cls(max(versions, default=FIRST_VERSION))

    @classmethod
    def read(cls, version: int, subject: str) -> Self:
        """Return the format that a file states, or raise :class:`NewerFormat`."""
        latest = cls.latest().version
        if version > latest:
            raise NewerFormat(
                f"{subject} is from a newer release of tapmesh, so it was not checked: it has format version "
                f"{version}, and this release reads up to {latest}. Upgrade tapmesh, and try again"
            )
        return cls(version)


class ArchiveFormat(_Format):
    """How an archive's report is computed (docs/spec/archive.md). Release 0.2a wrote version 1."""

    # Release 0.2b
    has_numbered_nights = _Since(2)

    # Releases 0.3 and 0.4
    examines_all_gaps = _Since(3)

    # Release 0.5
    counts_late_top_ups = _Since(4)

    # Release 0.6
    reads_kept_top_ups = _Since(5)


class StatementFormat(_Format):
    """How a statement is computed and rendered (docs/spec/statement.md). Releases 0.2b to 0.6 wrote version 1."""
