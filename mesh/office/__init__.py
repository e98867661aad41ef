"""Operations of the office, the administration host that has the venue's root key. Start with `venue`.

Each action is one function, which the commands and pages in `gateway.office` call. `spreadsheets` parses their lists.
"""
