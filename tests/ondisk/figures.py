"""Compare the figures of two reports, and ignore their wording.

A later version may reword any sentence or label, and add keys, rows and sentences. It must keep:

- in JSON, every key and list item, and every value other than a sentence;
- in text, the amounts, counts and ids of every table row, in their order;
- in both, every amount that a sentence states.
"""

import csv
import re
from collections import Counter

PROSE_KEYS = frozenset({"action", "description", "obstacle", "remedy", "text", "verdict"})
_AMOUNT = re.compile(r"-?\d+\.\d\d\b")
_NUMBER_CELL = re.compile(r"(EUR )?-?\d+(\.\d+)?( %)?")
_ID_CELL = re.compile(r"(?=.*\d)[0-9a-f]{4,}(-[0-9a-f]{4,})*")
_COLUMN_GAP = re.compile(r" {2,}")
_OPERATORS = ("+ ", "- ", "= ")


def assert_same_json(current, recorded, path, *, clock_keys=frozenset()):
    """Compare JSON values. `clock_keys` must exist, but their values depend on when a command runs."""
    if isinstance(recorded, dict):
        if path.endswith(".risks_minor"):  # A risk that has lost its cause has no key, and must have had no amount.
            recorded = {key: value for key, value in recorded.items() if value or key in current}
        for key, value in recorded.items():
            assert key in current, f"{path}.{key} is missing"
            if key in clock_keys:
                continue
            if _is_sentence(key, value):
                assert current[key], f"{path}.{key} is empty"
                _assert_states_amounts(current[key], value, f"{path}.{key}")
            else:
                assert_same_json(current[key], value, f"{path}.{key}", clock_keys=clock_keys)
    elif isinstance(recorded, list):
        assert len(current) == len(recorded), path
        for index, (item, recorded_item) in enumerate(zip(current, recorded, strict=True)):
            assert_same_json(item, recorded_item, f"{path}[{index}]", clock_keys=clock_keys)
    else:
        assert current == recorded, path


def _is_sentence(key, value):
    """Some of these keys also carry codes, such as the action "unblock"."""
    return key in PROSE_KEYS and isinstance(value, str) and " " in value


def _assert_states_amounts(current, recorded, path):
    missing = Counter(_AMOUNT.findall(recorded)) - Counter(_AMOUNT.findall(current))
    assert not missing, f"{path} no longer states {', '.join(missing)}:\n{current}"


def assert_same_text(current, recorded, command, *, values=frozenset()):
    """Compare printed reports. Cells that are among `values`, such as names, count as figures."""
    remaining = iter(table_rows(current, values))
    for row in table_rows(recorded, values):
        is_found = row in remaining  # This consumes the rows up to the match, so their order counts.
        assert is_found, f"{command} lacks the row {row}, or has moved it:\n{current}"
    _assert_states_amounts(current, recorded, command)


def table_rows(text, values=frozenset()):
    """Return the figures of each table row that has any, after the row's operator if it is part of a sum."""
    rows = []
    for line in text.splitlines():
        cells = _COLUMN_GAP.split(line.strip())
        figures = [cell for cell in cells if cell in values or _is_figure(cell)]
        if not figures:
            continue
        if cells[0].startswith(_OPERATORS):
            figures.insert(0, cells[0][0])
        rows.append(figures)
    return rows


def _is_figure(cell):
    return bool(_NUMBER_CELL.fullmatch(cell) or _ID_CELL.fullmatch(cell))


def journal_postings(content):
    """Return the rows of a journal's CSV file, as pairs of header and value, without their descriptions."""
    rows = list(csv.DictReader(content.decode("utf-8-sig").splitlines()))
    return [list((row | {"description": ""}).items()) for row in rows]
