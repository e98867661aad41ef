"""Every sentence that staff and guests can be shown, taken from the source: python -m tools.texts

Writes reader/texts.toml, the catalogue that a venue translates. A sentence is a constant, a template or an f-string;
what differs each time is a number in braces. Where a sentence chooses between words of its own, each choice is a key.
"""

from __future__ import annotations

import ast
import json
import re
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from typing import Final, TypeAlias

from reader.display.translation import BETWEEN, CATALOGUE, js_texts
from reader.orders.operations import OPERATIONS

TREE: Final = Path(__file__).resolve().parents[1]
PAGE: Final = "reader/screen/texts.js"
MODULES: Final = (
    "reader/display/panels.py",
    "reader/display/payment_panels.py",
    "reader/display/lines.py",
    "reader/screen/live.py",
    "reader/orders/operations.py",
    "reader/wristbands/authorisation.py",
    "reader/wristbands/decline_text.py",
    "reader/card.py",
    "reader/display/payment_text.py",
    "reader/display/balance_text.py",
    "reader/display/assistance.py",
    "reader/orders/pricing.py",
    "reader/screen/staff_input.py",
    "reader/screen/command_parser.py",
    "reader/register/commands.py",
    "reader/register/drawer.py",
    "reader/register/reissue.py",
    "reader/register/dispute.py",
    "reader/program/disk_check.py",
    "reader/screen/closed_page.py",
    "reader/register/print_queue.py",
    "reader/register/printer.py",
    "reader/screen/displays.py",
    "reader/register/receipt.py",
    "reader/tap/machine.py",
    "reader/wristbands/amounts.py",
    "reader/bank_cards/worker.py",
    "reader/bank_cards/terminal.py",
    "reader/register/fiscal_deadline.py",
    "reader/register/quota.py",
    "reader/chips/ntag21x.py",
    "reader/chips/iso_dep.py",
    "reader/chips/radio.py",
    "reader/chips/profile.py",
    "mesh/core/currency.py",
    "mesh/views/wristbands/number.py",
    "mesh/views/register/z_report.py",
    "reader/program/stale_orders.py",
)
NOT_SHOWN: Final = frozenset(
    {
        *("fields", "line", "settled_line", "settled_fields", "order_fields", "tap_fields", "text", "_line", "Lines"),
        *("REGISTER", "_OPTIONS", "_commands", "__all__", "IN_CASH", "CLOCK_WAS_WRONG", "_read", "_replace"),
    }
)
"""What only standard output and programs get to see, and what is typed."""
_NO_TEXT: Final = frozenset(
    {
        "compile",
        "fullmatch",
        "removeprefix",
        "removesuffix",
        "startswith",
        "split",
        "partition",
        "replace",
        "get",
        "emit",
        "_said",
    }
)
"""Functions whose arguments are no texts."""
VARIANTS_MAX: Final = 16
_VALUE: Final = "\0"
_COMMAND: Final = re.compile(r"(part|reissue|float|put in|take out|count) [0-9{].*|\(\?P.*|[a-z]{2,3}\.")
"""What is typed, or an example of it; and how amounts are read."""
SHORT: Final = 12
"""Letters: "incl. VAT" is not two sentences."""
_Scope: TypeAlias = dict[str, ast.expr]


def sentences(source: str) -> Iterator[str]:
    """Of one module, in its order; some of them twice."""
    tree = ast.parse(source)
    yield from _within(tree, _assigned(tree.body))
    for node in ast.walk(tree):  # Words that are translated where they are said, within a line in columns.
        match node:
            case (
                ast.Call(func=ast.Name(id="say"), args=words)
                | ast.Call(func=ast.Name(id="map"), args=[ast.Name(id="say"), ast.Tuple(elts=words)])
            ):
                for word in words:
                    for text in _variants(word, {}):
                        yield from keys_of(text)


def keys_of(text: str) -> Iterator[str]:
    """The sentences of a text, with numbers for its values."""
    text = re.sub(f"{_VALUE}+", _VALUE, text)
    text = re.sub(f"(?<=[.?!]){_VALUE}", f" {_VALUE}", text)
    for part in BETWEEN.split(text) if len(text) > SHORT else [text]:
        own = re.sub(f"^{_VALUE} (?=[A-Z][a-z])", "", part)  # A whole sentence stands before it.
        first, *rest = own.strip(" ;,:").split(_VALUE)
        key = first + "".join(f"{{{number}}}{text}" for number, text in enumerate(rest))
        letters = re.sub(r"\{\d+\}", "", key)
        if re.search("[A-Za-z]{2}", letters) and not _COMMAND.fullmatch(key):
            yield key


