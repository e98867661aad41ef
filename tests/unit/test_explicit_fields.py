"""Signed bytes, stored rows and public JSON list their fields, so that a change to a class changes no format."""

import re

import pytest

from tests.support.paths import TREE

REFLECTION = re.compile(
    r"\b(asdict|astuple|_asdict|dataclasses\.fields)\b"
    r"|from dataclasses import .*\bfields\b"
    r"|\.(_fields|__slots__|__match_args__|__dataclass_fields__|__struct_fields__)\b"
    r"|\bmsgspec\.(json|msgpack|structs)\b|from msgspec import .*\b(json|msgpack|structs|to_builtins)\b"
    r"|(?<!self)\._make\b"
)
EXEMPT = (
    # Benchmarks, demos and simulators.
    "gateway/fiscal_trial/",
    "mesh/bench/",
    "mesh/demo/",
    "mesh/testing/",
    # Options, copies, comparisons and sums that stay in memory.
    "gateway/preflight.py",
    "gateway/settlement/accounting/accounts.py",
    "mesh/payments/formats/rules_history.py",
    "mesh/payments/service/heartbeats.py",
    "mesh/payments/service/program.py",
    "mesh/payments/views/config/document.py",
    "mesh/payments/views/config/history.py",
    "mesh/payments/views/register/day.py",
)


def test_no_format_follows_the_fields_of_a_class():
    paths = sorted(path for package in ("mesh", "reader", "gateway") for path in (TREE / package).rglob("*.py"))
    found = [path.relative_to(TREE).as_posix() for path in paths if REFLECTION.search(path.read_text("utf-8"))]
    unexpected = [name for name in found if not name.startswith(EXEMPT)]
    assert not unexpected, "List the fields, or exempt a file that defines no lasting format:\n" + "\n".join(unexpected)


@pytest.mark.parametrize(
    "source",
    [
        "map(astuple, sales)",
        "dataclasses.asdict(report)",
        "risk._asdict()",
        "from msgspec import Struct, to_builtins",
        "msgspec.json.encode(report)",
        "from dataclasses import dataclass, fields",
        "map(Block._make, rows)",
        "len(Amounts._fields)",
        "for name in self.__slots__",
    ],
)
def test_reflection_is_found(source):
    assert REFLECTION.search(source)
