"""The history of the accounting rules agrees with its specification, and is in one module."""

import ast
import re
from copy import replace

import pytest

from mesh.payments.formats.rules_history import INTRODUCED_IN, LATEST_VERSION, rules_of
from tests.support.paths import TREE

ORDERINGS = (ast.Lt, ast.LtE, ast.Gt, ast.GtE)
VERSION_VARIABLE = re.compile(
    r"(\b_?rules|money_rules|rules_version)(\(\)|'\]|'\))?$|rules\.known\(.*\)$|rules.*\.version$"
)
LITERAL_NUMBERS = re.compile(r"(range)?[(\[{]?\d[\d, ]*[)\]}]?")
VERSION_NUMBER = re.compile(r"RULES_(?!WRITERS)[A-Z_]+|(INITIAL|LATEST)_VERSION|INTRODUCED_IN\[.*\]")


def specified_as_absent(version):
    """Return the rules that an auditor removes by applying each section of the appendix down to `version`."""
    _, *sections = (TREE / "docs/spec/earlier-rules.md").read_text("utf-8").split("\n## Version ")
    applied = "".join(section for section in sections if int(section.split()[0]) >= version)
    return set(re.findall(r"^\|[^|]+\| `(\w+)` \|", applied, re.MULTILINE))


def compares_versions(node, is_version):
    """Testing whether two versions are equal, as a cache does, says nothing about what a version means."""
    if isinstance(node, ast.Match):
        return is_version(ast.unparse(node.subject))
    if not isinstance(node, ast.Compare):
        return False
    operands = [ast.unparse(operand) for operand in (node.left, *node.comparators)]
    if any(map(VERSION_NUMBER.fullmatch, operands)):
        return True
    is_ordering = any(isinstance(operator, ORDERINGS) for operator in node.ops)
    has_literal = any(map(LITERAL_NUMBERS.fullmatch, operands))
    return (is_ordering or has_literal) and any(map(is_version, operands))


def lines_comparing_versions(source):
    nodes = list(ast.walk(ast.parse(source)))
    assignments = (node for node in nodes if isinstance(node, ast.Assign))
    aliases = {ast.unparse(node.targets[0]) for node in assignments if VERSION_VARIABLE.search(ast.unparse(node.value))}

    def is_version(expression):
        return expression in aliases or VERSION_VARIABLE.search(expression)

    return [node.lineno for node in nodes if compares_versions(node, is_version)]


@pytest.mark.parametrize("version", range(1, LATEST_VERSION + 1))
def test_each_version_lacks_the_rules_that_the_specification_lists(version):
    absent = {name for name in INTRODUCED_IN if not getattr(rules_of(version), name)}
    assert absent == specified_as_absent(version)


def test_version_of_a_later_release_has_every_known_rule():
    later = rules_of(LATEST_VERSION + 1)
    assert later.is_latest
    assert replace(later, version=LATEST_VERSION) == rules_of(LATEST_VERSION)


@pytest.mark.parametrize(
    ("source", "lines"),
    [
        ("config.rules >= 6", [1]),
        ("cards.rules() == 6", [1]),
        ("views.money_rules() < needed", [1]),
        ("views.rules.known(serial) < needed", [1]),
        ("rules_of(number).version > 4", [1]),
        ("config.rules in (5, 6)", [1]),
        ("status['rules'] < 6", [1]),
        ("version = config.rules\nversion >= 6", [2]),
        ("match config.rules:\n    case 6: pass", [1]),
        ("number != RULES_TICKETS", [1]),
        ("logs.rules_version() != rules", []),
    ],
)
def test_comparisons_of_versions_are_recognised(source, lines):
    assert lines_comparing_versions(source) == lines


@pytest.mark.parametrize("package", ["mesh", "reader", "gateway"])
def test_no_other_module_compares_versions(package):
    found = []
    for path in sorted((TREE / package).rglob("*.py")):
        source = path.read_text("utf-8")
        if path.name != "rules_history.py" and "rules" in source:
            found += [f"{path.relative_to(TREE)}:{line}" for line in lines_comparing_versions(source)]
    assert found == [], "ask `rules_of(version)` for a named rule instead"