def _within(node: ast.AST, scope: _Scope) -> Iterator[str]:
    """Every text below a node that somebody may be shown."""
    if _is_silent(node):
        return
    match node:
        case ast.FunctionDef(body=body) | ast.AsyncFunctionDef(body=body):
            scope, below = scope | _assigned(body), list[ast.AST](body)
        case ast.AnnAssign(value=value):
            below = [] if value is None else [value]
        case ast.Call(func=ast.Attribute(attr="format", value=template), keywords=values):
            below = [template]
            for value in values:
                for text in _variants(value.value, scope):
                    yield from keys_of(text)
        case ast.Dict(values=shown):
            below = list(shown)
        case ast.Constant(value=str()) | ast.JoinedStr() | ast.BinOp(op=ast.Add()):
            below = []
            for text in _variants(node, scope):
                if not re.fullmatch(r"[a-z0-9_-]*", text):  # The name of an event, or a command.
                    yield from keys_of(text)
        case _:
            below = list(ast.iter_child_nodes(node))
    for child in below:
        yield from _within(child, scope)


def _is_silent(node: ast.AST) -> bool:
    """Whether nobody is shown what stands in it."""
    match node:
        case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
            return name in NOT_SHOWN
        case ast.AnnAssign(annotation=ast.Name(id="TypeAlias")) | ast.Call(func=ast.Name(id="TypeVar")):
            return True
        case ast.AnnAssign(target=ast.Name(id=name)) | ast.Assign(targets=[ast.Name(id=name)]):
            return name in NOT_SHOWN
        case ast.Call(func=ast.Attribute(attr=name)):
            return name in _NO_TEXT
        case ast.Expr(value=ast.Constant()) | ast.Assert() | ast.MatchValue() | ast.Compare() | ast.Subscript():
            return True
    return False


def _variants(node: ast.expr, scope: _Scope) -> list[str]:
    """What this text may be; a value that is not known here is one character."""
    match node:
        case ast.Constant(value=str(text)):
            return [re.sub(r"\{[a-z_]*\}", _VALUE, text)]
        case ast.JoinedStr(values=parts):
            found = [
                [f"{row.name}" for row in OPERATIONS.values()]
                if not place and "OPERATIONS" in ast.dump(part)
                else _variants(part, scope)
                for place, part in enumerate(parts)
            ]
            return _joined(found)
        case ast.FormattedValue(value=value):
            return _variants(value, scope)
        case ast.IfExp(body=body, orelse=other):
            return list(dict.fromkeys([*_variants(body, scope), *_variants(other, scope)]))
        case ast.BinOp(left=left, op=ast.Add(), right=right):
            return _joined([_variants(left, scope), _variants(right, scope)])
        case ast.Name(id=name) if name in scope and _is_text(scope[name]):
            return _variants(scope[name], {key: value for key, value in scope.items() if key != name})
        case ast.Subscript(value=ast.Name(id=name)) if name not in NOT_SHOWN and isinstance(scope.get(name), ast.Dict):
            table = scope[name]
            assert isinstance(table, ast.Dict)
            if all(isinstance(one, ast.Constant) for one in table.values):
                return [text for one in table.values for text in _variants(one, scope)]
    return [_VALUE]


def _joined(parts: list[list[str]]) -> list[str]:
    count = 1
    for place, part in enumerate(parts):
        count *= len(part)
        if count > VARIANTS_MAX:  # Then its words are keys of their own.
            count //= len(part)
            parts[place] = [_VALUE]
    return ["".join(one) for one in product(*parts)]


def _is_text(node: ast.expr) -> bool:
    match node:
        case ast.Constant(value=str()) | ast.JoinedStr():
            return True
        case ast.IfExp(body=body, orelse=other):
            return _is_text(body) and _is_text(other)
        case _:
            return False


def _assigned(body: list[ast.stmt]) -> _Scope:
    """Names that are given one value and no other."""
    found: dict[str, list[ast.expr | None]] = {}
    for node in (one for statement in body for one in ast.walk(statement)):
        match node:
            case (
                ast.Assign(targets=[ast.Name(id=name)], value=value)
                | ast.AnnAssign(target=ast.Name(id=name), value=value)
            ):
                found.setdefault(name, []).append(value)
            case ast.Assign(targets=[ast.Tuple(elts=names)], value=ast.Tuple(elts=values)):
                for target, value in zip(names, values, strict=False):
                    if isinstance(target, ast.Name):
                        found.setdefault(target.id, []).append(value)
            case ast.AugAssign(target=ast.Name(id=name)):
                found.setdefault(name, []).append(None)
    return {name: values[0] for name, values in found.items() if len(values) == 1 and values[0] is not None}


def catalogue() -> str:
    """The file as it should be."""
    rows, seen = (
        ["# English = translation. {0}, {1} are values, and may change places. An empty translation stays English."],
        set[str](),
    )
    for path in (PAGE, *MODULES):
        source = (TREE / path).read_text("utf-8")
        found = js_texts(source) if path == PAGE else list(sentences(source))
        new = [key for key in dict.fromkeys(found) if key not in seen]
        seen.update(new)
        if new:
            rows += ["", f"# {path}", *(f'{json.dumps(key, ensure_ascii=False)} = ""' for key in new)]
    return "\n".join(rows) + "\n"


if __name__ == "__main__":
    (TREE / "reader" / "display" / CATALOGUE).write_text(catalogue(), "utf-8")
