"""The examples in the source's docstrings produce the output that they show."""

import doctest
import re
from importlib import import_module

import pytest

from tests.support.paths import TREE

EXAMPLE = re.compile(rb"(?m)^ *>>> ")
PATHS = sorted(path for package in ("mesh", "reader", "gateway") for path in (TREE / package).rglob("*.py"))
MODULES = [
    ".".join(path.relative_to(TREE).with_suffix("").parts) for path in PATHS if EXAMPLE.search(path.read_bytes())
]


@pytest.mark.parametrize("name", MODULES)
def test_docstring_examples(name):
    result = doctest.testmod(import_module(name), verbose=False, optionflags=doctest.ELLIPSIS)
    assert result.attempted and not result.failed
