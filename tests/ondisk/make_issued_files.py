"""Record an archive and a trader's statement: `python -m tests.ondisk.make_issued_files [COMMIT [EVENT]]`.

They are issued from a stored event, by a release or else by this tree. This tree's are named after its format versions,
and include the sample statements. Commit the result, `events/*-issued.tar.gz`. Never regenerate it.
"""

import os
import shutil
import sys
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory

from mesh.payments.formats.format_history import ArchiveFormat, StatementFormat
from tests.ondisk.make_event import without_owner
from tests.ondisk.sample_statements import render_files, sample_statements
from tests.support.processes.deployment import HOST
from tests.support.processes.event import unpack_event
from tests.support.releases import unpack

EVENTS = Path(__file__).parent / "events"


def latest_name():
    return f"archive{ArchiveFormat.latest().version}-statement{StatementFormat.latest().version}-issued"


def issue(event, out):
    ledger, office = event.directory / "settlement", event.directory / "office"
    (out / "gateway").mkdir(parents=True)
    shutil.copy(event.directory / "gateway" / "root.pem", out / "gateway")
    event.run("night", "close", "--dir", ledger, "--night=1", "--incomplete", "--out", out / "night-1.zip")
    network = ("--no-mdns", "--interface", HOST)
    event.run("traders", "statement", "--venue", office, "--from", ledger, *network, "--out", out / "statements")


def write_samples(directory):
    directory.mkdir()
    for name, statement in sample_statements().items():
        for suffix, data in render_files(statement).items():
            (directory / f"{name}{suffix}").write_bytes(data)


def record(scratch, commit=None, stored_event="f3c1a74c-crew"):
    (directory := scratch / "event").mkdir()
    event, out = unpack_event(stored_event, directory), scratch / "issued"
    if commit:
        event.tree = unpack(commit, scratch / "source")
    issue(event, out)
    if not commit:
        write_samples(out / "samples")
    name = f"{commit}-issued" if commit else latest_name()
    with tarfile.open(EVENTS / f"{name}.tar.gz", "x:gz") as archive:
        archive.add(out, ".", filter=without_owner)


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(Path(temporary), *sys.argv[1:])
