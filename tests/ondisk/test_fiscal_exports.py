"""Stored archives of `tapmesh fiscal export` still pass `fiscal check`.

Both are exports of `events/68aeeda.tar.gz`: format 2 by a build before 0.2a, and format 3 with `--decimal-comma`.
"""

from pathlib import Path

import pytest

from gateway.fiscal.export import ExportSummary, check_export
from mesh.core.certificate import parse_venue_root
from mesh.shell.identity.keys import read_certificate

FIXTURES = Path(__file__).parent / "fiscal_exports"


@pytest.mark.parametrize("archive_format", [2, 3])
def test_stored_archive_passes(archive_format):
    root = parse_venue_root(read_certificate(FIXTURES / "root.pem", "the venue's certificate"))
    summary = check_export((FIXTURES / f"{archive_format}.zip").read_bytes(), root)
    assert summary == ExportSummary(entries=40, sales=7, declared=7, recovered=0)
