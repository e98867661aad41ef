"""A row follows its format's names, whatever fields the class has."""

from dataclasses import dataclass

import pytest

from mesh.core.row_format import RowFormat


@dataclass
class Head:
    seq: int = 0
    note: str = ""
    proof: bytes = b""


@pytest.mark.parametrize(
    ("names", "row", "decoded"),
    [
        (("proof", "seq"), (b"ack", 7), Head(seq=7, proof=b"ack")),
        (("proof",), (b"ack",), Head(proof=b"ack")),
        ((), (), Head()),
    ],
)
def test_a_row_has_only_the_listed_fields_in_the_listed_order(names, row, decoded):
    row_format = RowFormat(Head, names)
    assert row_format.encode(Head(seq=7, note="not stored", proof=b"ack")) == row
    assert row_format.decode(list(row)) == decoded


@pytest.mark.parametrize("row", [[b"ack"], [b"ack", 7, "extra"]])
def test_a_row_of_the_wrong_length_is_rejected(row):
    with pytest.raises(ValueError, match=r"shorter|longer"):
        RowFormat(Head, ("proof", "seq")).decode(row)
