"""Archives, statements and bank files. They are kept in the event directory, and can be downloaded again."""

from pathlib import Path
from urllib.parse import urlencode

from gateway.office.backup import EXPORTS_DIRECTORY
from gateway.office.handlers import Download, Routes, Visit
from mesh.errors import LocalError
from mesh.office.payouts.directory import prepare_directory

routes = Routes()


def export_directory(venue: Path, name: str) -> Path:
    """Return a writable directory for one kind of file."""
    prepare_directory(path := venue / EXPORTS_DIRECTORY / name)
    return path


def list_exports(venue: Path, directories: str) -> dict[Path, str]:
    """Return the download address of each file in the directories that match a glob pattern."""
    paths = (path for path in (venue / EXPORTS_DIRECTORY).glob(f"{directories}/[!.]*") if path.is_file())
    return {path: download_address(path) for path in sorted(paths)}


def download_address(path: Path) -> str:
    return f"/exports?{urlencode({'directory': path.parent.name, 'name': path.name})}"


@routes.page("/exports")
def download(visit: Visit) -> Download:
    wanted = visit.query.get("directory"), visit.query.get("name")
    for path in list_exports(visit.venue, "*"):  # The query never becomes part of a path.
        if (path.parent.name, path.name) == wanted:
            return Download(path.name, "application/octet-stream", path)
    raise LocalError(f"this file is not in {visit.venue / EXPORTS_DIRECTORY}. Create it again")
