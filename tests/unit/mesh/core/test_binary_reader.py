from itertools import product

import pytest

from mesh.core.binary_reader import Reader
from mesh.node.documents.columns import encode_number


@pytest.mark.parametrize("signed", [False, True])
def test_only_the_shortest_encoding_is_read_unless_padding_is_allowed(signed):
    digits = [0, 1, 0x3F, 0x40, 0x7E, 0x7F]
    for *low, high in (number for length in (1, 2, 3) for number in product(digits, repeat=length)):
        data = bytes([*(digit | 0x80 for digit in low), high])
        expected = sum(digit << 7 * index for index, digit in enumerate([*low, high]))
        if signed and high & 0x40:
            expected -= 1 << 7 * len(data)
        assert Reader(data, allow_padding=True).number(signed=signed) == expected
        if encode_number(expected, signed=signed) == data:
            assert Reader(data).number(signed=signed) == expected
        else:
            with pytest.raises(ValueError, match="padded"):
                Reader(data).number(signed=signed)


@pytest.mark.parametrize("data", [b"", b"\x80", b"\2x"])
def test_truncated_data_is_refused(data):
    with pytest.raises(ValueError, match="ends too early"):
        Reader(data).sized()
