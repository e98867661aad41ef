"""Released constructors default to accounting rules version 1, so our own code must always name the version."""

import ast

import pytest

from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.automerge_document import ConfigFields
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.view import WristbandsView
from tests.support.paths import TREE

FOLDERS = ("mesh", "reader", "gateway", "tests", "tools", "experiments", "deploy", "packaging")
REQUIRED_ARGUMENTS = {
    ConfigFields: ("Riverside", "EUR", 2, ("north",), 5000, b"", b""),
    VenueConfig: ("Riverside", Currency("EUR", 2), ("north",), 5000, b"", b"", b""),
    WristbandAccount: (0, (), (), ()),
    WristbandsView: (),
}
CONSTRUCTORS = {constructor.__name__ for constructor in REQUIRED_ARGUMENTS}


def last_name(node):
    return ast.unparse(node).rpartition(".")[2] if isinstance(node, ast.Name | ast.Attribute) else None


def callees(call):
    """Return what a call invokes, either now or later as a factory."""
    factories = [keyword.value for keyword in call.keywords if keyword.arg == "default_factory"]
    if last_name(call.func) in {"partial", "defaultdict"}:
        factories += call.args[:1]
    return [call.func, *factories]


def lines_without_rules(source):
    """Return the lines that call a constructor without `rules=`. A `**mapping` may lack it, and so does not count."""
    if not any(name in source for name in CONSTRUCTORS):
        return []  # Parsing every file would take seconds.
    nodes = list(ast.walk(ast.parse(source)))
    imports = [node for node in nodes if isinstance(node, ast.alias) and node.name in CONSTRUCTORS]
    names = CONSTRUCTORS | {node.asname for node in imports if node.asname}
    lines = []
    for call in (node for node in nodes if isinstance(node, ast.Call)):
        is_constructor = any(last_name(callee) in names for callee in callees(call))
        has_rules = any(keyword.arg == "rules" for keyword in call.keywords)
        if is_constructor and not has_rules:
            lines.append(call.lineno)
    return sorted(lines)


def calls_without_rules(tree):
    paths = sorted(path for folder in FOLDERS for path in (tree / folder).rglob("*.py"))
    return [
        f"{path.relative_to(tree).as_posix()}:{line}"
        for path in paths
        for line in lines_without_rules(path.read_text("utf-8"))
    ]


def test_our_code_names_the_rules_version():
    calls = calls_without_rules(TREE)
    assert not calls, "Pass `rules=`, or use tests/support/rules.py:\n" + "\n".join(calls)


@pytest.mark.parametrize(
    "source",
    [
        "WristbandsView()",
        "WristbandAccount(0, (), (), ())",
        "config.ConfigFields(name, limits=choose(rules=6))",
        "VenueConfig(**values)",
        "from views import WristbandsView as View; View()",
        "field(default_factory=WristbandsView)",
        "defaultdict(WristbandsView)",
        "functools.partial(ConfigFields, name)",
    ],
)
def test_call_without_rules_is_found(source):
    assert lines_without_rules(source) == [1]


@pytest.mark.parametrize(
    "source",
    [
        "WristbandsView(rules=lambda: RULES_INITIAL)",
        "VenueConfig(rules=rules, **values)",
        "partial(ConfigFields, rules=RULES_LATEST)",
        "isinstance(config, VenueConfig)",
        "VenueConfigView()",
        "print('WristbandsView()')",
    ],
)
def test_other_uses_are_allowed(source):
    assert lines_without_rules(source) == []


def test_call_is_reported_with_its_file_and_line(tmp_path):
    script = tmp_path / "experiments" / "trial" / "run.py"
    script.parent.mkdir(parents=True)
    script.write_text("def run():\n    return WristbandsView()\n", encoding="utf-8")
    assert calls_without_rules(tmp_path) == ["experiments/trial/run.py:2"]


@pytest.mark.parametrize("constructor", REQUIRED_ARGUMENTS)
def test_released_constructor_defaults_to_version_1(constructor):
    rules = constructor(*REQUIRED_ARGUMENTS[constructor]).rules
    version = rules() if constructor is WristbandsView else rules
    assert version == 1
