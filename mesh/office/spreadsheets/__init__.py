"""Parsers for the lists that operators keep in spreadsheets. Each reports all errors at once, by row.

A file passes through three stages:

1. `csv_file` (with `encoding`) or `workbook` (with `workbook_xml` and `number_format`) turns bytes into a `grid` of
   text cells.
2. `sheet` finds the header row, using the synonyms in `columns`.
3. `prices`, `staff`, `stock` or `devices` validates the rows, using `values` for cells and `sections` for headings and
   totals.

No stage guesses silently: it either raises an error or passes a sentence to the caller's `note` function.
"""
