"""What a checkpoint contains does not change without a new format number. See `checkpoint_format.py`."""

from contextlib import closing

import pytest

from mesh.core.checkpoint_format import CHECKPOINT_FORMAT
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile, CheckpointUnusable
from tests.ondisk.checkpoint_format import (
    LEDGER_TABLE,
    derive,
    digest_parts,
    name_format,
    read_corpus,
    read_newest_format,
)
from tests.support.processes.event import unpack_event

NEW_FORMAT = "run `python -m tests.ondisk.checkpoint_format`, and commit what it writes"
EXTEND = f"Add a history with `make_checkpoint_corpus.py`. Then {NEW_FORMAT}."


@pytest.fixture(scope="module")
def derived():
    return derive()


@pytest.mark.full
def test_views_are_those_of_the_current_format(derived):
    (number, recorded), current = read_newest_format(), digest_parts(derived)
    changed = sorted(name for name in recorded | current if recorded.get(name) != current.get(name))
    assert not changed, (
        f"This code would misread checkpoints of format {number}, because it changes: {', '.join(changed)}. If that is "
        f"intended, {NEW_FORMAT}. Say in the changelog that devices rebuild their checkpoints at the first start."
    )


def test_checkpoints_are_labelled_with_the_current_format():
    assert name_format(*read_newest_format()) == CHECKPOINT_FORMAT, (
        f"Never edit a recorded format or CHECKPOINT_FORMAT by hand. Restore them, {NEW_FORMAT}."
    )


def test_the_corpus_has_every_kind():
    kinds = {decode_entry(entry).kind for history in read_corpus() for chain in history.chains for entry in chain}
    missing = [kind.name for kind in Kind if kind not in kinds]
    assert not missing, f"The corpus has no entry of these kinds: {', '.join(missing)}. {EXTEND}"
    assert kinds - set(Kind), "it also has a kind that no version knows"


def test_the_corpus_fills_every_table(derived):
    empty = [name for name, rows in derived.items() if not rows]
    assert not empty, f"The corpus leaves these empty: {', '.join(empty)}. {EXTEND}"
    assert derived["settlement service"][LEDGER_TABLE]


def test_a_checkpoint_of_a_released_version_is_not_read(tmp_path):
    with (
        unpack_event("73e99c44-disputed", tmp_path),
        closing(CheckpointFile(tmp_path / "gateway" / CHECKPOINT_FILE)) as file,
        pytest.raises(CheckpointUnusable, match="another version wrote it"),
    ):
        file.open()
