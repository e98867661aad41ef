"""Newer source always builds a higher version, however it was obtained."""

import os
import shutil
import subprocess
from datetime import datetime

import pytest
from packaging.version import Version

from tests.support.paths import TREE
from tools.version import ARCHIVED_COMMIT, source_version


def git(tree, *arguments, **variables):
    command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *arguments]
    environment = {"PATH": os.environ["PATH"], **variables}
    return subprocess.run(command, cwd=tree, env=environment, capture_output=True, text=True, check=True).stdout.strip()


def edit(tree, when):
    file, unix_s = tree / "pyproject.toml", datetime.fromisoformat(when).timestamp()
    file.write_text(when, encoding="ascii")
    os.utime(file, (unix_s, unix_s))
    return Version(source_version(tree))


def commit(tree, when):
    edit(tree, when)
    git(tree, "add", ".")
    git(tree, "commit", "--message", when, GIT_COMMITTER_DATE=when)
    return Version(source_version(tree))


@pytest.fixture
def repository(tmp_path, require_program):
    require_program("git")
    tree = tmp_path / "repository"
    (tree / "tools").mkdir(parents=True)
    for name in (".gitattributes", ARCHIVED_COMMIT):
        shutil.copy(TREE / name, tree / name)
    if not (TREE / ".git").exists():  # In a source archive the placeholder is already filled in.
        (tree / ARCHIVED_COMMIT).write_text("$Format:%ct %H$\n", encoding="ascii")
    git(tree, "init")
    commit(tree, "2031-07-04T09:30:15Z")
    return tree


def test_version_names_the_time_and_hash_of_the_commit(repository):
    assert source_version(repository) == f"0.8.20310704.93015+g{git(repository, 'rev-parse', 'HEAD')[:7]}"


def test_later_commits_have_higher_versions_across_midnight_and_time_zones(repository):
    times = ("2031-12-31T09:59:59Z", "2031-12-31T10:00:00Z", "2032-01-01T08:59:59+09:00", "2031-12-31T19:00:00-05:00")
    releases = [Version("0.1.0").release, *(commit(repository, when).release for when in times)]
    assert releases == sorted(set(releases))


def test_shallow_clone_has_the_version_of_its_commit(repository, tmp_path):
    version = commit(repository, "2031-07-05T00:00:00Z")
    git(tmp_path, "clone", "--depth=1", "--no-tags", repository.as_uri(), "shallow")
    assert Version(source_version(tmp_path / "shallow")) == version


def test_archive_keeps_its_version_even_inside_another_repository(repository, tmp_path):
    version = source_version(repository)
    git(repository, "archive", "--output", tmp_path / "source.zip", "HEAD")
    commit(repository, "2031-07-05T00:00:00Z")
    shutil.unpack_archive(tmp_path / "source.zip", repository / "unpacked")
    assert source_version(repository / "unpacked") == version


def test_uncommitted_changes_sort_between_their_parent_and_their_commit(repository):
    parent = Version(source_version(repository))
    backdated, edited = edit(repository, "2030-01-01T00:00:00Z"), edit(repository, "2031-07-04T11:00:00Z")
    assert parent < backdated < edited < commit(repository, "2031-07-04T12:00:00Z")
    assert edited.local == "local"


def test_copy_is_dated_by_its_newest_file_on_a_machine_without_git(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert str(edit(tmp_path, "2031-07-04T00:00:07Z")) == "0.8.20310704.7+local"
