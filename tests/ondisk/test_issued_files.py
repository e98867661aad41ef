"""The archives and traders' statements of every release verify, and no format version changes."""

import json
from zipfile import ZipFile

import pytest

from mesh.core.certificate import parse_venue_root
from mesh.errors import PeerError
from mesh.office.traders.evidence import verify_evidence
from mesh.office.traders.statement_json import decode_statement, encode_statement
from mesh.payments.archive.archive import open_archive
from mesh.shell.identity.keys import read_certificate
from tests.ondisk.make_issued_files import EVENTS, latest_name
from tests.ondisk.sample_statements import render_files
from tests.support.processes.event import unpack_event
from tests.support.releases import RELEASES

pytestmark = pytest.mark.quick

ADD_A_VERSION = (
    "This changes files that were already issued. Add a version to mesh/payments/formats/format_history.py, and apply "
    "the change only from that version on: see 'Change an archive or a statement' in CONTRIBUTING.md"
)
RECORD = "Record it with `python -m tests.ondisk.make_issued_files`"
UNVERSIONED_ARCHIVES = {
    "73e99c44-disputed": 1,
    "73e99c44-inferred": 1,
    "f832ccff-finished": 2,
    "e6bce949-adjusted": 3,
    "632745f3-team": 3,
    "24ce76de-reopened": 3,
    "24ce76de-issued": 3,
    "8ee07756-crew": 4,
    "f3c1a74c-crew": 4,
    "457151c3-laptop": 5,
    "535a43f4-laptop": 5,
    "535a43f4-issued": 5,
}
"""The version of each recording whose archives state none.

In `73e99c44-inferred`, 0.2a archived a night that it had inferred from a restart. No later version has that night.
"""
RECORDED = sorted(path.name.removesuffix(".tar.gz") for path in EVENTS.glob("*-issued.tar.gz"))
WITH_SAMPLES = [name for name in RECORDED if name.startswith("archive")]
WITH_ARCHIVES = sorted({*UNVERSIONED_ARCHIVES, *RECORDED, "6b6ee71b-laptop", "522575ca-laptop", "522575ca-crew"})
WITH_STATEMENTS = [
    "f832ccff-finished",
    "e6bce949-adjusted",
    "632745f3-team",
    "8ee07756-crew",
    "f3c1a74c-crew",
    "522575ca-crew",
    *RECORDED,
]


def unpack_root(name, directory):
    unpack_event(name, directory)
    return parse_venue_root(read_certificate(directory / "gateway" / "root.pem", "the root certificate"))


def read_member(path, name):
    with ZipFile(path) as archive:
        return archive.read(name)


def test_every_release_and_the_latest_formats_are_recorded():
    releases = RELEASES[RELEASES.index("73e99c44") :]
    # The first of them had archives, but no traders.
    for issuers, recordings in (releases, WITH_ARCHIVES), (releases[1:], WITH_STATEMENTS):
        missing = set(issuers) - {name.partition("-")[0] for name in recordings}
        assert not missing, f"A release is missing. {RECORD}, followed by its commit"
    assert latest_name() in RECORDED, f"There is a new format version. {RECORD}"


@pytest.mark.parametrize("name", WITH_ARCHIVES)
def test_archive_verifies(name, tmp_path):
    root = unpack_root(name, tmp_path)
    paths = list(tmp_path.glob("night-*.zip"))
    assert paths
    for path in paths:
        version = UNVERSIONED_ARCHIVES.get(name) or json.loads(read_member(path, "manifest.json"))["version"]
        try:
            with open_archive(path, root) as archive:
                assert archive.manifest.format.version == version
        except PeerError as error:
            pytest.fail(f"{error}\n{ADD_A_VERSION}")


@pytest.mark.parametrize("name", WITH_STATEMENTS)
def test_statement_verifies_and_is_reproduced(name, tmp_path):
    root = unpack_root(name, tmp_path)
    (path,) = tmp_path.glob("statements/*.zip")
    try:
        verified = verify_evidence(path, root)
    except PeerError as error:
        pytest.fail(f"{error}\n{ADD_A_VERSION}")
    assert verified.is_page_reproduced, ADD_A_VERSION
    assert encode_statement(verified.statement) == read_member(path, "statement.json"), ADD_A_VERSION


@pytest.mark.parametrize("name", WITH_SAMPLES)
def test_every_sentence_and_column_of_a_statement_is_unchanged(name, tmp_path):
    unpack_event(name, tmp_path)
    paths = list(tmp_path.glob("samples/*.json"))
    assert paths
    for path in paths:
        for suffix, data in render_files(decode_statement(path.read_bytes())).items():
            assert data.decode() == path.with_suffix(suffix).read_bytes().decode(), ADD_A_VERSION
