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


def archive_night(event, out, night=1):
    (out / "gateway").mkdir(parents=True)
    shutil.copy(event.directory / "gateway" / "root.pem", out / "gateway")
    options = (f"--night={night}", "--incomplete", "--out", out / f"night-{night}.zip")
    event.run("night", "close", "--dir", event.directory / "settlement", *options)


def issue_statements(event, out):
    sources = ("--venue", event.directory / "office", "--from", event.directory / "settlement")
    event.run("traders", "statement", *sources, "--no-mdns", "--interface", HOST, "--out", out / "statements")


def save_issued(out, name):
    with tarfile.open(EVENTS / f"{name}.tar.gz", "x:gz") as archive:
        archive.add(out, ".", filter=without_owner)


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
    archive_night(event, out)
    issue_statements(event, out)
    if not commit:
        write_samples(out / "samples")
    save_issued(out, f"{commit}-issued" if commit else latest_name())


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(Path(temporary), *sys.argv[1:])
