"""QR codes for pages and terminals."""

import io
from typing import Literal

import segno


def qr_svg(text: str, error: Literal["l", "m", "q"] = "m") -> str:
    """Return a QR code as an SVG element that fills its container. `error` is the error correction level.

    The white quiet zone (4 modules, ISO/IEC 18004, 9.1) is included because a page may be dark. The text is encoded as
    UTF-8, which phones assume by default.
    """
    code = segno.make(text, error=error, micro=False, encoding="utf-8")
    svg: str = code.svg_inline(border=4, light="#fff", omitsize=True)
    return svg


def qr_text(text: str) -> str:
    """Return a QR code as lines for a terminal."""
    buffer = io.StringIO()
    segno.make(text, error="m", micro=False).terminal(buffer, compact=True)
    return buffer.getvalue()
