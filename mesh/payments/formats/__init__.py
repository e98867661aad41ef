"""Amounts, codes and signed statements that payments use outside log entries, or in several kinds of them. No I/O."""
