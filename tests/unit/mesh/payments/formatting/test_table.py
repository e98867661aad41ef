"""Tables stay aligned whatever the names in them, and sections are separated by one blank line."""

from mesh.payments.formatting.table import format_section, format_table, join_sections


def test_wide_and_combining_characters_keep_columns_aligned():
    rows = [("Bar", "Owed"), ("居酒屋", "1200.00"), ("Cafe\u0301", "4.50")]
    assert format_table(rows, "<>") == ["Bar        Owed", "居酒屋  1200.00", "Cafe\u0301       4.50"]


def test_short_rows_and_empty_cells_leave_no_trailing_spaces():
    assert format_table([("a", "bb", "c"), ("dd",), ("e", "f", "")], "<>") == ["a   bb  c", "dd", "e    f"]
    assert format_table([]) == []


def test_empty_sections_are_left_out():
    sections = [], format_section("One", ["a"]), format_section("Two", []), iter(["b"])
    assert list(join_sections(*sections)) == ["One", "  a", "", "b"]
